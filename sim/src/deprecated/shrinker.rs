//! Tries smaller versions of a plan that fails.

use crate::play::scenario::SHRINK_RUNS_MAX;

pub(super) struct Shrinker<P, F> {
    /// The smallest plan so far that fails.
    pub(super) best: P,
    is_valid: fn(&P) -> bool,
    fails: F,
    /// Number of runs that may still be tried.
    runs: u32,
}

impl<P: Clone + PartialEq, F: FnMut(&P) -> bool> Shrinker<P, F> {
    /// Repeats a pass until it no longer helps. Returns the smallest plan that `fails`.
    pub(super) fn shrink(plan: &P, is_valid: fn(&P) -> bool, fails: F, pass: fn(&mut Self)) -> P {
        let mut shrinker = Self { best: plan.clone(), is_valid, fails, runs: SHRINK_RUNS_MAX };
        loop {
            let before = shrinker.best.clone();
            pass(&mut shrinker);
            if shrinker.best == before {
                return before;
            }
        }
    }

    /// Adopts the change if the plan still fails.
    pub(super) fn attempt(&mut self, change: impl FnOnce(&mut P)) -> bool {
        let mut candidate = self.best.clone();
        change(&mut candidate);
        if self.runs == 0 || candidate == self.best || !(self.is_valid)(&candidate) {
            return false;
        }
        self.runs -= 1;
        let fails = (self.fails)(&candidate);
        if fails {
            self.best = candidate;
        }
        fails
    }

    /// Leaves out half of a list, then a quarter, and so on to single items.
    pub(super) fn drop_items<T>(&mut self, list: fn(&mut P) -> &mut Vec<T>) {
        let mut size = list(&mut self.best).len();
        while size > 0 {
            let mut start = 0;
            while start < list(&mut self.best).len() {
                let end = (start + size).min(list(&mut self.best).len());
                if !self.attempt(|candidate| drop(list(candidate).drain(start..end))) {
                    start = end;
                }
            }
            size /= 2;
        }
    }
}
