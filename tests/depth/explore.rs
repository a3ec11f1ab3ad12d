//! The search loop of the model checkers: it tries all orders of a [`Model`]'s steps, and skips states that it has seen.
//!
//! All hot code here is generic or `#[inline]`, so it is optimised with the crate of the model.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Debug;
use std::hash::{Hash, Hasher};
use std::panic::{self, AssertUnwindSafe};
use std::rc::Rc;

/// A state machine and its laws (invariants). `self` holds bounds, caches and statistics.
///
/// An error is the name of a broken law. Details may follow after a colon or a comma.
pub trait Model {
    /// Everything that a step can change.
    type State;
    /// A transition between two states.
    type Step: Copy + Debug;
    /// Identity of a state: a small state itself, or the [`fingerprint`] of a large one.
    type Key: Ord;

    /// Returns the key by which states are deduplicated.
    fn key(&self, state: &Self::State) -> Self::Key;

    /// Returns the steps to try from a state.
    fn steps(&mut self, state: &Self::State) -> Result<Vec<Self::Step>, String>;

    /// Returns the state after a step, or `None` if the step is impossible or leaves the bounds of the model.
    fn apply(&mut self, state: &Self::State, step: Self::Step) -> Result<Option<Self::State>, String>;

    /// Checks each distinct state once, when it is first reached.
    fn check(&mut self, _state: &Self::State) -> Result<(), String> {
        Ok(())
    }

    /// Formats a step from a state for the trace of a counterexample.
    fn describe(&self, _state: &Self::State, step: Self::Step) -> String {
        format!("{step:?}")
    }
}

/// Order in which states are expanded.
#[derive(Clone, Copy, Default)]
pub enum Order {
    /// Finds a shortest counterexample.
    #[default]
    BreadthFirst,
    /// Reaches final states even if `max_states` is small, and keeps only one path in memory.
    DepthFirst,
}

/// Order and limits of a search. The default is breadth first, without limits.
#[derive(Clone, Copy, Default)]
pub struct Search {
    /// Order of the search.
    pub order: Order,
    /// Maximum number of distinct states, usually [`max_states`](crate::max_states).
    pub max_states: Option<usize>,
    /// Maximum number of steps from a start. Only a breadth-first search reaches all states within it.
    pub max_steps: Option<usize>,
}

impl Search {
    /// Searches from these states, and returns the number of distinct states, including the starts.
    ///
    /// Panics with `broken law: NAME` and the steps to the violation. If the model panics, the steps are printed.
    #[track_caller]
    pub fn run<M: Model>(self, model: &mut M, starts: impl IntoIterator<Item = M::State>) -> usize {
        match self.try_run(model, starts) {
            Ok(states) => states,
            Err(counterexample) => panic!("{counterexample}"),
        }
    }

    /// Searches like [`run`](Self::run), but returns the counterexample.
    pub fn try_run<M: Model>(
        self,
        model: &mut M,
        starts: impl IntoIterator<Item = M::State>,
    ) -> Result<usize, String> {
        let mut run = Run { search: self, model, seen: BTreeSet::new(), queue: VecDeque::new() };
        for start in starts {
            run.visit(start, None)?;
        }
        while !run.is_full()
            && let Some(node) = run.queue.pop_front()
        {
            run.expand(&node)?;
        }
        Ok(run.seen.len())
    }
}

/// A state, and the path on which it was first reached.
struct Node<M: Model> {
    state: M::State,
    depth: usize,
    parent: Option<(Rc<Self>, M::Step)>,
}

/// A step and the node before it, or `None` at a start.
type Edge<'a, M> = Option<(&'a Rc<Node<M>>, <M as Model>::Step)>;

struct Run<'a, M: Model> {
    search: Search,
    model: &'a mut M,
    seen: BTreeSet<M::Key>,
    /// Nodes that a breadth-first search has yet to expand.
    queue: VecDeque<Rc<Node<M>>>,
}

impl<M: Model> Node<M> {
    fn edge(&self) -> Edge<'_, M> {
        self.parent.as_ref().map(|(node, step)| (node, *step))
    }
}

