//! Checks that a driver keeps the contract of [`Machine`].
//!
//! A wrong input shows at once. An omission shows only with time, and a starved process can delay any call for any time. So
//! a duty counts as forgotten only if the loop has *never* done it, and only the *loop's time* counts: the gaps between its
//! turns, each up to [`STEP_MAX`].

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use core::mem;
use core::net::IpAddr;
use core::ops::{Deref, DerefMut};
use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;

use crate::{
    Addr, Ban, BanOutcome, ConfigError, Instant, Machine, Membership, Metrics, Node, RegisterError, SeedList,
    SetRegisters, StreamId, StreamInput, Transmit,
};

/// Loop's time after which a duty counts as forgotten. It is shorter than the timeout of a call, so that a test fails with
/// the cause and not with its effect.
const PATIENCE: Duration = Duration::from_secs(3);
const STEP_MAX: Duration = Duration::from_millis(250);
/// Delay from which a deadline counts as missed. A loop with a fixed tick of 20 Hz stays below it.
const LATE: Duration = Duration::from_millis(100);
/// Step back of the time that is always accepted, as between the clocks of two processors.
const BACK_MAX: Duration = Duration::from_secs(1);
/// Number of turns that a clock may stay further behind. A single old time may have been read before a pause.
const TURNS_BEHIND_MAX: u32 = 3;
/// Number of bytes that a new stream accepts even if its peer does not read. Any later write may rightly wait for ever.
const SEND_BUFFER_MIN: usize = 4_096;
/// Length of the longest UDP payload, which is that of IPv6.
const UDP_PAYLOAD_MAX: usize = 65_527;
/// Number of ended streams whose late inputs are still told from those of unknown ones.
const ENDED_MAX: usize = 16_384;

/// A machine that checks its driver, for tests and debug builds. It passes all calls on, and dereferences to the machine
/// for commands.
///
/// ```
/// # use swim_core::{Checked, Instant, Machine, Node};
/// # fn example(node: Node, now: Instant) {
/// let mut node = Checked::new(node);
/// node.handle_timeout(now);
/// node.leave(now);
/// # }
/// ```
///
/// The loop must pass all inputs and poll all output through the wrapper, from the start. So the functions that do that
/// take `&mut Checked<Node>` or `&mut impl Machine`, and not `&mut Node`.
///
/// # Panics
///
/// An input panics with the broken rule and its cure:
///
/// * at once for a stream's input that is out of order, such as data without `Accepted`, a second `Finished`, or a reused id;
/// * at once for a datagram that is longer than UDP allows, as a whole buffer of 64 KiB is;
/// * after 3 s and at least 12 turns, if the loop has never passed a `Written` that is due, or has never called
///   `handle_timeout`, read the output or read the events;
/// * likewise if it has never asked `poll_timeout`, and has missed each deadline by over 100 ms;
/// * in the fourth turn after its clock has stepped back by over 1 s.
#[derive(Debug)]
pub struct Checked<M> {
    machine: M,
    /// `None` if nothing is checked.
    contract: Option<Contract>,
}

impl<M: Machine> Checked<M> {
    /// Wraps a machine that has no stream yet.
    #[must_use]
    pub fn new(machine: M) -> Self {
        Self::when(true, machine)
    }

    /// Checks only if `is_enabled`, such as `cfg!(debug_assertions)`, so that a loop has the same type in each build.
    #[must_use]
    pub fn when(is_enabled: bool, machine: M) -> Self {
        Self { machine, contract: is_enabled.then(Contract::default) }
    }

    /// Returns the machine.
    #[must_use]
    pub fn into_inner(self) -> M {
        self.machine
    }

    /// Precedes each input. Returns `None` if nothing is checked, as after the end of the machine.
    #[track_caller]
    fn advance(&mut self, now: Instant) -> Option<&mut Contract> {
        let contract = self.contract.as_mut()?;
        enforce_timing(contract.advance(now, self.machine.poll_timeout()?, self.machine.notice_polls()));
        Some(contract)
    }
}

impl<M: Machine> Machine for Checked<M> {
    type Event = M::Event;

    #[track_caller]
    fn handle_datagram(&mut self, now: Instant, from: &Addr, datagram: &mut [u8]) {
        // A Unix socket can deliver more, so there a peer could cause this.
        if self.advance(now).is_some() && from.as_ip().is_some() && datagram.len() > UDP_PAYLOAD_MAX {
            enforce_timing(Err(
                "this is longer than any datagram; pass only the received part of the buffer",
            ));
        }
        self.machine.handle_datagram(now, from, datagram);
    }

