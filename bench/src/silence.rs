//! A host that falls silent: the time until the last survivor knows, against the size of the cluster.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::process::Child;
use std::rc::Rc;
use std::time::Duration;

use sim::{NodeId, Step};
use swim_core::{Config, Instant, Node};

use crate::cluster::{Metered, Peer, TestCluster};
use crate::exits::fail_in_turn;
use crate::figures::{Axis, FOCA, Line, Panel, Plot, SERF, SWIM, SWIM_TUNED, Scale, Table, digits, median};
use crate::foca::FocaPeer;
use crate::programs::System;
use crate::{Effort, Outcome};

const PAUSE_SECONDS: u64 = 5;
const TOLERANT: &str = "swim, tolerated_pause 5 s";
/// Minimum number of simulated failures of each size.
const SAMPLES: u32 = 20;
const BOOT_MAX: Duration = Duration::from_secs(300);
const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) fn measure(effort: Effort) -> Outcome {
    let mut table = Table::new(&["seconds until the last survivor knows", "failures", "median", "maximum"]);
    let mut line =
        |(name, color), place: &str, sizes: &[u32], measure: &dyn Fn(u32) -> io::Result<Vec<f64>>| {
            let mut points = Vec::new();
            for &size in sizes {
                let what = format!("{size} {place}: {name}");
                match measure(size) {
                    Ok(times) => {
                        let (count, longest) = (times.len(), times.iter().copied().fold(0.0, f64::max));
                        let median = median(times);
                        table.push([what, count.to_string(), digits(median), digits(longest)]);
                        points.push((f64::from(size), median));
                    }
                    Err(error) => table.push_missing(&what, &error.to_string()),
                }
            }
            Line { name, color, points }
        };

    let sizes: &[u32] = effort.pick(&[8, 64], &[8, 64, 256, 1_000]);
    let tolerate = |node: &mut Node, now| {
        let config =
            Config::lan().with(|config| config.tolerated_pause = Some(Duration::from_secs(PAUSE_SECONDS)));
        node.reconfigure(now, config).expect("valid settings");
    };
    let simulated = vec![
        line((TOLERANT, SWIM_TUNED), "simulated", sizes, &|size| Ok(unplug(size, tolerate))),
        line(("swim", SWIM), "simulated", sizes, &|size| Ok(unplug::<Node>(size, |_, _| ()))),
        line(("foca", FOCA), "simulated", sizes, &|size| Ok(unplug::<FocaPeer>(size, |_, _| ()))),
    ];

    let sizes: &[u32] = effort.pick(&[8], &[8, 64]);
    let systems = [
        ((TOLERANT, SWIM_TUNED), System::TolerantSwim(PAUSE_SECONDS)),
        (("swim", SWIM), System::Swim),
        (("Serf", SERF), System::Serf),
    ];
    let real = systems.map(|(style, system)| {
        let measure = |size| {
            fail_in_turn(system, u8::try_from(size).map_err(io::Error::other)?, effort.pick(1, 9), stop)
        };
        line(style, "processes", sizes, &measure)
    });

    let marks = |values: &[f64]| values.iter().map(|&value| (value, value.to_string())).collect();
    let plot = Plot {
        title: "A host falls silent: seconds until all know",
        x: Axis { title: "members", scale: Scale::Log, marks: marks(&[8.0, 64.0, 256.0, 1_000.0]) },
        y: Axis { title: "", scale: Scale::Linear, marks: marks(&[0.0, 4.0, 8.0, 12.0, 16.0]) },
        panels: vec![
            Panel { title: "simulated".into(), lines: simulated },
            Panel { title: "processes, one is stopped".into(), lines: real.into() },
        ],
    };
    Outcome { table, plots: vec![("silence.svg", plot.svg())] }
}

/// Unplugs one host in a hundred, in as many clusters as it takes. Returns the times in seconds.
fn unplug<P: Peer + 'static>(nodes: u32, configure: fn(&mut P, Instant)) -> Vec<f64> {
    let count = nodes.div_ceil(100);
    let mut times = Vec::new();
    for seed in 1..=SAMPLES.div_ceil(count) {
        let mut cluster = TestCluster::<P>::start(nodes, seed.into());
        cluster.boot(BOOT_MAX);
        for node in (0..nodes).map(NodeId) {
            cluster.sim.with(node, |metered, now| configure(&mut metered.peer, now));
        }
        cluster.run_for(Duration::from_secs(30));
        // The number of nodes that have declared each member dead, and the time of the last one.
        let known: Rc<RefCell<BTreeMap<u32, (u32, Instant)>>> = Rc::default();
        let watched = Rc::clone(&known);
        cluster.sim.watch(move |step: &Step<'_, Metered<P>>| {
            for member in step.events.iter().filter_map(P::declared_dead) {
                let mut known = watched.borrow_mut();
                let before = known.get(&member).map_or(0, |&(nodes, _)| nodes);
                known.insert(member, (before + 1, step.now));
            }
            Ok(())
        });
        let (begin, victims) = (cluster.sim.now(), (1..=count).map(|place| place * (nodes / (count + 1))));
        victims.clone().for_each(|victim| drop(cluster.sim.vanish(NodeId(victim))));
        let last = |victim| known.borrow().get(&victim).filter(|it| it.0 >= nodes - count).map(|it| it.1);
        cluster.sim.run_until(begin + TIMEOUT, |_| victims.clone().all(|victim| last(victim).is_some()));
        times.extend(victims.map(|victim| last(victim).map_or(TIMEOUT, |at| at.since(begin)).as_secs_f64()));
    }
    times
}

#[cfg(unix)]
fn stop(child: &mut Child) -> io::Result<()> {
    use rustix::process::{Pid, Signal, kill_process};

    Ok(kill_process(Pid::from_child(child), Signal::STOP)?)
}

#[cfg(not(unix))]
fn stop(_: &mut Child) -> io::Result<()> {
    Err(io::Error::other("this system cannot stop a process"))
}
