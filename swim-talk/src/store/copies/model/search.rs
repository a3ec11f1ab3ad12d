//! The steps of an owner and two holders, and the rules that hold once they have come to rest.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use depth::explore::{Model, Search};

use super::holder::{Event, Holder, Message, NOW, Reaction, id};
use crate::store::copy::{Owner, Provenance, Record, RunEpoch, Start, State};
use crate::store::replica::Version;
use crate::store::wire::Offer;

/// Rounds of offers and ticks after which two holders must have stopped changing.
const ROUNDS_MAX: usize = 8;

/// The steps that a search tries, besides writes, messages, reviews, ticks, failures and restarts of holders.
#[derive(Clone, Copy, Default)]
pub(super) struct Bounds {
    /// Number of starts of the owner.
    pub(super) runs: usize,
    /// Number of writes in each run.
    pub(super) writes: u64,
    pub(super) keep: Option<Duration>,
    /// Whether a member passes values on without knowing their provenance.
    pub(super) has_unknown_provenance: bool,
    /// Whether a member forges a version that the owner has not reached.
    pub(super) has_forger: bool,
    /// Whether copies are pruned, banned and evicted.
    pub(super) has_removals: bool,
}

/// The number of the owner's last write in each of its runs. Run and epoch count from 1. A run without writes has no store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct History {
    written: [u64; 3],
    runs: usize,
}

/// Index of a holder's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Id(usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct World {
    history: History,
    /// Sorted, because the holders are interchangeable.
    holders: [Id; 2],
}

pub(super) struct Checker {
    bounds: Bounds,
    holders: Vec<Holder>,
    ids: BTreeMap<Holder, Id>,
    /// Results of the real code, which runs once for each state and input.
    steps: BTreeMap<(Id, Event), Id>,
    responses: BTreeMap<(Id, Option<Version>), Option<Message>>,
    offers: BTreeMap<Id, Option<Offer>>,
    reactions: BTreeMap<(Id, Option<Offer>), Reaction>,
    /// The states that a holder reaches without the other one.
    own_steps: BTreeMap<(History, Id), Vec<Id>>,
    /// Pairs of holders that are known to agree at rest, after so many runs.
    agreeing: BTreeSet<(usize, [Id; 2])>,
}

impl History {
    fn current(self) -> Version {
        Version { run: self.runs as u64, number: self.written[self.runs - 1] }
    }

    fn versions(self) -> impl Iterator<Item = Version> {
        let runs = (1..).zip(self.written);
        runs.flat_map(|(run, written)| (1..=written).map(move |number| Version { run, number }))
    }

    /// Returns the records that may follow one in a member table.
    fn records_after(self, owner: Owner) -> Vec<Owner> {
        let mut next = Vec::new();
        let known = owner.record().and_then(|record| record.epoch);
        for epoch in (1..=self.runs as u64).map(RunEpoch::new).filter(|&epoch| epoch > known) {
            let record = Record { epoch, since: NOW, announced: None };
            next.extend([Owner::Live(record), Owner::Departed(record)]);
        }
        let Some(record) = owner.record() else { return next };
        let with = |record| match owner {
            Owner::Departed(_) => Owner::Departed(record),
            _ => Owner::Live(record),
        };
        for version in self.versions() {
            if RunEpoch::new(version.run) == known && Some(version) > record.announced {
                next.push(with(Record { announced: Some(version), ..record }));
            }
        }
        // A death may be false, and is then refuted.
        let changed = Record { since: NOW, ..record };
        next.push(if matches!(owner, Owner::Live(_)) {
            Owner::Departed(changed)
        } else {
            Owner::Live(changed)
        });
        next
    }
}

impl Checker {
    pub(super) fn new(bounds: Bounds) -> Self {
        Self {
            bounds,
            holders: Vec::new(),
            ids: BTreeMap::new(),
            steps: BTreeMap::new(),
            responses: BTreeMap::new(),
            offers: BTreeMap::new(),
            reactions: BTreeMap::new(),
            own_steps: BTreeMap::new(),
            agreeing: BTreeSet::new(),
        }
    }