    #[track_caller]
    fn handle_stream(&mut self, now: Instant, stream: StreamId, input: StreamInput<'_>) {
        if let Some(contract) = self.advance(now) {
            enforce(stream, contract.on_input(stream, &input));
        }
        self.machine.handle_stream(now, stream, input);
    }

    #[track_caller]
    fn handle_refusal(&mut self, now: Instant, stream: StreamId) {
        if let Some(contract) = self.advance(now) {
            enforce(stream, contract.on_refusal(stream));
        }
        self.machine.handle_refusal(now, stream);
    }

    #[track_caller]
    fn handle_timeout(&mut self, now: Instant) {
        if let Some(contract) = self.advance(now) {
            enforce_timing(contract.on_timeout(now));
        }
        self.machine.handle_timeout(now);
    }

    fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
        let transmit = self.machine.poll_transmit(buf);
        if let Some(contract) = &mut self.contract {
            contract.on_output(transmit.as_ref(), buf.len());
        }
        transmit
    }

    fn poll_event(&mut self) -> Option<M::Event> {
        // A machine with notices has more than events.
        if let Some(contract) = &mut self.contract
            && self.machine.notice_polls().is_none()
        {
            contract.events = Duty::Done;
        }
        self.machine.poll_event()
    }

    fn poll_ready(&mut self) -> Option<u64> {
        // A driver of tasks takes an event only if a task waits for one.
        if let Some(contract) = &mut self.contract {
            contract.events = Duty::Done;
        }
        self.machine.poll_ready()
    }

    fn notice_polls(&self) -> Option<u64> {
        self.machine.notice_polls()
    }

    fn datagram_limit(&self) -> u16 {
        self.machine.datagram_limit()
    }

    fn advertised_ip(&self) -> Option<IpAddr> {
        self.machine.advertised_ip()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        if let Some(contract) = &self.contract {
            contract.has_asked_deadline.store(true, Ordering::Relaxed);
        }
        self.machine.poll_timeout()
    }
}

impl<M: Membership> Membership for Checked<M> {
    fn node(&self) -> &Node {
        self.machine.node()
    }

    fn join(&mut self, now: Instant, seeds: &[Addr]) {
        self.machine.join(now, seeds);
    }

    fn leave(&mut self, now: Instant) {
        self.machine.leave(now);
    }

    fn leave_within(&mut self, now: Instant, time: Duration) {
        self.machine.leave_within(now, time);
    }

    fn describe_seeds(&mut self, now: Instant, seeds: SeedList) {
        self.machine.describe_seeds(now, seeds);
    }

    fn is_delivering(&self) -> bool {
        self.machine.is_delivering()
    }

    fn leave_warning(&self) -> Option<String> {
        self.machine.leave_warning()
    }

    fn ban(&mut self, now: Instant, ban: &Ban) -> BanOutcome {
        self.machine.ban(now, ban)
    }

    fn advertise(&mut self, now: Instant, addr: &Addr) -> Result<(), ConfigError> {
        self.machine.advertise(now, addr)
    }

    fn add_metrics(&self, metrics: &mut Metrics) {
        self.machine.add_metrics(metrics);
    }
}

impl<M: SetRegisters> SetRegisters for Checked<M> {
    fn set(&mut self, now: Instant, key: &str, value: &[u8]) -> Result<(), RegisterError> {
        self.machine.set(now, key, value)
    }

    fn remove(&mut self, now: Instant, key: &str) -> Result<(), RegisterError> {
        self.machine.remove(now, key)
    }

    fn set_state(&mut self, now: Instant, channel: &str, value: &[u8]) -> Result<(), RegisterError> {
        self.machine.set_state(now, channel, value)
    }

    fn remove_state(&mut self, now: Instant, channel: &str) -> Result<(), RegisterError> {
        self.machine.remove_state(now, channel)
    }
}

impl<M> Deref for Checked<M> {
    type Target = M;

    fn deref(&self) -> &M {
        &self.machine
    }
}

impl<M> DerefMut for Checked<M> {
    fn deref_mut(&mut self) -> &mut M {
        &mut self.machine
    }
}

#[track_caller]
fn enforce_timing(verdict: Result<(), &str>) {
    if let Err(breach) = verdict {
        panic!("the event loop breaks its contract: {breach}");
    }
}

#[track_caller]
fn enforce(stream: StreamId, verdict: Result<(), &str>) {
    if let Err(breach) = verdict {
        panic!("the event loop breaks its contract on the stream {stream:?}: {breach}");
    }
}

