//! Time of single calls, depending on the number of members.

use std::time::Instant as Clock;

use swim_core::Node;

use crate::cluster::{Calls, KNOWN, Peer};
use crate::figures::{Axis, Panel, Plot, Row, Scale, median};
use crate::foca::FocaPeer;
use crate::{Effort, Outcome};

/// The calls, and the number of repetitions per measurement.
const CALLS: [(&str, u32); 3] = [
    ("ping to ack", 20_000),
    ("packet with 60 known updates", 500),
    // Few repetitions, because each response uses up some of the gossip.
    ("ack filled from as much news", 10),
];
/// Minimum number of members for the last call: fewer do not have enough gossip for 50 packets.
const GOSSIP_MEMBERS_MIN: u32 = 1_000;
const _: () = assert!(KNOWN == 60, "the text above contains the number");

/// Time of each of [`CALLS`], in nanoseconds.
struct Costs {
    members: u32,
    swim: [f64; 3],
    foca: [f64; 3],
}

pub(crate) fn measure(effort: Effort) -> Outcome {
    let sizes: &[u32] = effort.pick(&[64, 1_000], &[64, 256, 1_000, 4_000, 10_000]);
    let costs: Vec<_> = sizes.iter().map(|&members| Costs::with(members)).collect();
    let taken_in: &[u32] = effort.pick(&[1_000], &[8_000]);
    let rows =
        costs.iter().flat_map(Costs::rows).chain(taken_in.iter().map(|&members| table(members, effort)));
    Outcome { table: rows.collect(), plots: vec![("cost.svg", plot(&costs))] }
}

impl Costs {
    fn with(members: u32) -> Self {
        let (mut swim, mut foca) = (Node::calls(members), FocaPeer::calls(members));
        let mut costs = Self { members, swim: [0.0; 3], foca: [0.0; 3] };
        for (i, (_, rounds)) in CALLS.into_iter().enumerate().take(costs.count()) {
            let turns = (0..5).map(|_| (nanos(rounds, swim.get(i)), nanos(rounds, foca.get(i))));
            let (swim, foca) = turns.unzip();
            (costs.swim[i], costs.foca[i]) = (median(swim), median(foca));
        }
        costs
    }

    /// Returns how many of [`CALLS`] can be measured with this number of members.
    fn count(&self) -> usize {
        if self.members < GOSSIP_MEMBERS_MIN { 2 } else { 3 }
    }

    fn rows(&self) -> impl Iterator<Item = Row> {
        CALLS.into_iter().enumerate().take(self.count()).map(|(i, (what, _))| {
            Row::new(format!("{} members: {what}, ns", self.members), self.swim[i], self.foca[i])
        })
    }
}

impl Calls {
    /// Returns a call by its index in [`CALLS`].
    fn get(&mut self, call: usize) -> &mut dyn FnMut() {
        [&mut self.ping, &mut self.known, &mut self.fill][call]
    }
}

fn plot(costs: &[Costs]) -> String {
    let line = |call: usize, of: fn(&Costs) -> &[f64; 3]| {
        let costs = costs.iter().filter(|costs| call < costs.count());
        costs.map(|costs| (f64::from(costs.members), of(costs)[call])).collect()
    };
    let panels = CALLS.iter().enumerate().map(|(call, (what, _))| {
        Panel::of_both((*what).into(), line(call, |costs| &costs.swim), line(call, |costs| &costs.foca))
    });
    let marks = |marks: &[(f64, &str)]| marks.iter().map(|&(value, text)| (value, text.into())).collect();
    let x = [(50.0, ""), (64.0, "64"), (256.0, "256"), (1e3, "1 000"), (4e3, ""), (1e4, "10 000")];
    let y = [
        (50.0, ""),
        (1e2, "100 ns"),
        (1e3, "1 µs"),
        (1e4, "10 µs"),
        (1e5, "100 µs"),
        (1e6, "1 ms"),
        (4e6, ""),
    ];
    Plot {
        title: "Time for one call, against the number of members",
        x: Axis { title: "members", scale: Scale::Log, marks: marks(&x) },
        y: Axis { title: "", scale: Scale::Log, marks: marks(&y) },
        panels: panels.collect(),
    }
    .svg()
}

#[allow(clippy::disallowed_methods, reason = "measures time")]
fn nanos(rounds: u32, call: &mut dyn FnMut()) -> f64 {
    let start = Clock::now();
    (0..rounds).for_each(|_| call());
    start.elapsed().as_secs_f64() * 1e9 / f64::from(rounds)
}

fn table(members: u32, effort: Effort) -> Row {
    let once = |call: Box<dyn FnOnce()>| {
        let mut call = Some(call);
        nanos(1, &mut || call.take().into_iter().for_each(|call| call())) / 1e6
    };
    let (swim, foca) = effort.turns(|_| once(Node::table(members)), |_| once(FocaPeer::table(members)));
    Row::new(format!("a table of {members} members taken in, ms"), median(swim), median(foca))
}