    /// Returns the number of states, or panics with a broken rule and the shortest way to it.
    pub(super) fn search(mut self) -> usize {
        let holder = self.intern(Holder::new(self.bounds.keep));
        let first = World { history: History { written: [0; 3], runs: 1 }, holders: [holder; 2] };
        Search { max_states: Some(depth::max_states()), ..Search::default() }.run(&mut self, [first])
    }

    fn successors(&mut self, world: World) -> Result<Vec<World>, String> {
        let World { history, holders: [a, b] } = world;
        let mut next = Vec::new();
        if history.current().number < self.bounds.writes {
            let mut history = history;
            history.written[history.runs - 1] += 1;
            next.push(World { history, ..world });
        }
        if history.runs < self.bounds.runs {
            next.push(World { history: History { runs: history.runs + 1, ..history }, ..world });
        }
        next.push(World { history, holders: [self.after(a, Event::Tick)?, self.after(b, Event::Tick)?] });
        for (holder, other) in [(a, b), (b, a)] {
            let mut states = self.own_steps(history, holder)?;
            states.push(self.fetch(holder, other)?);
            if let Some(offer) = self.offer(other) {
                states.push(self.after(holder, Event::Offer(offer))?);
            }
            states.retain(|&state| state != holder);
            next.extend(states.into_iter().map(|state| World { history, holders: [state, other] }));
        }
        Ok(next)
    }

    fn own_steps(&mut self, history: History, holder: Id) -> Result<Vec<Id>, String> {
        if let Some(states) = self.own_steps.get(&(history, holder)) {
            return Ok(states.clone());
        }
        let mut events = alloc::vec![Event::Review, Event::Reset];
        events.extend(history.records_after(self.holders[holder.0].owner).into_iter().map(Event::Learn));
        // Whatever the owner has sent may arrive at any time, any number of times, or never.
        for to in history.versions() {
            let provenance = Provenance { epoch: RunEpoch::new(to.run), age: None };
            events.extend((0..to.number).map(|from| Event::Update(Message { from, to, provenance })));
            if self.bounds.has_unknown_provenance {
                events.push(Event::Update(Message { from: 0, to, provenance: Provenance::default() }));
            }
        }
        // So may the report of each start, which a holder may have seen with its register or without.
        for run in 2..=history.runs as u64 {
            let epoch = RunEpoch::new(run);
            events.push(Event::Restart(Start { epoch, run: None }));
            if history.versions().any(|version| version.run == run) {
                events.push(Event::Restart(Start { epoch, run: Some(run) }));
            }
        }
        // The owner also responds to a holder that considers it dead.
        if history.current().number > 0 {
            let provenance = Provenance { epoch: RunEpoch::new(history.current().run), age: None };
            events.push(Event::Response(history.current(), provenance));
        }
        if self.bounds.has_forger && history.current().number > 0 {
            let to = Version { number: self.bounds.writes + 1, ..history.current() };
            let provenance = Provenance { epoch: RunEpoch::new(to.run), age: None };
            events.push(Event::Update(Message { from: 0, to, provenance }));
        }
        if self.bounds.has_removals {
            events.extend([Event::Prune, Event::Ban, Event::Crowd]);
        }
        let mut states = BTreeSet::new();
        for event in events {
            states.insert(self.after(holder, event)?);
        }
        self.check_lies(holder)?;
        self.check_with_live_owner(history, holder)?;
        let states = Vec::from_iter(states);
        self.own_steps.insert((history, holder), states.clone());
        Ok(states)
    }