impl<M: Model> Run<'_, M> {
    fn is_full(&self) -> bool {
        Some(self.seen.len()) == self.search.max_states
    }

    fn visit(&mut self, state: M::State, edge: Edge<'_, M>) -> Result<(), String> {
        if self.is_full() || !self.seen.insert(self.model.key(&state)) {
            return Ok(());
        }
        self.traced(edge, |model| model.check(&state))?;
        let depth = edge.map_or(0, |(parent, _)| parent.depth + 1);
        if Some(depth) == self.search.max_steps {
            return Ok(());
        }
        let node = Rc::new(Node { state, depth, parent: edge.map(|(node, step)| (Rc::clone(node), step)) });
        match self.search.order {
            Order::BreadthFirst => self.queue.push_back(node),
            Order::DepthFirst => self.expand(&node)?,
        }
        Ok(())
    }

    fn expand(&mut self, node: &Rc<Node<M>>) -> Result<(), String> {
        for step in self.traced(node.edge(), |model| model.steps(&node.state))? {
            let edge = Some((node, step));
            if let Some(next) = self.traced(edge, |model| model.apply(&node.state, step))? {
                self.visit(next, edge)?;
            }
        }
        Ok(())
    }

    /// Calls the model, and reports the steps up to `edge` if it fails or panics.
    fn traced<T>(
        &mut self,
        edge: Edge<'_, M>,
        call: impl FnOnce(&mut M) -> Result<T, String>,
    ) -> Result<T, String> {
        match panic::catch_unwind(AssertUnwindSafe(|| call(self.model))) {
            Ok(Ok(value)) => Ok(value),
            // The CI step `planted` looks for this prefix, and must not find it after a mere panic.
            Ok(Err(law)) => Err(format!("broken law: {law}\n{}", self.trace(edge))),
            Err(payload) => {
                println!("{}", self.trace(edge));
                panic::resume_unwind(payload)
            }
        }
    }

    fn trace(&self, mut edge: Edge<'_, M>) -> String {
        let mut lines = Vec::new();
        while let Some((node, step)) = edge {
            lines.push(format!("\n{:>4}. {}", node.depth + 1, self.model.describe(&node.state, step)));
            edge = node.edge();
        }
        lines.reverse();
        format!("after these steps:{}", lines.concat())
    }
}

/// Returns a 64-bit hash of a state. A collision would hide a state, which is unlikely below a billion states.
pub fn fingerprint(state: &impl Hash) -> u64 {
    let mut hasher = Fingerprint::default();
    state.hash(&mut hasher);
    hasher.finish()
}

/// The hasher of [`fingerprint`]: one round of `SplitMix64` for each word.
#[derive(Default)]
pub struct Fingerprint(u64);

impl Hasher for Fingerprint {
    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    #[inline]
    fn write_u64(&mut self, word: u64) {
        let mut z = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15) ^ word;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        self.0 = z ^ (z >> 31);
    }

    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds 1 or 3 modulo 10, and must not reach the given number.
    struct Avoid(u8);

    impl Model for Avoid {
        type State = u8;
        type Step = u8;
        type Key = u8;

        fn key(&self, &sum: &u8) -> u8 {
            sum
        }

        fn steps(&mut self, _: &u8) -> Result<Vec<u8>, String> {
            Ok(vec![1, 3])
        }

        fn apply(&mut self, sum: &u8, step: u8) -> Result<Option<u8>, String> {
            Ok(Some((sum + step) % 10))
        }

        fn check(&mut self, &sum: &u8) -> Result<(), String> {
            if sum == self.0 { Err(format!("never {sum}")) } else { Ok(()) }
        }
    }

    #[test]
    fn a_violation_is_reported_with_the_steps_to_it() {
        let report = |order| Search { order, ..Search::default() }.try_run(&mut Avoid(4), [0]).unwrap_err();
        assert_eq!(report(Order::BreadthFirst), "broken law: never 4\nafter these steps:\n   1. 1\n   2. 3");
        assert!(report(Order::DepthFirst).ends_with("\n   1. 1\n   2. 1\n   3. 1\n   4. 1"));
    }

    #[test]
    fn each_state_within_the_limits_counts_once() {
        let count = |search: Search| search.run(&mut Avoid(10), [0, 0]);
        for order in [Order::BreadthFirst, Order::DepthFirst] {
            assert_eq!(count(Search { order, ..Search::default() }), 10);
            assert_eq!(count(Search { order, max_states: Some(4), max_steps: None }), 4);
        }
        assert_eq!(count(Search { max_steps: Some(2), ..Search::default() }), 6);
    }
}
