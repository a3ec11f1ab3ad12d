//! One holder of a copy. Each step builds a real table, gives it one input, and checks the rules that concern one step.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Instant, MemberId, Name};

use crate::store::carriers::Received;
use crate::store::copies::{Applied, Copies, Entry, Membership};
use crate::store::copy::{
    Copy, Departure, Owner, Provenance, REGISTER_DELAY_MAX, Record, RunEpoch, Start, State, Values,
};
use crate::store::replica::{Change, Replica, Update, Version};
use crate::store::types::StoreConfig;
use crate::store::wire::{Offer, Part, Request, Restart};

/// The clock stands still, and a tick moves all times back. So states that differ only in the date are one state.
pub(super) const NOW: Instant = Instant::from_nanos(1_000_000_000_000);
pub(super) const TICK: Duration = REGISTER_DELAY_MAX;
/// Room for the owner's values, or for the large ones of a neighbour, but not for both.
const TOTAL_BYTES: usize = 4_096;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Holder {
    pub(super) copy: Copy,
    pub(super) owner: Owner,
    pub(super) is_banned: bool,
    /// Time for which values outlast their owner; `None` for ever.
    pub(super) keep: Option<Duration>,
}

/// An update or an offer, without the values, which follow from the version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Message {
    pub(super) from: u64,
    pub(super) to: Version,
    pub(super) provenance: Provenance,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Event {
    /// The member table has this record now.
    Learn(Owner),
    Review,
    Tick,
    Update(Message),
    /// The owner, which is at this version, responds to a request.
    Response(Version, Provenance),
    Offer(Offer),
    /// Another holder reports a start of the owner.
    Restart(Start),
    Prune,
    Ban,
    /// A live neighbour needs all the room for a moment.
    Crowd,
    /// The holder itself restarts.
    Reset,
}

/// What a holder sends after an offer.
#[derive(Clone, Copy)]
pub(super) struct Reaction {
    pub(super) fetches: bool,
    pub(super) offer: Option<Offer>,
    pub(super) restart: Option<Start>,
}

/// The member table of a holder: the owner, and a neighbour that is alive.
struct View(Holder);

impl Holder {
    pub(super) fn new(keep: Option<Duration>) -> Self {
        Self { copy: Copy::default(), owner: Owner::Unknown, is_banned: false, keep }
    }

    /// Returns the version that a program reads.
    pub(super) fn readable(self) -> Option<Version> {
        if self.copy.has_values() { Some(self.copy.version) } else { None }
    }

    pub(super) fn departure(self) -> Option<Departure> {
        self.copy.state.departure()
    }

    /// Returns the next state, or the rule that the step breaks.
    pub(super) fn after(self, event: Event) -> Result<Self, String> {
        let view = View(self);
        let mut copies = self.table();
        match event {
            Event::Learn(owner) => return Ok(Self { owner, ..self }),
            Event::Ban => return Ok(Self { is_banned: true, ..self }),
            Event::Tick => return Ok(self.older()),
            Event::Reset => return Ok(Self::new(self.keep)),
            Event::Review => drop(copies.review(&view)),
            Event::Update(message) => drop(apply(&mut copies, &view, Received::update(part(message)))),
            Event::Response(version, provenance) => {
                let owner = Copies::new(StoreConfig::new(), name("owner"), replica(version));
                for (_, update) in owner.updates_for(&view, &request(self.readable())) {
                    let part = Part { update, ..part(Message { from: 0, to: version, provenance }) };
                    let last_version = copies.last_version(id("owner"));
                    apply(&mut copies, &view, Received::from_response(part, id("owner"), last_version));
                }
            }
            Event::Offer(offer) => drop(copies.compare(&view, &[offer])),
            Event::Restart(start) => drop(copies.supersede(&view, Restart { owner: id("owner"), start })),
            Event::Prune => copies.prune(&view, id("owner")),
            Event::Crowd => self.crowd(&mut copies)?,
        }
        let next = Self { copy: copies.copy(id("owner")), ..self };
        let values = copies.get(id("owner")).map(values);
        if values != next.readable().map(|version| self::values(&replica(version))) {
            return Err(format!("the values {values:?} are not those of the version"));
        }
        if copies.bytes != copies.get(id("owner")).map_or(0, Replica::bytes) {
            return Err(format!("the table counts {} bytes", copies.bytes));
        }
        self.check(event, next)?;
        Ok(next)
    }

