//! Records nodes that exchange messages without a network, and replays them.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use swim_core::{
    Addr, BanOutcome, ClusterId, Config, Epoch, Event, Instant, Key, Keyring, Local, Machine, Name, Node,
    OperatorKey, SeedList, StreamId, StreamInput, Transmit,
};
use swim_trace::{
    Ending, InitialState, RecordError, Recording, ReplayError, Replayed, Seen, Stopped, Trace, TraceError,
    record,
};

const NO_LIMIT: u64 = 1 << 30;

/// A temporary directory for one test, removed on drop.
struct Scratch(PathBuf);

impl Scratch {
    fn new() -> Self {
        static FOLDERS: AtomicUsize = AtomicUsize::new(0);
        let number = FOLDERS.fetch_add(1, Ordering::Relaxed);
        let name = format!("swim-trace-{}-{number}", std::process::id());
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        fs::create_dir_all(&folder).expect("a folder");
        Self(folder)
    }

    fn file(&self) -> PathBuf {
        self.0.join("trace")
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn key() -> Key {
    Key::from_bytes([7; 32])
}

fn addr(port: u16) -> Addr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port)).into()
}

fn initial(name: &str, port: u16) -> InitialState {
    let (cluster, name) = (ClusterId::from_name("traces"), Name::new(name).expect("a name"));
    InitialState {
        config: Config::lan(),
        local: Local { cluster, name, addr: addr(port), epoch: Epoch::new(5).expect("an epoch") },
        keyring: Keyring::sealed(key()),
        seed: [u8::try_from(port).expect("a small port"); 32],
        now: Instant::from_nanos(11),
        snapshot: None,
    }
}

/// Two connected nodes; `node` is recorded.
struct Pair {
    node: Node,
    recording: Recording,
    other: Node,
    now: Instant,
    /// Datagrams that the recorded node received.
    received: Vec<Vec<u8>>,
}

impl Pair {
    fn start(file: &Path, limit: u64) -> Self {
        let (node, recording) = record(file, limit, &initial("alice", 1)).expect("a node");
        let other = initial("bob", 2).node().expect("a node");
        Self { node, recording, other, now: Instant::from_nanos(11), received: Vec::new() }
    }

    /// Runs both nodes for `rounds` steps of 100 ms on a perfect network.
    fn run(&mut self, rounds: u32) {
        for _ in 0..rounds {
            self.now = self.now + Duration::from_millis(100);
            self.node.handle_timeout(self.now);
            self.other.handle_timeout(self.now);
            for _ in 0..4 {
                deliver(&mut self.node, &mut self.other, &addr(1), self.now);
                self.received.extend(deliver(&mut self.other, &mut self.node, &addr(2), self.now));
            }
            while self.node.poll_event().is_some() {}
        }
    }
}

/// Delivers all output of `from`, whose address is `at`, to another node. Returns the datagrams.
fn deliver(
    from: &mut impl Machine<Event = Event>,
    to: &mut impl Machine,
    at: &Addr,
    now: Instant,
) -> Vec<Vec<u8>> {
    let (mut buf, mut datagrams) = (Vec::new(), Vec::new());
    while let Some(transmit) = from.poll_transmit(&mut buf) {
        match transmit {
            Transmit::Datagram { .. } => {
                datagrams.push(buf.clone());
                to.handle_datagram(now, at, &mut buf);
            }
            Transmit::Connect { stream, .. } => {
                to.handle_stream(now, other_end(stream), StreamInput::Accepted { from: at.clone() });
                from.handle_stream(now, stream, StreamInput::Connected);
            }
            Transmit::Write { stream } => {
                to.handle_stream(now, other_end(stream), StreamInput::Data(&mut buf.clone()));
                from.handle_stream(now, stream, StreamInput::Written);
            }
            Transmit::Finish { stream } => to.handle_stream(now, other_end(stream), StreamInput::Finished),
            Transmit::Abort { stream } => to.handle_stream(now, other_end(stream), StreamInput::Failed),
        }
    }
    datagrams
}

fn other_end(stream: StreamId) -> StreamId {
    match stream {
        StreamId::Dialed(number) => StreamId::Accepted(number),
        StreamId::Accepted(number) => StreamId::Dialed(number),
    }
}