    /// Rule 2: claims about the epoch and the age of a live owner's values change nothing that a program reads.
    fn check_lies(&mut self, holder: Id) -> Result<(), String> {
        let before = self.holders[holder.0];
        let Owner::Live(Record { announced: Some(announced), .. }) = before.owner else { return Ok(()) };
        let provenance =
            Provenance { epoch: RunEpoch::new(u64::MAX), age: Some(Duration::from_secs(1 << 40)) };
        for version in [announced, Version { run: u64::MAX, number: 1 }] {
            let offer = Offer { owner: id("owner"), version, provenance, bytes: 0 };
            let restart = Event::Restart(Start { epoch: provenance.epoch, run: None });
            for lie in
                [restart, Event::Offer(offer), Event::Update(Message { from: 0, to: version, provenance })]
            {
                let explain = |broken| format!("{broken}\nafter the lie {lie:?}");
                before.after(lie).and_then(|holder| holder.after(Event::Review)).map_err(explain)?;
            }
        }
        Ok(())
    }

    /// Rule 2 at rest: if the owner keeps running, and its record arrives, the holder reads its current values.
    fn check_with_live_owner(&mut self, history: History, mut holder: Id) -> Result<(), String> {
        if self.holders[holder.0].is_banned {
            return Ok(());
        }
        let current = history.current();
        let epoch = RunEpoch::new(current.run);
        let announced = if current.number > 0 { Some(current) } else { None };
        holder = self.after(holder, Event::Learn(Owner::Live(Record { epoch, since: NOW, announced })))?;
        for _ in 0..3 {
            let asks = self.holders[holder.0].asks_owner();
            holder = self.after(holder, Event::Review)?;
            if asks {
                holder = self.after(holder, Event::Response(current, Provenance { epoch, age: None }))?;
            }
            holder = self.after(holder, Event::Tick)?;
        }
        let holder = self.holders[holder.0];
        if holder.readable() == announced {
            Ok(())
        } else {
            Err(format!("rule 2: beside a live owner, a holder comes to rest at\n  {holder:?}"))
        }
    }

    /// Rules 3 and 4 at rest: if the owner fails now, and the holders can talk, they agree.
    fn check_rest(&mut self, world: World) -> Result<(), String> {
        let mut pair = world.holders;
        for holder in &mut pair {
            // Each detects the failure itself. Anti-entropy does not compare the records of departed members.
            if let Owner::Live(record) = self.holders[holder.0].owner {
                *holder = self.after(*holder, Event::Learn(Owner::Departed(record)))?;
            }
            *holder = self.after(*holder, Event::Review)?;
        }
        if !self.agreeing.insert((world.history.runs, pair)) {
            return Ok(());
        }
        let first = pair.map(|holder| self.holders[holder.0]);
        for _ in 0..ROUNDS_MAX {
            let before = pair;
            // A copy that is fetched in one round is offered in the next.
            for _ in 0..2 {
                let [a, b] = self.exchange(pair)?;
                let [b, a] = self.exchange([b, a])?;
                pair = [a, b];
            }
            check_departures(pair.map(|holder| self.holders[holder.0]))?;
            for holder in &mut pair {
                *holder = self.after(*holder, Event::Tick)?;
                *holder = self.after(*holder, Event::Review)?;
            }
            if pair == before {
                return Self::check_agreement(
                    world.history,
                    first,
                    pair.map(|holder| self.holders[holder.0]),
                );
            }
        }
        Err("rule 3: the holders do not come to rest".into())
    }

    fn check_agreement(history: History, first: [Holder; 2], [a, b]: [Holder; 2]) -> Result<(), String> {
        // A limit or an operator ends a copy on each holder by itself.
        if [a, b].iter().any(|holder| matches!(holder.copy.state, State::Ended(_)) || holder.is_banned) {
            return Ok(());
        }
        for (holder, other) in [(a, b), (b, a)] {
            // The two limits of rule 3.
            let has_dropped_later = !holder.copy.has_values()
                && holder.copy.version.run == other.copy.version.run
                && holder.copy.version.number > other.copy.version.number;
            let is_unordered = holder.copy.has_values() && holder.copy.epoch.is_none() && history.runs > 1;
            if has_dropped_later || is_unordered {
                return Ok(());
            }
        }
        if a.readable() != b.readable() {
            return Err(format!("rule 3: the holders differ at rest:\n  {a:?}\n  {b:?}"));
        }
        // Values may be lost only to a later start.
        for holder in first {
            let is_latest = holder.copy.version.run == history.runs as u64 && holder.copy.epoch.is_some();
            if is_latest && a.readable() < holder.readable() {
                return Err(format!("rule 3: the newest values are lost:\n  {a:?}"));
            }
        }
        Ok(())
    }