    /// Returns the response to a request of a holder that has this version.
    pub(super) fn respond(self, known: Option<Version>) -> Option<Message> {
        let copies = self.table();
        let (owner, Update { from, to, .. }) = copies.updates_for(&View(self), &request(known)).pop()?;
        Some(Message { from, to, provenance: copies.provenance(NOW, owner) })
    }

    /// Returns the offer that this holder sends in a round.
    pub(super) fn offer(self) -> Option<Offer> {
        let copies = self.table();
        copies.offer(NOW, *copies.departed().first()?)
    }

    pub(super) fn compare(self, offer: Option<Offer>) -> Reaction {
        let mut copies = self.table();
        let comparison = copies.compare(&View(self), offer.as_slice());
        Reaction {
            fetches: !comparison.wanted.is_empty(),
            offer: comparison.ahead.first().and_then(|&owner| copies.offer(NOW, owner)),
            restart: comparison.restarts.first().map(|restart| restart.start),
        }
    }

    /// Returns whether a review now leads to a request to the owner.
    pub(super) fn asks_owner(self) -> bool {
        let mut copies = self.table();
        !copies.review(&View(self)).unconfirmed.is_empty() || copies.is_behind(&View(self), id("owner"))
    }

    fn check(self, event: Event, next: Self) -> Result<(), String> {
        let (before, after) = (self.copy, next.copy);
        let is_known = before.state != State::Absent;
        let is_same_run = is_known && before.version.run == after.version.run;
        if is_known && after.state == State::Absent {
            return Err("rule 1: the version is forgotten".into());
        }
        if is_same_run && after.version.number < before.version.number {
            match event {
                Event::Response(current, _) if current == after.version => {}
                _ => return Err("rule 1: the copy gets older".into()),
            }
        }
        match self.owner {
            Owner::Live(Record { announced: Some(announced), .. }) => {
                let is_current = |holder: Self| holder.readable().map(|it| it.run) == Some(announced.run);
                // A copy that is still departed has not been reviewed since its owner returned.
                let is_evicted = event == Event::Crowd && self.departure().is_some();
                if is_current(self) && !is_current(next) && !is_evicted {
                    return Err("rule 2: the values of the announced run are lost".into());
                }
                if next.readable().is_some() && next.readable() != self.readable() && !is_current(next) {
                    return Err("rule 2: a run is accepted that is not announced".into());
                }
            }
            Owner::Live(_) | Owner::Local(_) => {}
            Owner::Departed(_) | Owner::Unknown => self.check_departed(event, next)?,
        }
        Ok(())
    }

    fn check_departed(self, event: Event, next: Self) -> Result<(), String> {
        let (before, after) = (self.copy, next.copy);
        // Runs are numbered in their order here, which the code cannot know.
        if before.epoch.is_some() && after.version.run < before.version.run {
            return Err("rule 3: an earlier run replaces a later one".into());
        }
        if before.version.run == after.version.run {
            if matches!(before.state, State::Ended(_)) && after.has_values() {
                return Err("rule 4: values return that have ended".into());
            }
            if self.departure().is_some()
                && (next.departure().is_none() || next.departure() > self.departure())
            {
                return Err("rule 4: the departure moves forward".into());
            }
        }
        let age = after.provenance(NOW).age;
        match event {
            Event::Update(message) if next.readable() != self.readable() && age < message.provenance.age => {
                Err("rule 4: a new copy starts the time again".into())
            }
            Event::Review if after.has_values() && self.keep.is_some() && age >= self.keep => {
                Err("rule 4: values outlast their time".into())
            }
            Event::Review if after.has_values() && self.is_banned => Err("values outlast a ban".into()),
            // The owner may have raised its epoch without a restart, and its register may be late.
            Event::Restart(start)
                if after != before && self.owner.record().is_some_and(|it| it.epoch >= start.epoch) =>
            {
                Err("rule 3: a report cuts short the wait for a register".into())
            }
            Event::Prune if after.has_values() => Err("values outlast a prune".into()),
            _ => Ok(()),
        }
    }

