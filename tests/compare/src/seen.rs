//! What the user of a program sees in one run. Each figure is better if it is lower.

use std::collections::BTreeMap;
use std::sync::Mutex;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Measure {
    /// Number of attempts at something that have not succeeded, for whatever reason.
    Failed(&'static str),
    /// Number of those that have ended with this kind of error.
    Error(&'static str, String),
    /// Median time of those that have succeeded.
    Seconds(&'static str),
}

#[derive(Clone, Copy, Default)]
pub struct Figure {
    pub value: f64,
    /// Number of attempts behind it.
    pub of: usize,
}

pub type Figures = BTreeMap<Measure, Figure>;

#[derive(Default)]
pub struct Seen(Mutex<BTreeMap<&'static str, Attempts>>);

#[derive(Default)]
struct Attempts {
    count: usize,
    times: Vec<f64>,
    errors: BTreeMap<String, usize>,
}

impl Seen {
    /// Counts attempts at their start, so that one which never ends has failed.
    pub fn expect(&self, what: &'static str, count: usize) {
        self.0.lock().unwrap().entry(what).or_default().count += count;
    }

    /// Records the time that an attempt has taken, or its kind of error.
    pub fn end(&self, what: &'static str, result: Result<f64, String>) {
        let mut all = self.0.lock().unwrap();
        let attempts = all.entry(what).or_default();
        match result {
            Ok(time) => attempts.times.push(time),
            Err(kind) => *attempts.errors.entry(kind).or_default() += 1,
        }
    }

    /// Records an attempt that takes no time.
    pub fn check(&self, what: &'static str, is_right: bool) {
        self.expect(what, 1);
        if is_right {
            self.end(what, Ok(0.0));
        }
    }

    pub fn figures(&self) -> Figures {
        let mut figures = Figures::new();
        for (what, Attempts { count, times, errors }) in self.0.lock().unwrap().iter_mut() {
            let mut add = |measure, value| figures.insert(measure, Figure { value, of: *count });
            add(Measure::Failed(what), count.abs_diff(times.len()) as f64);
            for (kind, count) in errors {
                add(Measure::Error(what, kind.clone()), *count as f64);
            }
            times.sort_by(f64::total_cmp);
            if let Some(&median) = times.get(times.len() / 2) {
                add(Measure::Seconds(what), median);
            }
        }
        figures
    }
}
