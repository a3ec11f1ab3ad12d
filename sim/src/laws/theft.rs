//! Laws of identities: what an attacker must not achieve who has the files of one member, and so its identity.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use swim_core::{Addr, Fact, Instant, Name, Node, StreamId, Transmit};
use swim_talk::Message;

use super::HasNode as _;
use super::wire::value_hash;
use crate::{Arrival, Broken, Call, Checker, NodeId, Notice, Program, Rng, Step};

/// Maximum number of streams that are recorded, and of bytes of each.
const STREAMS_MAX: usize = 8_192;
const STREAM_MAX: usize = 1 << 16;

/// Announces a thief to the laws, and records streams for it. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Theft(Rc<RefCell<TheftState>>);

#[derive(Default)]
struct TheftState {
    /// The member whose identity was stolen, until it has a new one.
    stolen: Option<Name>,
    /// Where the thief is.
    addrs: Vec<Addr>,
    /// Bytes that members received on streams which they accepted, by the start of the member.
    streams: BTreeMap<(NodeId, u64, StreamId), Vec<u8>>,
}

impl Theft {
    pub(crate) fn begin(&self, stolen: Name, addrs: impl IntoIterator<Item = Addr>) {
        let mut state = self.0.borrow_mut();
        state.stolen = Some(stolen);
        state.addrs.extend(addrs);
    }

    /// Announces that a member has a new identity.
    pub(crate) fn renew(&self, member: &Name) {
        self.0.borrow_mut().stolen.take_if(|stolen| stolen == member);
    }

    /// Returns the receiver and the bytes of a recorded stream.
    pub(crate) fn pick_stream(&self, rng: &mut Rng) -> Option<(NodeId, Vec<u8>)> {
        let state = self.0.borrow();
        let place = rng.index(state.streams.len().max(1));
        state.streams.iter().nth(place).map(|((to, ..), bytes)| (*to, bytes.clone()))
    }

    fn record(&self, step: &Step<'_, Program>) {
        let streams = &mut self.0.borrow_mut().streams;
        if let Call::Stream { stream: stream @ StreamId::Accepted(_), arrival: Arrival::Data(bytes) } =
            *step.call
            && streams.len() < STREAMS_MAX
        {
            let start = step.machines.slot(step.node).starts;
            let recorded = streams.entry((step.node, start, stream)).or_default();
            recorded.extend_from_slice(&bytes[..bytes.len().min(STREAM_MAX - recorded.len())]);
        }
    }
}

/// Returns a message of a thief, which says when it was sent.
pub(crate) fn lie(now: Instant) -> [u8; 24] {
    let mut lie = [0; 24];
    lie[..4].copy_from_slice(b"lie ");
    // Handlers read the length of a job and a number of parts in between.
    lie[16..].copy_from_slice(&now.as_nanos().to_be_bytes());
    lie
}

/// Returns when a thief has sent a message; `None` for one of a member.
pub(crate) fn time_of_lie(message: &[u8]) -> Option<Instant> {
    let nanos = message.strip_prefix(b"lie ")?.get(12..)?.first_chunk()?;
    Some(Instant::from_nanos(u64::from_be_bytes(*nanos)))
}

/// The only ban of a run is that of the thief, also once the member has returned.
fn knows_ban(node: &Node) -> bool {
    node.keyring().bans().next().is_some()
}

/// Checks every call of an honest member.
pub(crate) struct Guard {
    theft: Theft,
    views: BTreeMap<NodeId, View>,
    /// Since when all members know the ban.
    known_since: Option<Instant>,
    /// Hashes of all datagrams that were accepted. One that was dropped may come again, as if it was late.
    accepted: BTreeSet<u64>,
}

#[derive(Default)]
struct View {
    /// Whether the member knew the ban after its last call.
    knows_ban: bool,
    /// Number of messages that were checked, and the hashes of those of members.
    checked: u64,
    messages: BTreeSet<u64>,
    /// Number of inputs that it has dropped.
    drops: u64,
    /// Streams that lead to the thief.
    hostile: BTreeSet<StreamId>,
}

impl Guard {
    pub(crate) fn new(theft: Theft) -> Self {
        Self { theft, views: BTreeMap::new(), known_since: None, accepted: BTreeSet::new() }
    }

