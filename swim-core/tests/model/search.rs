//! The states, steps and laws of the model.

use std::iter;

use depth::explore::{Model, Search};
use swim_core::State;

use crate::actor::{Belief, Input, Role};

/// A state of the model.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct World {
    subject: Belief,
    /// In ascending order, because the observers are interchangeable.
    observers: [Belief; 2],
    sent: Sent,
}

/// The set of all beliefs that any node ever had, as claims that may still arrive. Bits are indexes of beliefs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Sent(u128);

impl Sent {
    fn with(self, belief: Belief) -> Self {
        Self(self.0 | 1 << index(belief))
    }

    fn has(self, belief: Belief) -> bool {
        self.0 & 1 << index(belief) != 0
    }

    /// In the order of precedence.
    fn claims(self) -> impl Iterator<Item = Belief> {
        let mut left = self.0;
        iter::from_fn(move || {
            let index = (left != 0).then(|| left.trailing_zeros() as usize)?;
            left &= left - 1;
            Some(at(index))
        })
    }
}

const STATES: [State; 4] = [State::Alive, State::Suspect, State::Dead, State::Left];
/// Maximum number of incarnations in each of the two epochs.
const INCARNATIONS: usize = 16;
const BELIEFS: usize = 2 * INCARNATIONS * STATES.len();
/// Every claim, silence, and a leave.
const INPUTS: usize = BELIEFS + 2;

/// The index of a belief, in the order of precedence.
fn index(belief: Belief) -> usize {
    let (epoch, incarnation) = (usize::from(belief.epoch), usize::from(belief.incarnation));
    assert!(incarnation < INCARNATIONS && (1..=2).contains(&epoch), "{belief} is out of range");
    ((epoch - 1) * INCARNATIONS + incarnation) * STATES.len() + belief.state as usize
}

fn at(index: usize) -> Belief {
    let (version, state) = (index / STATES.len(), index % STATES.len());
    let small = |value: usize| u8::try_from(value).expect("below 16");
    Belief {
        epoch: small(version / INCARNATIONS) + 1,
        incarnation: small(version % INCARNATIONS),
        state: STATES[state],
    }
}

fn number(input: Input) -> usize {
    match input {
        Input::Receive(claim) => index(claim),
        Input::Silence => BELIEFS,
        Input::Leave => BELIEFS + 1,
    }
}

/// A possible step.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Move {
    Subject(Input),
    Observer(usize, Input),
    Restart,
}

pub(crate) struct Claims<F> {
    incarnations: u8,
    step: F,
    /// Results of earlier steps, by belief and input.
    known: Vec<Option<Belief>>,
    /// Number of steps that the search has tried.
    pub(crate) steps: usize,
}

impl<F: FnMut(Role, Belief, Input) -> Belief> Claims<F> {
    /// Subjects do not refute beyond `incarnations`.
    pub(crate) fn new(incarnations: u8, step: F) -> Self {
        let greatest = INCARNATIONS - 3;
        assert!(usize::from(incarnations) <= greatest, "there is room for incarnations up to {greatest}");
        Self { incarnations, step, known: vec![None; 2 * BELIEFS * INPUTS], steps: 0 }
    }

    /// The belief of a node after an input.
    pub(crate) fn after(&mut self, role: Role, belief: Belief, input: Input) -> Belief {
        let number = (role as usize * BELIEFS + index(belief)) * INPUTS + number(input);
        *self.known[number].get_or_insert_with(|| (self.step)(role, belief, input))
    }

    /// Visits every reachable state. Returns their number, or the first broken law with the steps to it.
    pub(crate) fn search(&mut self) -> Result<usize, String> {
        let alive = Belief::alive(1);
        let first = World { subject: alive, observers: [alive; 2], sent: Sent(0).with(alive) };
        Search::default().try_run(self, [first])
    }

    /// Returns whether no claim that was sent changes this belief.
    fn is_stable(&mut self, role: Role, belief: Belief, sent: Sent) -> bool {
        sent.claims().all(|claim| self.after(role, belief, Input::Receive(claim)) == belief)
    }
}

impl<F: FnMut(Role, Belief, Input) -> Belief> Model for Claims<F> {
    type State = World;
    type Step = Move;
    type Key = World;

