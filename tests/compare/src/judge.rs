//! Decides whether a difference between two releases is more than one between two schedules.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use crate::Release;
use crate::plan::{Draw, Plan};
use crate::seen::{Figure, Figures, Measure};

/// Numbers of runs, each with the standard errors by which a difference must exceed its floor to be pursued. Most plans
/// need only the first. With these, a release beside itself shows no difference; the command `itself` checks that.
const ROUNDS: [(usize, f64); 5] = [(1, 0.0), (2, 0.0), (4, 0.5), (8, 1.5), (20, 3.0)];

/// The runs of one seed with one release.
pub struct Runs {
    pub release: &'static Release,
    draw: Draw,
    seed: u64,
    figures: Vec<Figures>,
}

impl Runs {
    pub fn new(release: &'static Release, draw: Draw, seed: u64) -> Self {
        Self { release, draw, seed, figures: Vec::new() }
    }

    fn play(&mut self, count: usize) {
        for run in self.figures.len() as u64..count as u64 {
            let plan = Arc::new((self.draw)(self.seed, run));
            self.figures.push((self.release.play)(&plan, self.seed.wrapping_add(run)));
        }
    }

    pub fn first(&self, measure: &Measure) -> Figure {
        self.figures[0].get(measure).copied().unwrap_or_default()
    }

    pub fn measures(&self) -> BTreeSet<&Measure> {
        self.figures.iter().flat_map(Figures::keys).collect()
    }
}

/// One measure in the same runs with two releases.
pub struct Difference<'a> {
    pub plan: &'a Plan,
    pub version: &'static str,
    pub measure: &'a Measure,
    new: &'a [Figures],
    old: &'a [Figures],
}

impl<'a> Difference<'a> {
    /// Returns another measure in the same runs.
    pub fn of(&self, measure: &'a Measure) -> Self {
        Self { measure, ..*self }
    }

    /// Returns the new and the old figure of each run. What has never succeeded has no time.
    fn pairs(&self) -> impl Iterator<Item = (Figure, Figure)> {
        let absent = (!matches!(self.measure, Measure::Seconds(_))).then(Figure::default);
        let figure = move |run: &Figures| run.get(self.measure).copied().or(absent);
        self.new.iter().zip(self.old).filter_map(move |(new, old)| figure(new).zip(figure(old)))
    }

    fn mean(&self, value: impl Fn(Figure, Figure) -> f64) -> f64 {
        self.pairs().map(|(new, old)| value(new, old)).sum::<f64>() / self.pairs().count().max(1) as f64
    }

    pub fn before(&self) -> f64 {
        self.mean(|_, old| old.value)
    }

    pub fn rise(&self) -> f64 {
        self.mean(|new, old| new.value - old.value)
    }

    pub fn attempts(&self) -> f64 {
        self.pairs().map(|(new, _)| new.of).max().unwrap_or(0) as f64
    }

    fn exceeds(&self, errors: f64) -> bool {
        // What hardly a user would notice.
        let floor = match self.measure {
            Measure::Seconds(_) => 0.02 + 0.25 * self.before(),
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

/// Returns a line for each difference for the worse that is not intended.
pub fn worse(new: &mut Runs, old: &mut Runs, is_intended: fn(&Difference<'_>) -> bool) -> Vec<String> {
    let (plan, version) = (&(new.draw)(new.seed, 0), old.release.version);
    let mut lines = Vec::new();
    for (runs, errors) in ROUNDS {
        new.play(runs);
        old.play(runs);
        let all = new.measures().into_iter();
        let (new, old) = (&new.figures[..runs], &old.figures[..runs]);
        let all = all.map(|measure| Difference { plan, version, measure, new, old });
        lines = all.filter(|it| it.exceeds(errors) && !is_intended(it)).map(|it| it.to_string()).collect();
        if lines.is_empty() {
            break;
        }
    }
    lines
}