    /// Lets the neighbour write values that fit only alone, and remove them again.
    fn crowd(self, copies: &mut Copies) -> Result<(), String> {
        let mut write = |number, len: Option<usize>| {
            let value = len.map(|len| Bytes::from(alloc::vec![0; len]));
            let changes = alloc::vec![Change { number, key: "".into(), value, expires: None }];
            let update = Update { from: 0, to: Version { run: 1, number }, changes };
            let provenance = Provenance::default();
            let part = Part { owner: id("neighbour"), name: None, provenance, update, is_last: true };
            apply(copies, &View(self), Received::update(part))
        };
        let is_applied = write(1, Some(TOTAL_BYTES - 64)) == Applied::Yes;
        write(2, None);
        let is_live = matches!(self.copy.state, State::Live(_)) && self.copy.has_values();
        match (is_live, is_applied) {
            (false, false) => Err("rule 5: a live owner is refused for a departed one".into()),
            (true, true) => Err("rule 5: two live owners exceed the limit".into()),
            (false, true) if copies.get(id("owner")).is_some() => Err("rule 5: no room is made".into()),
            (false, true) | (true, false) => Ok(()),
        }
    }

    /// Returns the state after a tick. Ages stop at the largest one that makes a difference.
    fn older(mut self) -> Self {
        let age_max = self.keep.unwrap_or_default();
        let ago = |age: Duration| Instant::ZERO + (NOW.since(Instant::ZERO) - age);
        let earlier = |departure: Departure| Departure::before(NOW, age_max.min(departure.age(NOW) + TICK));
        let older = |values| match values {
            Values::Contradicted { announced, .. } => Values::Contradicted { since: ago(TICK), announced },
            Values::Trusted | Values::Dropped => values,
        };
        self.copy.state = match self.copy.state {
            State::Absent => State::Absent,
            State::Live(values) => State::Live(older(values)),
            State::Departed(departure, values) => State::Departed(earlier(departure), older(values)),
            State::Superseded(departure, start) => State::Superseded(earlier(departure), start),
            State::Ended(departure) => State::Ended(earlier(departure)),
        };
        if let Owner::Departed(record) = &mut self.owner {
            record.since = ago(age_max.min(NOW.since(record.since) + TICK));
        }
        self
    }

    fn table(self) -> Copies {
        let config =
            StoreConfig::new().max_total_bytes(TOTAL_BYTES).keep_departed(self.keep.unwrap_or(Duration::MAX));
        let mut copies = Copies::new(config, name("holder"), Replica::new(1));
        if self.copy.state != State::Absent {
            let mut replica = replica(self.copy.version);
            if !self.copy.has_values() {
                replica.clear();
            }
            copies.bytes = replica.bytes();
            copies.entries.insert(id("owner"), Entry { copy: self.copy, replica, ..Entry::default() });
        }
        copies
    }
}

impl Membership for View {
    fn now(&self) -> Instant {
        NOW
    }

    fn owner(&self, owner: MemberId) -> Owner {
        let other =
            Record { epoch: RunEpoch::new(1), since: NOW, announced: Some(Version { run: 1, number: 2 }) };
        match owner {
            _ if owner == id("holder") => Owner::Local(other),
            _ if owner == id("neighbour") => Owner::Live(other),
            _ => self.0.owner,
        }
    }

    fn name(&self, _: MemberId) -> Option<&Name> {
        None
    }

    fn is_banned(&self, owner: MemberId) -> bool {
        self.0.is_banned && owner == id("owner")
    }

    fn tombstone(&self) -> Duration {
        Duration::from_secs(86_400)
    }
}

fn name(name: &str) -> Name {
    Name::new(name).expect("a name")
}

pub(super) fn id(member: &str) -> MemberId {
    name(member).id()
}

/// Returns the owner's values at a version. Each change adds a key, so that a missing change shows.
fn replica(version: Version) -> Replica {
    let change = |number: u64| Change {
        number,
        key: format!("{number}").into(),
        value: Some(Bytes::from(version.run.to_be_bytes().to_vec())),
        expires: None,
    };
    let mut replica = Replica::new(version.run);
    for number in 1..=version.number {
        let to = Version { number, ..version };
        replica.apply(Update { from: number - 1, to, changes: alloc::vec![change(number)] });
    }
    replica
}

fn values(replica: &Replica) -> Vec<Bytes> {
    replica.prefix("").map(|(_, value)| value.clone()).collect()
}

fn part(Message { from, to, provenance }: Message) -> Part {
    let update = replica(to).update_since(Some(Version { number: from, ..to }));
    Part { owner: id("owner"), name: None, provenance, update, is_last: true }
}

fn request(known: Option<Version>) -> Request {
    Request { known: alloc::vec![(*id("owner").as_bytes(), known)], wants_others: false }
}

fn apply(copies: &mut Copies, view: &View, received: Received) -> Applied {
    let Received::Update(part, input) = received else { panic!("not an update") };
    copies.apply(view, part, input)
}
