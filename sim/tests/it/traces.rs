//! `sim replay` with the recording of a real node.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use swim_core::{Addr, ClusterId, Config, Epoch, Instant, Key, Keyring, Local, Machine as _, Name, Transmit};
use swim_trace::InitialState;

use crate::command_line::{Ended, folder, program};

/// A directory with a key, and the recording of a node that failed to join and left.
struct Recording(PathBuf);

impl Recording {
    fn new(name: &str) -> Self {
        let folder = folder(name);
        fs::write(folder.join("key"), "07".repeat(32)).expect("a key");
        record(&folder.join("trace"));
        Self(folder)
    }

    fn trace(&self) -> Vec<u8> {
        fs::read(self.0.join("trace")).expect("a trace")
    }

    fn change(&self, bytes: &[u8]) {
        fs::write(self.0.join("trace"), bytes).expect("a trace");
    }

    fn replay(&self, more: &str) -> Ended {
        Ended::of(program().current_dir(&self.0).args(["replay", "trace"]).args(more.split_whitespace()))
    }
}

fn addr(port: u16) -> Addr {
    std::net::SocketAddr::from(([127, 0, 0, 1], port)).into()
}

fn record(file: &Path) {
    let local = Local {
        cluster: ClusterId::from_name("desk"),
        name: Name::new("alice").expect("a name"),
        addr: addr(7001),
        epoch: Epoch::new(1).expect("an epoch"),
    };
    let (config, keyring) = (Config::lan(), Keyring::sealed(Key::from_bytes([7; 32])));
    let initial = InitialState { config, local, keyring, seed: [1; 32], now: Instant::ZERO, snapshot: None };
    let (mut alice, _recording) = swim_trace::record(file, 1 << 20, &initial).expect("a recorder");
    alice.join(Instant::ZERO, &[addr(7002)]);
    let (mut now, mut buf) = (Instant::ZERO, Vec::new());
    for round in 0..40 {
        if round == 30 {
            alice.leave(now);
        }
        now = now + Duration::from_millis(500);
        alice.handle_timeout(now);
        while let Some(transmit) = alice.poll_transmit(&mut buf) {
            if let Transmit::Connect { stream, .. } = transmit {
                alice.handle_stream(now, stream, swim_core::StreamInput::Failed);
            }
        }
        while alice.poll_event().is_some() {}
    }
}

#[test]
fn a_recording_is_replayed_with_its_events_and_times() {
    let recording = Recording::new("replayed-trace");
    let text = recording.replay("--key-file key --events").printed(0);
    assert!(text.starts_with("alice at 127.0.0.1:7001\n"), "{text}");
    assert!(text.contains("+0.500000 s  could not join through 127.0.0.1:7002"), "{text}");
    assert!(text.contains("have the recorded outputs; the trace is whole\n"), "{text}");
    let calls = recording.replay("--key-file key --calls").stdout;
    assert!(calls.contains("call    the command to join through 127.0.0.1:7002"), "{calls}");
    assert!(calls.contains("answer  dialled stream 0: connect to 127.0.0.1:7002"), "{calls}");
    assert!(calls.contains("event   could not join"), "{calls}");
}

#[test]
fn the_first_difference_and_the_number_of_others_are_printed() {
    let recording = Recording::new("changed-trace");
    let mut bytes = recording.trace();
    // The name is the node's own, so everything that it sends has another name in it.
    let at = bytes.windows(5).position(|window| window == b"alice").expect("the name");
    bytes[at] = b'e';
    recording.change(&bytes);
    let text = recording.replay("--key-file key").printed(1);
    assert!(text.contains("bad: +") && text.contains(": recorded was "), "{text}");
    let json = recording.replay("--key-file key --json").stdout;
    let sum: serde_json::Value = serde_json::from_str(json.lines().last().expect("a sum")).expect("JSON");
    assert_ne!(sum["difference"]["recorded"], sum["difference"]["replayed"]);
    assert!(sum["difference"]["more"].as_u64() >= Some(1), "{json}");
    assert!(text.contains("answers that differ after it: "), "{text}");
    assert_eq!((&sum["name"], &sum["ending"]), (&"elice".into(), &serde_json::Value::Null));
}

#[test]
fn a_truncated_recording_is_replayed_up_to_its_end() {
    let recording = Recording::new("torn-trace");
    let bytes = recording.trace();
    recording.change(&bytes[..bytes.len() - 2]);
    let text = recording.replay("--key-file key").printed(0);
    assert!(text.contains("; the trace is torn at byte "), "{text}");
}

#[test]
fn what_cannot_be_replayed_is_refused_with_what_to_do_instead() {
    let recording = Recording::new("refused-trace");
    let refused = |more: &str, why: &str| recording.replay(more).refused(2, why);
    let fingerprint = Key::from_bytes([7; 32]).fingerprint();
    refused(
        "",
        &format!("trace: the key with the fingerprint {fingerprint} is needed. Pass it with --key-file FILE"),
    );
    refused("--key-file trace", "trace: not a UTF-8 text: save it as UTF-8");
    refused("--key-file nothing", "nothing: No such file");
    for more in ["--report page.html", "--save folder"] {
        let why = "--report, --trace and --save are for clusters, and this is the recording of one node";
        refused(&format!("--key-file key {more}"), why);
    }
    recording.change(b"swim trace 99\n");
    refused("", "unknown trace format");
    recording.change(&[0xff; 9]);
    refused("", "neither a run of a sweep nor a recording of a node");
    recording.change(b"rule = 'S1'");
    refused(
        "--key-file key",
        "--key-file and --identity are for recordings of nodes, and this is a run of a sweep",
    );
}
