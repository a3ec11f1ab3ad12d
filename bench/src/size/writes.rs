//! Members take turns to rewrite a tag: the traffic, and the age of the values, against the rate of writes.

use std::cell::RefCell;
use std::rc::Rc;

use plotters::prelude::RGBColor;
use sim::{NodeId, Step};
use swim_core::{Fact, Instant, Node};

use super::{Cost, Fleet, SAMPLE, SECOND};
use crate::figures::{Axis, FOCA, Line, Panel, Plot, SERF, SWIM, SWIM_TUNED, Scale, Table, digits};
use crate::{Effort, Outcome};

const KEY: &str = "load";
/// Writes a second in the whole cluster.
const RATES: [u32; 6] = [1, 3, 10, 30, 100, 300];
/// Seconds of writes before a measurement, and within it.
const SECONDS: (u32, u32) = (10, 10);

struct Case {
    name: &'static str,
    color: RGBColor,
    members: u32,
    /// Length of a value, whose first eight bytes are the time of its write.
    bytes: usize,
}

const CASES: [Case; 4] = [
    Case { name: "16 members", color: SWIM_TUNED, members: 16, bytes: 8 },
    Case { name: "100 members", color: SWIM, members: 100, bytes: 8 },
    Case { name: "400 members", color: FOCA, members: 400, bytes: 8 },
    Case { name: "100 members, 200 bytes", color: SERF, members: 100, bytes: 200 },
];

pub(crate) fn measure(effort: Effort) -> Outcome {
    let head = [&["writes a second"][..], &Cost::HEAD, &["arrive, %", "age, ms", "p99"]].concat();
    let mut table = Table::new(&head);
    let mut panels = ["bytes that a member sends a second", "ms within which 99 % of the values arrive"]
        .map(|title| Panel { title: title.into(), lines: Vec::new() });
    for case in effort.pick(&CASES[..1], &CASES) {
        for (panel, points) in panels.iter_mut().zip(case.measure(&mut table)) {
            panel.lines.push(Line { name: case.name, color: case.color, points });
        }
    }
    let marks = |values: &[u32]| values.iter().map(|&value| (value.into(), value.to_string())).collect();
    let plot = Plot {
        title: "Members rewrite a tag of 8 bytes",
        x: Axis { title: "writes a second in the whole cluster", scale: Scale::Log, marks: marks(&RATES) },
        y: Axis { title: "", scale: Scale::Log, marks: marks(&[1, 10, 100, 1_000, 10_000, 100_000]) },
        panels: panels.into(),
    };
    Outcome { table, plots: vec![("writes.svg", plot.svg())] }
}

impl Case {
    /// Adds a row for each rate, and returns the points of both panels.
    fn measure(&self, table: &mut Table) -> [Vec<(f64, f64)>; 2] {
        let mut fleet = Fleet::new();
        let mut value = vec![0; self.bytes];
        fleet.boot(self.members, &[(KEY, &value)]).expect("a cluster without faults boots");
        fleet.sim.run_for(30 * SECOND);
        let ages = watch_ages(&mut fleet);
        let mut writers = (0..self.members).map(NodeId).cycle();
        let mut write = |fleet: &mut Fleet, rate: u32, seconds: u32| {
            for writer in writers.by_ref().take((rate * seconds) as usize) {
                value[..8].copy_from_slice(&fleet.sim.now().since(Instant::ZERO).as_secs_f64().to_be_bytes());
                fleet.set(writer, KEY, &value);
                fleet.sim.run_for(SECOND / rate);
            }
            (fleet.take_cost(), ages.take())
        };
        let [mut traffic, mut delays] = [Vec::new(), Vec::new()];
        for rate in RATES {
            write(&mut fleet, rate, SECONDS.0);
            let (cost, mut ages) = write(&mut fleet, rate, SECONDS.1);
            ages.sort_unstable_by(f64::total_cmp);
            let percentile = |percent: usize| ages[ages.len() * percent / 100] * 1e3;
            let arrived = 100.0 * ages.len() as f64 / f64::from(rate * SECONDS.1 * (self.members - 1));
            let figures = [arrived, percentile(50), percentile(99)].map(digits);
            table.push([format!("{}: {rate}", self.name)].into_iter().chain(cost.cells()).chain(figures));
            traffic.push((
                rate.into(),
                cost.rate((cost.counts.datagram_bytes + cost.counts.stream_bytes) as f64),
            ));
            delays.push((rate.into(), percentile(99)));
        }
        table.push([format!("  a member then has {} kB", digits(fleet.kill(SAMPLE) / 1e3))]);
        [traffic, delays]
    }
}

/// Collects the age of each value, in seconds, when another member learns it.
fn watch_ages(fleet: &mut Fleet) -> Rc<RefCell<Vec<f64>>> {
    let ages = Rc::new(RefCell::new(Vec::new()));
    let shared = Rc::clone(&ages);
    fleet.sim.watch(move |step: &Step<'_, Node>| {
        for event in step.events {
            if let Fact::Updated { member, value: Some(value), .. } = &event.fact
                && member != step.machine.local().name()
                && let Some(&written) = value.first_chunk()
            {
                shared
                    .borrow_mut()
                    .push(step.now.since(Instant::ZERO).as_secs_f64() - f64::from_be_bytes(written));
            }
        }
        Ok(())
    });
    ages
}