    fn key(&self, world: &World) -> World {
        *world
    }

    fn steps(&mut self, world: &World) -> Result<Vec<Move>, String> {
        let mut moves = vec![];
        for claim in world.sent.claims() {
            let receive = Input::Receive(claim);
            moves.push(Move::Subject(receive));
            moves.extend([Move::Observer(0, receive), Move::Observer(1, receive)]);
        }
        moves.extend((0..2).map(|number| Move::Observer(number, Input::Silence)));
        if world.subject.state == State::Alive {
            moves.push(Move::Subject(Input::Leave));
        }
        if world.subject.epoch == 1 {
            moves.push(Move::Restart);
        }
        Ok(moves)
    }

    fn apply(&mut self, &before: &World, step: Move) -> Result<Option<World>, String> {
        self.steps += 1;
        let mut world = before;
        let changed = match step {
            Move::Subject(input) => {
                world.subject = self.after(Role::Subject, world.subject, input);
                world.subject
            }
            Move::Observer(number, input) => {
                let observer = &mut world.observers[number];
                *observer = self.after(Role::Observer, *observer, input);
                *observer
            }
            Move::Restart => {
                world.subject = Belief::alive(2);
                world.subject
            }
        };
        world.sent = world.sent.with(changed);
        keeps_the_laws(before, world)?;
        // Most steps change nothing, and need no lookup.
        if world == before || world.subject.incarnation > self.incarnations {
            return Ok(None);
        }
        world.observers.sort();
        Ok(Some(world))
    }

    /// Checks a state that is stable under further claims, or under silence. By S1 and S3 beliefs only rise, so every
    /// order of steps ends in a stable state.
    fn check(&mut self, world: &World) -> Result<(), String> {
        let World { subject, observers: [one, other], sent } = *world;
        if !self.is_stable(Role::Observer, one, sent) || !self.is_stable(Role::Observer, other, sent) {
            return Ok(());
        }
        if self.is_stable(Role::Subject, subject, sent) && [one, other] != [subject; 2] {
            return Err(format!(
                "agreement: all claims have arrived, and {subject} is seen as {one} and {other}"
            ));
        }
        let after_silence = [one, other].map(|belief| self.after(Role::Observer, belief, Input::Silence));
        if after_silence == [one, other] && (one != other || one.state < State::Dead) {
            return Err(format!(
                "completeness: after a long silence the subject is seen as {one} and {other}"
            ));
        }
        Ok(())
    }

    fn describe(&self, world: &World, step: Move) -> String {
        let input = |input| match input {
            Input::Receive(claim) => format!("receives {claim}"),
            Input::Silence => "receives nothing until a deadline".to_owned(),
            Input::Leave => "leaves".to_owned(),
        };
        match step {
            Move::Subject(what) => format!("the subject, {}, {}", world.subject, input(what)),
            Move::Observer(number, what) => {
                format!("an observer that believes {} {}", world.observers[number], input(what))
            }
            Move::Restart => format!("the subject, {}, restarts", world.subject),
        }
    }
}

/// The laws of one step; names as in the simulator.
fn keeps_the_laws(before: World, after: World) -> Result<(), &'static str> {
    let check = |holds: bool, law| if holds { Ok(()) } else { Err(law) };
    for (old, new) in before.observers.into_iter().zip(after.observers) {
        check(new.version() >= old.version(), "S1, epoch and incarnation never fall")?;
        check(
            new.version() > old.version() || new.state >= old.state,
            "S3, within an incarnation it only gets worse",
        )?;
        let gone = old.state >= State::Dead;
        check(
            !gone || new.state >= State::Dead || new.version() > old.version(),
            "S4, no member comes back unchanged",
        )?;
        check(new.version() <= after.subject.version(), "S2, no belief is ahead of the subject")?;
        let is_leave = new.state == State::Left && new != old;
        check(!is_leave || before.sent.has(new), "S5, only the subject announces that it left")?;
    }
    let (old, new) = (before.subject, after.subject);
    check(new.version() >= old.version(), "S1, the subject never falls back")?;
    check(new.state == State::Alive || new.state == State::Left, "S7, the subject knows that it is alive")
}