/// Records a node from start to leave, with commands of every type.
fn recorded(file: &Path) {
    let mut pair = Pair::start(file, NO_LIMIT);
    let now = pair.now;
    pair.node.describe_seeds(now, SeedList::Pending);
    pair.node.set_state(now, "mode", b"early").expect("a channel");
    pair.node.join(now, &[addr(2)]);
    pair.other.join(now, &[addr(1)]);
    pair.node.set(now, "role", b"web").expect("a register");
    pair.node.set(now, "", b"refused").expect_err("no key");
    pair.run(100);
    pair.node.remove(pair.now, "role").expect("a register");
    pair.node.reconfigure(pair.now, Config::local()).expect("settings");
    pair.node.set_keyring(Keyring::sealed(key()));
    pair.run(100);
    assert_eq!(names(&pair.node), ["alice", "bob"]);
    pair.node.remove_state(pair.now, "mode").expect("a channel");
    pair.node.leave_within(pair.now, Duration::from_secs(1));
    pair.node.leave(pair.now);
    pair.run(50);
    assert!(pair.node.has_left());
}

fn names(node: &Node) -> Vec<String> {
    node.members().map(|member| member.name().to_string()).collect()
}

fn replay(bytes: &[u8]) -> Replayed {
    Trace::parse(bytes).expect("a trace").replay(&[key()], |_, _| {}).expect("all keys are there")
}

#[test]
fn a_replay_produces_the_same_outputs() {
    let scratch = Scratch::new();
    recorded(&scratch.file());
    let bytes = fs::read(scratch.file()).expect("a trace");
    let trace = Trace::parse(&bytes).expect("a trace");
    assert_eq!((trace.name(), trace.other_version()), ("alice", None));
    let (mut calls, mut events) = (0, 0);
    let replayed = trace.replay(&[Key::from_bytes([1; 32]), key()], |_, seen| match seen {
        Seen::Call(_) => calls += 1,
        Seen::Event(_) => events += 1,
        Seen::Output(_) => {}
    });
    let replayed = replayed.expect("all keys are there");
    assert_eq!(replayed.verdict, Ok(Ending::Whole));
    assert_eq!(replayed.calls, calls);
    assert!(calls > 250 && events > 0, "{calls} calls, {events} events");
    assert!(replayed.node.has_left());
}

#[test]
fn a_trace_does_not_contain_the_key_and_needs_it_for_a_replay() {
    let scratch = Scratch::new();
    recorded(&scratch.file());
    let bytes = fs::read(scratch.file()).expect("a trace");
    assert!(!bytes.windows(16).any(|window| window == [7; 16]), "the trace contains the key");
    let refused = Trace::parse(&bytes).expect("a trace").replay(&[], |_, _| {}).map(drop);
    let fingerprint = key().fingerprint().to_string();
    assert!(matches!(refused, Err(ReplayError::NoKey(named)) if named == fingerprint));
}

#[test]
fn an_identity_is_needed_for_a_replay_and_bans_are_replayed() {
    let scratch = Scratch::new();
    let operator = OperatorKey::new([3; 32], 0);
    let name = |name| Name::new(name).expect("a name");
    let identity = |issued| operator.identity(name("alice"), [9; 32], issued);
    let mut with_identity = initial("alice", 1);
    with_identity.keyring.set_identity(identity(77), true).expect("it has a key");
    let keyring = with_identity.keyring.clone();
    let (mut node, _) = record(&scratch.file(), NO_LIMIT, &with_identity).expect("a node");
    assert_eq!(node.ban(Instant::from_nanos(20), &operator.ban(name("bob"), 99)), BanOutcome::ShutOut);
    node.set_keyring(keyring);
    node.handle_timeout(Instant::from_nanos(20_000_000_000));
    while node.poll_transmit(&mut Vec::new()).is_some() {}
    drop(node);
    let bytes = fs::read(scratch.file()).expect("a trace");
    assert!(!bytes.windows(16).any(|window| window == [9; 16]), "the trace contains the secret");
    let trace = Trace::parse(&bytes).expect("a trace");
    let mut calls = Vec::new();
    let watch = |_: Instant, seen: &Seen<'_>| {
        if let Seen::Call(call) = seen {
            calls.push(call.to_string());
        }
    };
    let replayed = trace.clone().with_identity(identity(77)).replay(&[key()], watch).expect("all is there");
    assert_eq!(replayed.verdict, Ok(Ending::Whole));
    assert!(replayed.node.keyring().is_banned(name("bob").id()));
    assert_eq!(calls[0], "the command to ban bob");
    for other in [trace.clone(), trace.with_identity(identity(78))] {
        let refused = other.replay(&[key()], |_, _| {}).map(drop);
        assert!(matches!(refused, Err(ReplayError::NoIdentity(77))), "{refused:?}");
    }
}

