//! Compares the runs of one seed with two releases: exactly, or beyond the variation between two schedules.

use std::collections::BTreeSet;
use std::fmt;

use crate::seen::{Figure, Measure, Run};

/// Numbers of runs, each with the standard errors by which a difference must exceed its floor to be pursued. Most plans
/// need only the first. With these, a release beside itself shows no difference; the command `itself` checks that.
const ROUNDS: [(usize, f64); 5] = [(1, 0.0), (2, 0.0), (4, 0.5), (8, 1.5), (20, 3.0)];

/// The runs of one seed with one release.
pub struct Runs {
    pub version: &'static str,
    /// Plays the run with this number.
    run: Box<dyn Fn(u64) -> Run>,
    runs: Vec<Run>,
}

impl Runs {
    pub fn new(version: &'static str, run: impl Fn(u64) -> Run + 'static) -> Self {
        Self { version, run: Box::new(run), runs: Vec::new() }
    }

    fn play(&mut self, count: usize) {
        for run in self.runs.len() as u64..count as u64 {
            self.runs.push((self.run)(run));
        }
    }

    pub fn first(&self, measure: &Measure) -> Figure {
        self.runs[0].figure(measure)
    }

    pub fn first_outcomes(&self) -> &[String] {
        &self.runs[0].outcomes
    }

    pub fn measures(&self) -> BTreeSet<&Measure> {
        self.runs.iter().flat_map(|run| run.figures.keys()).collect()
    }
}

/// One measure in the same runs with two releases.
struct Difference<'a> {
    version: &'static str,
    measure: &'a Measure,
    new: &'a [Run],
    old: &'a [Run],
}

impl Difference<'_> {
    /// Returns the new and the old figure of each run. What has never succeeded has no time.
    fn pairs(&self) -> impl Iterator<Item = (Figure, Figure)> {
        let absent = (!matches!(self.measure, Measure::Seconds(_))).then(Figure::default);
        let figure = move |run: &Run| run.figures.get(self.measure).copied().or(absent);
        let runs = self.new.iter().zip(self.old).filter(|(new, old)| self.is_comparable(new, old));
        runs.filter_map(move |(new, old)| figure(new).zip(figure(old)))
    }

    fn is_comparable(&self, new: &Run, old: &Run) -> bool {
        // A wrong result may be quicker than a right one, or hide another error.
        if !old.is_right() {
            return false;
        }
        // Before 0.10, a seed that was still joining completed a join. A program that goes on later, by at most two
        // probe timeouts, meets other events.
        if (0.1..=1.0).contains(&(new.longest_join - old.longest_join)) {
            return matches!(self.measure, Measure::Broken(_) | Measure::Wrong(_));
        }
        let fall = |measure| old.figure(&measure).value - new.figure(&measure).value;
        let has_more_bytes = new.delivered_bytes > 1.05 * old.delivered_bytes;
        match *self.measure {
            // A release that also delivers the end of a backlog has a higher median and busier links, and is not slower.
            Measure::Seconds(what) => {
                let attempts = |what| old.figure(&Measure::Failed(what)).of as f64;
                let is_similar = |what| fall(Measure::Failed(what)) <= 0.05 * attempts(what);
                !has_more_bytes && [what, "message"].into_iter().all(is_similar)
            }
            // One long message takes the room of several short ones, and a stalled publisher reaches later readers.
            Measure::Failed("message") => !has_more_bytes && old.last_send <= 1.0 + 1.25 * new.last_send,
            Measure::Error(what, _) => {
                // Before 0.10, a call failed at once with `NoHandler` during a join or a partition. One that waits has other errors.
                let waited = fall(Measure::Error(what, "NoHandler".into())).max(0.0);
                // This measure is for a change of kind. `Failed` has additional errors, and attempts that never end.
                let explained = waited + (new.errors(what) - old.errors(what)).max(0.0);
                explained <= 0.0 || -fall(self.measure.clone()) > explained
            }
            // A busy worker that loses no jobs has less time for calls.
            Measure::Failed("call" | "stream") => new.jobs <= old.jobs + old.jobs / 4 + 1,
            _ => true,
        }
    }

    fn mean(&self, value: impl Fn(Figure, Figure) -> f64) -> f64 {
        self.pairs().map(|(new, old)| value(new, old)).sum::<f64>() / self.pairs().count().max(1) as f64
    }

    fn before(&self) -> f64 {
        self.mean(|_, old| old.value)
    }

    fn rise(&self) -> f64 {
        self.mean(|new, old| new.value - old.value)
    }

    fn attempts(&self) -> f64 {
        self.pairs().map(|(new, _)| new.of).max().unwrap_or(0) as f64
    }

    fn exceeds(&self, errors: f64) -> bool {
        // What hardly a user would notice.
        let floor = match self.measure {
            Measure::Seconds(_) => 0.02 + 0.25 * self.before() + self.new[0].handshake,
            _ => (0.01 * self.attempts()).max(0.5),
        };
        let rise = self.rise();
        let variance = self.mean(|new, old| (new.value - old.value - rise).powi(2));
        let count = self.pairs().count();
        // A time that only a few of the runs have has no known variance.
        2 * count > self.new.len() && rise > floor + errors * (variance / (count - 1).max(1) as f64).sqrt()
    }
}

impl fmt::Display for Difference<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (is, was, of) = (self.before() + self.rise(), self.before(), self.attempts());
        write!(f, "{:?} is {is:.2} in {of} attempts, but {was:.2} with {}", self.measure, self.version)
    }
}

/// Returns a line for each measure that is worse with the new release.
pub fn regressions(new: &mut Runs, old: &mut Runs) -> Vec<String> {
    let version = old.version;
    let mut lines = Vec::new();
    for (runs, errors) in ROUNDS {
        new.play(runs);
        old.play(runs);
        let all = new.measures().into_iter();
        let all = all.map(|measure| Difference { version, measure, new: &new.runs, old: &old.runs });
        lines = all.filter(|it| it.exceeds(errors)).map(|it| it.to_string()).collect();
        if lines.is_empty() {
            break;
        }
    }
    lines
}

/// Returns lines that show the first difference between the two releases, if there is any.
pub fn differences(new: &mut Runs, old: &mut Runs) -> Vec<String> {
    new.play(1);
    old.play(1);
    let [is, was] = [&new.runs[0], &old.runs[0]];
    let count = is.outcomes.len().max(was.outcomes.len());
    let line = |runs: &Runs, at: usize| {
        let outcome = runs.runs[0].outcomes.get(at).map_or("no further outcome", String::as_str);
        format!("{}: {outcome}", runs.version)
    };
    match (0..count).find(|&at| is.outcomes.get(at) != was.outcomes.get(at)) {
        Some(at) => vec![line(new, at), line(old, at)],
        None if is.trace_hash != was.trace_hash => {
            vec!["the outcomes are the same, but the packets or the timers differ".into()]
        }
        None => Vec::new(),
    }
}