/// The calls so far, as far as the rules depend on them. An error is the broken rule with its cure.
#[derive(Debug, Default)]
struct Contract {
    /// Time of the latest input.
    now: Option<Instant>,
    streams: BTreeMap<StreamId, Stream>,
    /// Ended streams that are still in `streams`, the oldest first.
    ended: VecDeque<StreamId>,
    /// Streams with a pending write that cannot block.
    prompt_writes: BTreeSet<StreamId>,
    /// Set if the loop has handled deadlines or read all output since the time has advanced.
    has_turned: bool,
    /// Atomic, because `poll_timeout` takes `&self`, and a `Cell` is not `Sync`.
    has_asked_deadline: AtomicBool,
    /// Time of the last `handle_timeout`.
    last_timeout: Instant,
    turns_behind: u32,
    timeout: Duty,
    transmit: Duty,
    events: Duty,
    written: Duty,
    punctuality: Duty,
}

#[derive(Clone, Copy, Debug)]
enum Duty {
    /// With the loop's time for which it has been due.
    NeverDone(Duration),
    Done,
}

impl Default for Duty {
    fn default() -> Self {
        Self::NeverDone(Duration::ZERO)
    }
}

impl Duty {
    /// Adds time in which it was due. Returns whether it counts as forgotten.
    fn expires_after(&mut self, step: Duration) -> bool {
        let Self::NeverDone(due) = self else { return false };
        *due += step;
        *due > PATIENCE
    }
}

#[derive(Clone, Copy, Debug)]
enum Stream {
    Connecting,
    Open(Directions),
    /// It has failed or was aborted. Operations that were under way may still complete.
    Broken,
}

#[derive(Clone, Copy, Debug, Default)]
struct Directions {
    bytes_sent: usize,
    is_writing: bool,
    has_finished: bool,
    has_peer_finished: bool,
}

impl Contract {
    fn advance(
        &mut self,
        now: Instant,
        deadline: Instant,
        notice_polls: Option<u64>,
    ) -> Result<(), &'static str> {
        let before = *self.now.get_or_insert(now);
        if now <= before {
            return Ok(());
        }
        self.now = Some(now);
        self.turns_behind = 0;
        let is_late = now.since(deadline) > LATE;
        if *self.has_asked_deadline.get_mut() || (deadline <= now && !is_late) {
            self.punctuality = Duty::Done;
        }
        if notice_polls.is_some_and(|polls| polls > 0) {
            self.events = Duty::Done;
        }
        if !mem::take(&mut self.has_turned) {
            return Ok(());
        }