#[test]
fn a_changed_datagram_is_reported_as_the_first_difference() {
    let scratch = Scratch::new();
    let mut pair = Pair::start(&scratch.file(), NO_LIMIT);
    pair.other.join(pair.now, &[addr(1)]);
    pair.run(100);
    let bytes = fs::read(scratch.file()).expect("a trace");
    assert_eq!(replay(&bytes).verdict, Ok(Ending::Whole));
    // The node ignores the changed ping or ack, so its next output differs.
    let datagram = &pair.received[pair.received.len() / 2];
    let at =
        bytes.windows(datagram.len()).position(|window| window == datagram).expect("a recorded datagram");
    let mut changed = bytes.clone();
    changed[at + datagram.len() - 1] ^= 1;
    let difference = replay(&changed).verdict.expect_err("another output");
    assert!(difference.at > at, "{difference}");
    assert!(difference.after.starts_with("a datagram of"), "{difference}");
    assert_ne!(difference.recorded, difference.replayed);
}

#[test]
fn a_comparison_continues_after_a_difference_and_counts_the_others() {
    let scratch = Scratch::new();
    recorded(&scratch.file());
    let mut bytes = fs::read(scratch.file()).expect("a trace");
    let compare = |bytes: &[u8]| {
        let trace = Trace::parse(bytes).expect("a trace");
        trace.compare(&[key()], |_, _| {}).expect("all keys are there")
    };
    let same = compare(&bytes);
    assert_eq!((same.ending, &same.differences), (Ending::Whole, &None));
    // Another name changes every datagram that the node sends.
    let at = bytes.windows(5).position(|window| window == b"alice").expect("the name");
    bytes[at] = b'e';
    let other = compare(&bytes);
    assert_eq!((other.ending, other.calls, other.until), (Ending::Whole, same.calls, same.until));
    let differences = other.differences.expect("other outputs");
    assert_eq!(Err(&differences.first), replay(&bytes).verdict.as_ref());
    assert!(differences.more > 50 && differences.call < same.calls / 2, "{differences:?}");
    assert!(other.node.has_left(), "the inputs after the difference are replayed, too");
}

#[test]
fn the_positional_settings_of_format_1_are_read() {
    let bytes = include_bytes!("format-1.trace");
    assert!(bytes.starts_with(b"swim trace 1\n"));
    let trace = Trace::parse(bytes).expect("a trace");
    assert_eq!((trace.name(), trace.addr(), trace.began()), ("alice", &addr(1), Instant::from_nanos(11)));
    let mut calls = Vec::new();
    let watch = |_: Instant, seen: &Seen<'_>| {
        if let Seen::Call(call) = seen {
            calls.push(call.to_string());
        }
    };
    let replayed = trace.compare(&[key()], watch).expect("all keys are there");
    // Only the inputs are compatible. The outputs may differ.
    assert_eq!(replayed.ending, Ending::Whole);
    let mut config = Config::local();
    config.datagram_limit = 1_400;
    assert_eq!(replayed.node.config(), &config, "as the trace reconfigured it");
    assert_eq!(replayed.node.local().register("zone"), Some(&b"a"[..]));
    assert!(calls.contains(&"the command to use other settings".to_owned()), "{calls:?}");
    assert_eq!(calls.iter().filter(|call| *call == "the command to leave").count(), 1);
}

#[test]
fn a_truncated_trace_is_replayed_up_to_its_end() {
    let scratch = Scratch::new();
    recorded(&scratch.file());
    let bytes = fs::read(scratch.file()).expect("a trace");
    let whole = replay(&bytes);
    let mut calls = Vec::new();
    for len in (bytes.len() - 300..bytes.len()).step_by(depth::pick([37, 1])) {
        let torn = replay(&bytes[..len]);
        match torn.verdict {
            Ok(Ending::Torn { at }) => assert!(at < len),
            verdict => assert_eq!(verdict, Ok(Ending::Whole), "cut between two frames"),
        }
        calls.push(torn.calls);
    }
    assert!(calls.is_sorted() && calls.last() <= Some(&whole.calls));
    assert!(calls.first() < Some(&whole.calls), "some calls were cut off");
}

#[test]
fn a_corrupted_trace_causes_an_error_at_most() {
    let scratch = Scratch::new();
    recorded(&scratch.file());
    let bytes = fs::read(scratch.file()).expect("a trace");
    for at in (0..bytes.len()).step_by(depth::pick([1_997, 97])) {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x55;
        if let Ok(trace) = Trace::parse(&damaged) {
            // The result does not matter, only that the replay ends without a panic.
            let _ = trace.replay(&[key()], |_, _| {});
        }
    }
}