    /// Plays one round of offers: the sender's, the response, and the requests that they cause.
    fn exchange(&mut self, [mut sender, mut receiver]: [Id; 2]) -> Result<[Id; 2], String> {
        let offer = self.offer(sender);
        let response = self.receive_offer(&mut receiver, &mut sender, offer)?;
        self.receive_offer(&mut sender, &mut receiver, response)?;
        Ok([self.after(sender, Event::Review)?, self.after(receiver, Event::Review)?])
    }

    fn receive_offer(
        &mut self,
        holder: &mut Id,
        from: &mut Id,
        offer: Option<Offer>,
    ) -> Result<Option<Offer>, String> {
        let reaction =
            *self.reactions.entry((*holder, offer)).or_insert_with(|| self.holders[holder.0].compare(offer));
        if let Some(offer) = offer {
            *holder = self.after(*holder, Event::Offer(offer))?;
        }
        if reaction.fetches {
            *holder = self.fetch(*holder, *from)?;
        }
        if let Some(start) = reaction.restart {
            *from = self.after(*from, Event::Restart(start))?;
        }
        Ok(reaction.offer)
    }

    fn fetch(&mut self, holder: Id, from: Id) -> Result<Id, String> {
        let known = self.holders[holder.0].readable();
        match *self.responses.entry((from, known)).or_insert_with(|| self.holders[from.0].respond(known)) {
            Some(message) => self.after(holder, Event::Update(message)),
            None => Ok(holder),
        }
    }

    fn offer(&mut self, from: Id) -> Option<Offer> {
        *self.offers.entry(from).or_insert_with(|| self.holders[from.0].offer())
    }

    fn after(&mut self, holder: Id, event: Event) -> Result<Id, String> {
        if let Some(&next) = self.steps.get(&(holder, event)) {
            return Ok(next);
        }
        let before = self.holders[holder.0];
        let next = before.after(event).map_err(|broken| format!("{broken}:\n  {before:?}\n  {event:?}"))?;
        let next = self.intern(next);
        self.steps.insert((holder, event), next);
        Ok(next)
    }

    fn intern(&mut self, holder: Holder) -> Id {
        *self.ids.entry(holder).or_insert_with(|| {
            self.holders.push(holder);
            Id(self.holders.len() - 1)
        })
    }
}

impl Model for Checker {
    type State = World;
    /// The next world: many events lead to the same one, so they are merged in `own_steps`.
    type Step = World;
    type Key = World;

    fn key(&self, world: &World) -> World {
        *world
    }

    fn steps(&mut self, &world: &World) -> Result<Vec<World>, String> {
        self.check_rest(world)?;
        self.successors(world)
    }

    fn apply(&mut self, _: &World, mut next: World) -> Result<Option<World>, String> {
        next.holders.sort_unstable();
        Ok(Some(next))
    }

    fn describe(&self, _: &World, next: World) -> String {
        let [a, b] = next.holders.map(|holder| self.holders[holder.0]);
        format!("{:?}\n      {a:?}\n      {b:?}", next.history)
    }
}

/// Rule 4: after an exchange, holders of one version have one departure, so their copies end together.
fn check_departures([a, b]: [Holder; 2]) -> Result<(), String> {
    for (holder, other) in [(a, b), (b, a)] {
        let is_offered = other.copy.has_values() || matches!(other.copy.state, State::Ended(_));
        if is_offered
            && holder.readable() == Some(other.copy.version)
            && holder.departure() > other.departure()
        {
            return Err(format!("rule 4: a copy ends later than another:\n  {holder:?}\n  {other:?}"));
        }
    }
    Ok(())
}