        let step = now.since(before).min(STEP_MAX);
        // Over all streams, because the machine may give each one up before the patience ends.
        let is_writing = !self.prompt_writes.is_empty();
        if self.transmit.expires_after(step) {
            Err("the output is never read; call `poll_transmit` in each turn until it returns `None`")
        } else if deadline <= now && self.timeout.expires_after(step) {
            Err("a deadline is never handled; call `handle_timeout` in each turn, also if input has arrived")
        } else if self.events.expires_after(step) {
            Err(match notice_polls {
                Some(_) => {
                    "the notices are never read; call `poll_notice` in each turn until it returns `None`"
                }
                None => "the events are never read; call `poll_event` in each turn until it returns `None`",
            })
        } else if is_writing && self.written.expires_after(step) {
            Err(
                "a `Write` got no `Written`; pass it once the socket has accepted all bytes, or pass `Failed`",
            )
        } else if is_late && self.punctuality.expires_after(step) {
            Err(
                "each deadline is missed by over 100 ms; ask `poll_timeout` before each wait, and wait no longer",
            )
        } else {
            Ok(())
        }
    }

    /// Only this input must have the current time. The others may have that of their arrival.
    fn on_timeout(&mut self, now: Instant) -> Result<(), &'static str> {
        self.timeout = Duty::Done;
        self.has_turned = true;
        let is_new_reading = mem::replace(&mut self.last_timeout, now) != now;
        if self.now.is_none_or(|latest| latest.since(now) <= BACK_MAX) {
            self.turns_behind = 0;
        } else if is_new_reading {
            self.turns_behind += 1;
        }
        if self.turns_behind > TURNS_BEHIND_MAX {
            return Err(
                "the clock has stepped back, so no deadline or lease ends; use one monotonic clock, and not the date",
            );
        }
        Ok(())
    }

    fn on_input(&mut self, id: StreamId, input: &StreamInput<'_>) -> Result<(), &'static str> {
        use StreamInput::{Accepted, Connected, Data, Failed, Finished, Written};

        let is_dialed = matches!(id, StreamId::Dialed(_));
        let next = match (self.streams.get(&id).copied(), input) {
            (_, Accepted { .. }) if is_dialed => {
                return Err(
                    "`Accepted` with an id of the machine; number accepted streams with `StreamId::Accepted`",
                );
            }
            (None, Accepted { .. }) | (Some(Stream::Connecting), Connected) => {
                Stream::Open(Directions::default())
            }
            (Some(_), Accepted { .. }) => {
                return Err("its id is reused; take ids from a counter, and not from descriptors or slots");
            }
            (Some(Stream::Broken), _) => return Ok(()),
            (Some(_), Failed) => Stream::Broken,
            (None, _) if is_dialed => {
                return Err(
                    "input without a `Connect`; use the id that `poll_transmit` of this wrapper has returned",
                );
            }
            // Also `Failed`: the acceptor writes first, so the peer may give up without any data.
            (None, _) => {
                return Err("input without `Accepted`; pass that first for each incoming connection");
            }
            (Some(Stream::Connecting), _) => {
                return Err("input without `Connected`; pass that first, once the connection is established");
            }
            (Some(Stream::Open(_)), Connected) => {
                return Err("`Connected` for an open stream; pass it once, and only after a `Connect`");
            }
            (Some(Stream::Open(open)), Finished) if open.has_peer_finished => {
                return Err("a second `Finished`; stop reading a socket once it has returned 0 bytes");
            }
            (Some(Stream::Open(open)), Finished) => {
                Stream::Open(Directions { has_peer_finished: true, ..open })
            }
            (Some(Stream::Open(open)), Data(_)) if open.has_peer_finished => {
                return Err(
                    "`Data` after `Finished`; read all bytes first, also if the socket reports a hang-up",
                );
            }
            (Some(Stream::Open(_)), Data([])) => {
                return Err("`Data` without bytes; pass `Finished` if a read returns 0 bytes");
            }
            (Some(Stream::Open(_)), Data(_)) => return Ok(()),
            (Some(Stream::Open(open)), Written) if open.is_writing => {
                self.prompt_writes.remove(&id);
                self.written = Duty::Done;
                Stream::Open(Directions { is_writing: false, ..open })
            }
            (Some(Stream::Open(_)), Written) => {
                return Err("`Written` without a `Write`; pass it once for each, after the last byte");
            }
        };
        self.set(id, next);
        Ok(())
    }

    fn on_refusal(&mut self, id: StreamId) -> Result<(), &'static str> {
        if let Some(Stream::Open(_)) = self.streams.get(&id) {
            return Err(
                "`handle_refusal` for an open stream; pass `Failed`, unless a `Connect` gets ECONNREFUSED",
            );
        }
        self.on_input(id, &StreamInput::Failed)
    }

    fn on_output(&mut self, transmit: Option<&Transmit>, len: usize) {
        self.transmit = Duty::Done;
        self.has_turned |= transmit.is_none();
        match transmit {
            None | Some(Transmit::Datagram { .. }) => {}
            Some(&Transmit::Connect { stream, .. }) => self.set(stream, Stream::Connecting),
            Some(&Transmit::Abort { stream }) => self.set(stream, Stream::Broken),
            Some(&Transmit::Write { stream }) => {
                if let Some(Stream::Open(open)) = self.streams.get_mut(&stream) {
                    open.is_writing = true;
                    open.bytes_sent = open.bytes_sent.saturating_add(len);
                    if open.bytes_sent <= SEND_BUFFER_MIN {
                        self.prompt_writes.insert(stream);
                    }
                }
            }
            Some(&Transmit::Finish { stream }) => {
                if let Some(&Stream::Open(open)) = self.streams.get(&stream) {
                    self.set(stream, Stream::Open(Directions { has_finished: true, ..open }));
                }
            }
        }
    }

    fn set(&mut self, id: StreamId, stream: Stream) {
        let has_ended = |stream| match stream {
            Stream::Connecting => false,
            Stream::Open(open) => open.has_finished && open.has_peer_finished,
            Stream::Broken => true,
        };
        let had_ended = self.streams.insert(id, stream).is_some_and(has_ended);
        if has_ended(stream) && !had_ended {
            self.prompt_writes.remove(&id);
            self.ended.push_back(id);
            if self.ended.len() > ENDED_MAX
                && let Some(oldest) = self.ended.pop_front()
            {
                self.streams.remove(&oldest);
            }
        }
    }
}