#[test]
fn a_full_trace_ends_with_a_complete_frame_and_the_node_continues() {
    let scratch = Scratch::new();
    let limit = 4_000;
    let mut pair = Pair::start(&scratch.file(), limit);
    pair.node.join(pair.now, &[addr(2)]);
    pair.run(200);
    assert!(matches!(pair.recording.stopped(), Some(Stopped::Full(4_000))));
    assert_eq!(names(&pair.node).len(), 2, "the node continues");
    let bytes = fs::read(scratch.file()).expect("a trace");
    assert!((3_000..=limit).contains(&(bytes.len() as u64)), "{}", bytes.len());
    assert_eq!(replay(&bytes).verdict, Ok(Ending::Full));
}

#[test]
fn a_trace_is_never_longer_than_its_limit() {
    let scratch = Scratch::new();
    let header = {
        drop(Pair::start(&scratch.file(), NO_LIMIT));
        fs::metadata(scratch.file()).expect("a trace").len()
    };
    for limit in 0..header + 64 {
        let file = scratch.file().with_file_name(limit.to_string());
        let (mut node, recording) = record(&file, limit, &initial("alice", 1)).expect("a node");
        node.join(Instant::from_nanos(12), &[addr(2)]);
        let has_stopped = recording.stopped().is_some();
        drop(node);
        match fs::metadata(&file) {
            Ok(trace) => assert!(trace.len() <= limit && limit >= header, "{limit}"),
            Err(_) => assert!(has_stopped && limit < header + 8, "{limit}"),
        }
    }
}

#[test]
fn polling_repeatedly_without_an_event_does_not_grow_the_trace() {
    let scratch = Scratch::new();
    let mut pair = Pair::start(&scratch.file(), NO_LIMIT);
    pair.run(1);
    (0..1_000).for_each(|_| assert_eq!(pair.node.poll_event(), None));
    drop(pair);
    let long = fs::metadata(scratch.file()).expect("a file").len();
    let mut pair = Pair::start(&scratch.file(), NO_LIMIT);
    pair.run(1);
    drop(pair);
    assert_eq!(fs::metadata(scratch.file()).expect("a file").len(), long);
}

#[test]
fn a_limit_below_the_length_of_the_initial_state_leaves_older_traces_unchanged() {
    let scratch = Scratch::new();
    drop(Pair::start(&scratch.file(), NO_LIMIT));
    let before = fs::read(scratch.file()).expect("a trace");
    let (node, recording) = record(&scratch.file(), 64, &initial("alice", 1)).expect("a node");
    assert!(matches!(recording.stopped(), Some(Stopped::Full(64))));
    drop(node);
    assert_eq!(fs::read(scratch.file()).expect("a trace"), before);
    assert!(!scratch.file().with_extension("last").exists());
}

#[test]
fn a_recording_stops_when_its_file_is_truncated_and_the_next_one_can_replace_it() {
    let scratch = Scratch::new();
    let (mut node, recording) = record(&scratch.file(), NO_LIMIT, &initial("alice", 1)).expect("a node");
    fs::write(scratch.file(), "").expect("the file is writable");
    node.handle_timeout(Instant::ZERO);
    assert!(matches!(recording.stopped(), Some(Stopped::Failed(_))));
    drop(node);
    assert_eq!(fs::read(scratch.file()).expect("it is there"), b"");
    record(&scratch.file(), NO_LIMIT, &initial("alice", 1)).expect("the next");
}

#[test]
fn the_previous_trace_is_kept_and_only_the_owner_can_read_a_trace() {
    let scratch = Scratch::new();
    recorded(&scratch.file());
    let first = fs::read(scratch.file()).expect("a trace");
    let _second = Pair::start(&scratch.file(), NO_LIMIT);
    assert_eq!(fs::read(scratch.file().with_file_name("trace.last")).expect("the first"), first);
    let mode = fs::metadata(scratch.file()).expect("the second").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let folder = record(&scratch.0, NO_LIMIT, &initial("alice", 1));
    assert!(
        matches!(folder, Err(RecordError::File(error)) if error.kind() == std::io::ErrorKind::IsADirectory)
    );
}

#[test]
fn a_file_that_is_not_a_trace_is_not_overwritten() {
    let scratch = Scratch::new();
    let last = scratch.file().with_file_name("trace.last");
    for foreign in [scratch.file(), last] {
        fs::write(&foreign, "precious").expect("a file");
        let refused = record(&scratch.file(), NO_LIMIT, &initial("alice", 1));
        assert!(matches!(refused, Err(RecordError::Foreign(path)) if path == foreign));
        assert_eq!(fs::read(&foreign).expect("it is there"), b"precious");
        fs::remove_file(&foreign).expect("it is there");
    }
    // A crash during the first write leaves such a file.
    for torn in ["", "swim tr"] {
        fs::write(scratch.file(), torn).expect("a file");
        record(&scratch.file(), NO_LIMIT, &initial("alice", 1)).expect("a node");
    }
}

