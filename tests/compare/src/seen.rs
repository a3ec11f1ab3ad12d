//! Records what the user of an application sees in one run.

use std::collections::BTreeMap;
use std::fmt::Debug;

use applications::oracle::Law;

#[derive(Default)]
pub struct Run {
    /// Each figure is better if it is lower.
    pub figures: BTreeMap<Measure, Figure>,
    /// The result of each attempt, in order.
    pub outcomes: Vec<String>,
    pub trace_hash: u128,
    /// Seconds by which a time may depend on whether other traffic has already opened a connection.
    pub handshake: f64,
    /// Length of all messages that have arrived.
    pub delivered_bytes: f64,
    /// Time at which the last message was sent.
    pub last_send: f64,
    /// The longest wait of a program for its join beside several seeds, in seconds.
    pub longest_join: f64,
    /// Number of one-way jobs that have started.
    pub jobs: usize,
}

impl Run {
    pub fn figure(&self, measure: &Measure) -> Figure {
        self.figures.get(measure).copied().unwrap_or_default()
    }

    /// Returns the number of attempts that have ended with an error.
    pub fn errors(&self, what: &str) -> f64 {
        let errors = self.figures.iter().filter(|(it, _)| matches!(it, Measure::Error(of, _) if *of == what));
        errors.map(|(_, figure)| figure.value).sum()
    }

    pub fn is_right(&self) -> bool {
        !self.figures.keys().any(|measure| matches!(measure, Measure::Broken(_) | Measure::Wrong(_)))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Measure {
    /// Number of attempts at something that have not succeeded, for whatever reason.
    Failed(&'static str),
    /// Number of attempts that have failed with this kind of error.
    Error(&'static str, String),
    /// Median time of the successful attempts.
    Seconds(&'static str),
    /// 1 if the run breaks this promise of the manual.
    Broken(Law),
    /// 1 if the run has this wrong result, for which there is no law.
    Wrong(&'static str),
}

#[derive(Clone, Copy, Default)]
pub struct Figure {
    pub value: f64,
    /// Number of attempts behind it.
    pub of: usize,
}

#[derive(Default)]
pub struct Seen {
    attempts: BTreeMap<&'static str, Attempts>,
    outcomes: Vec<String>,
}

#[derive(Default)]
struct Attempts {
    count: usize,
    times: Vec<f64>,
    errors: BTreeMap<String, usize>,
}

impl Seen {
    /// Counts attempts at their start, so that one which never ends has failed.
    pub fn expect(&mut self, what: &'static str, count: usize) {
        self.attempts.entry(what).or_default().count += count;
    }

    /// Records the time that an attempt has taken, or its kind of error.
    pub fn end(&mut self, what: &'static str, result: Result<f64, String>) {
        let attempts = self.attempts.entry(what).or_default();
        match result {
            Ok(time) => attempts.times.push(time),
            Err(kind) => *attempts.errors.entry(kind).or_default() += 1,
        }
    }

    /// Records an attempt that takes no time.
    pub fn check(&mut self, what: &'static str, is_right: bool) {
        self.expect(what, 1);
        if is_right {
            self.end(what, Ok(0.0));
        }
    }

    /// Records a whole result, for the strict comparison.
    pub fn log(&mut self, now: f64, member: usize, what: &str, result: &dyn Debug) {
        self.outcomes.push(format!("at {now:.9} s, {what} of m{member}: {result:?}"));
    }

    pub fn into_run(self, trace_hash: u128) -> Run {
        let mut figures = BTreeMap::new();
        for (what, Attempts { count, mut times, errors }) in self.attempts {
            let mut add = |measure, value| figures.insert(measure, Figure { value, of: count });
            add(Measure::Failed(what), count.abs_diff(times.len()) as f64);
            for (kind, count) in errors {
                add(Measure::Error(what, kind), count as f64);
            }
            times.sort_by(f64::total_cmp);
            if let Some(&median) = times.get(times.len() / 2) {
                add(Measure::Seconds(what), median);
            }
        }
        Run { figures, outcomes: self.outcomes, trace_hash, ..Run::default() }
    }
}