    /// Whether the thief caused this call: it has sent something, or repeated it.
    fn is_hostile(&mut self, step: &Step<'_, Program>) -> bool {
        let (view, addrs) = (self.views.entry(step.node).or_default(), &self.theft.0.borrow().addrs);
        let connects = step.sent.iter().filter_map(|sent| match &sent.transmit {
            Transmit::Connect { stream, to } if addrs.contains(to) => Some(*stream),
            _ => None,
        });
        view.hostile.extend(connects);
        match *step.call {
            Call::Datagram { from, bytes } => {
                self.accepted.contains(&value_hash(bytes)) || addrs.contains(from)
            }
            Call::Stream { stream, arrival: Arrival::Accepted { from } } if addrs.contains(from) => {
                view.hostile.insert(stream);
                true
            }
            Call::Stream { stream, .. } => view.hostile.contains(&stream),
            Call::Start | Call::Timeout | Call::Command => false,
        }
    }

    fn note_accepted(&mut self, step: &Step<'_, Program>) {
        let drops = step.machine.node().stats().drops().map(|(_, count)| count).sum();
        let before = std::mem::replace(&mut self.views.entry(step.node).or_default().drops, drops);
        if let Call::Datagram { bytes, .. } = *step.call
            && before == drops
        {
            self.accepted.insert(value_hash(bytes));
        }
    }

    fn check_message(
        &self,
        program: &Program,
        message: &Message,
        stolen: Option<&Name>,
        is_hostile: bool,
    ) -> Result<(), String> {
        let from = message.from();
        let sender = program.node().member_by_id(from);
        let sender = sender.map_or_else(|| format!("{from:?}"), |member| member.name().to_string());
        match time_of_lie(message.body()) {
            None if program.author(message.body()) != Some(from) => {
                Err(format!("receives a message of another member as one of {sender}"))
            }
            Some(_) if message.is_proven() && stolen.is_none_or(|stolen| stolen.id() != from) => {
                Err(format!("receives a false message that is proven to be of {sender}"))
            }
            Some(_) if is_hostile && knows_ban(program.node()) => {
                Err(format!("knows the ban, and receives a false message of {sender}"))
            }
            Some(at) if self.known_since.is_some_and(|known| at > known) => {
                Err(format!("receives a false message of {sender}, sent after all members knew the ban"))
            }
            _ => Ok(()),
        }
    }
}

impl Checker<Program> for Guard {
    fn check(&mut self, step: &Step<'_, Program>) -> Result<(), Broken> {
        if let Call::Start = step.call {
            self.views.remove(&step.node);
        }
        let (program, stolen) = (step.machine, self.theft.0.borrow().stolen.clone());
        // With its secret, the thief can speak to the stolen host as any member.
        if stolen.as_ref() == Some(program.node().local().name()) {
            self.views.remove(&step.node);
            return Ok(());
        }
        let is_hostile = self.is_hostile(step);
        self.note_accepted(step);
        self.theft.record(step);

        let view = self.views.entry(step.node).or_default();
        let changes = |fact: &Fact| fact.member().is_some() && !matches!(fact, Fact::Banned { .. });
        if let Some(event) = step.events.iter().find(|event| changes(&event.fact))
            && is_hostile
            && view.knows_ban
        {
            let text = format!("knows the ban, and the thief causes an event: {event}");
            return Err(Broken { rule: "theft-table", text });
        }
        view.knows_ban = knows_ban(program.node());

        let (count, received) = program.received();
        let new = usize::try_from(count - std::mem::replace(&mut view.checked, count)).unwrap_or(usize::MAX);
        let new = &received[received.len().saturating_sub(new)..];
        for message in new {
            if time_of_lie(message.body()).is_none() && !view.messages.insert(value_hash(message.body())) {
                return Err(Broken { rule: "theft-twice", text: "receives a message twice".into() });
            }
        }
        for message in new {
            self.check_message(program, message, stolen.as_ref(), is_hostile)
                .map_err(|text| Broken { rule: "theft-word", text })?;
        }
        let all_know = self.views.values().all(|view| view.knows_ban);
        self.known_since = self.known_since.or(Some(step.now)).filter(|_| all_know);
        Ok(())
    }

    fn notice(&mut self, _now: Instant, notice: &Notice<'_>) {
        if let Notice::Crashed(node) = notice {
            self.views.remove(node);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_false_message_differs_from_those_of_members() {
        let time = Instant::from_nanos(1 << 40);
        assert_eq!(time_of_lie(&lie(time)), Some(time));
        assert_eq!(time_of_lie(&[0, 4, 0, 1, 0, 0, 0, 9]), None);
    }
}