#[test]
fn a_node_restored_from_a_snapshot_can_be_replayed() {
    let scratch = Scratch::new();
    let mut before = initial("alice", 1).node().expect("a node");
    before.set(Instant::ZERO, "role", b"web").expect("a register");
    let again = InitialState { snapshot: Some(before.snapshot()), ..initial("alice", 1) };
    let (mut node, _) = record(&scratch.file(), NO_LIMIT, &again).expect("a node");
    let mut buf = Vec::new();
    node.handle_timeout(Instant::from_nanos(20_000_000_000));
    while node.poll_transmit(&mut buf).is_some() {}
    let replayed = replay(&fs::read(scratch.file()).expect("a trace"));
    assert_eq!(replayed.verdict, Ok(Ending::Whole));
    assert_eq!(replayed.node.local().register("role"), Some(&b"web"[..]));
}

#[test]
fn traces_are_distinguished_from_other_files() {
    assert_eq!(Trace::parse(b"version = \"0.1.0\"\n").err(), Some(TraceError::NoTrace));
    for torn in [
        b"swim trace 1\n",
        b"swim trace 2\n",
        b"swim trace 3\n",
        b"swim trace 4\n",
        b"swim trace 5\n",
        b"swim trace 6\n",
        b"swim trace 7\n",
        b"swim trace 8\n",
    ] {
        assert_eq!(Trace::parse(torn).err(), Some(TraceError::Header { version: None }));
    }
    assert!(!Trace::recognise(b"swim") && Trace::recognise(b"swim trace 9\n"));
}

#[test]
fn a_trace_of_a_newer_format_is_rejected_with_a_hint_to_use_a_newer_version() {
    let refused = Trace::parse(b"swim trace 9\n...").expect_err("no release writes it yet");
    assert_eq!(refused, TraceError::OtherFormat);
    let text = refused.to_string();
    assert!(text.contains("newer") && !text.contains('\n'), "{text}");
}

#[test]
fn the_seed_does_not_appear_in_debug_output() {
    let initial = InitialState { seed: [0xa7; 32], ..initial("alice", 1) };
    let scratch = Scratch::new();
    drop(record(&scratch.file(), NO_LIMIT, &initial).expect("a node"));
    let bytes = fs::read(scratch.file()).expect("a file");
    let trace = Trace::parse(&bytes).expect("a trace");
    for printed in [format!("{initial:?}"), format!("{trace:?}")] {
        assert!(printed.contains("alice"), "{printed}");
        assert!(!printed.contains("167, 167") && !printed.to_lowercase().contains("a7a7"), "{printed}");
    }
}

#[test]
fn a_trace_contains_the_events_after_the_last_input() {
    let scratch = Scratch::new();
    let (mut node, _) = record(&scratch.file(), NO_LIMIT, &initial("alice", 1)).expect("a node");
    let polled = std::iter::from_fn(|| node.poll_event()).count();
    drop(node);
    let (bytes, mut events) = (fs::read(scratch.file()).expect("a file"), 0);
    let trace = Trace::parse(&bytes).expect("a trace");
    let count = |_: Instant, seen: &Seen<'_>| events += usize::from(matches!(seen, Seen::Event(_)));
    trace.replay(&[key()], count).expect("all keys are there");
    assert!(polled > 0 && events == polled, "{events} of {polled}");
}

/// The last attempt of a join depends on the time at which the driver has begun to resolve the seeds.
#[test]
fn the_replay_of_a_node_whose_seeds_have_names_and_are_down_does_not_diverge() {
    let scratch = Scratch::new();
    let (mut node, _recording) = record(&scratch.file(), NO_LIMIT, &initial("alice", 1)).expect("a node");
    node.describe_seeds(node.now(), SeedList::Pending);
    for step in 1..100 {
        let now = Instant::ZERO + Duration::from_millis(100) * step;
        if step == 3 {
            node.join(now, &[addr(2)]);
        }
        node.handle_timeout(now);
        while let Some(transmit) = node.poll_transmit(&mut Vec::new()) {
            if let Transmit::Connect { stream, .. } = transmit {
                node.handle_stream(now, stream, StreamInput::Failed);
            }
        }
    }
    drop(node);
    let bytes = fs::read(scratch.file()).expect("a trace");
    let replayed = Trace::parse(&bytes).expect("a trace").replay(&[key()], |_, _| {});
    assert!(replayed.is_ok(), "{:?}", replayed.err());
}
