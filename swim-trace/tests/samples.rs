//! Traces of every format can be read. `samples/README.md` says how they were recorded.
//!
//! Only the inputs are compared. The outputs in a trace belong to the node that wrote it, and a later node may send others.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use swim_core::Key;
use swim_trace::{Ending, ReplayError, Seen, Trace};

const AES_KEY: Option<&str> = Some("key-aes.txt");
const KEY_WITHOUT_SUITE: Option<&str> = Some("key-without-suite.txt");

fn read(name: &str) -> Vec<u8> {
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/samples").join(name)).expect(name)
}

fn read_text(name: &str) -> String {
    String::from_utf8(read(name)).expect(name)
}

/// Replays a whole trace. Returns its header, each command with its time, and the totals of the other inputs.
fn describe(bytes: &[u8], key_file: Option<&str>) -> String {
    let identity = read_text("identity.txt").parse().expect("an identity");
    let trace = Trace::parse(bytes).expect("a trace").with_identity(identity);
    let key: Option<Key> = key_file.map(|file| read_text(file).trim().parse().expect("a key"));
    let version = trace.other_version().expect("a released version");
    let mut text = format!("version {version}: {} at {}\n", trace.name(), trace.addr());
    let [mut datagrams, mut stream_inputs, mut timeouts] = [0; 3];
    let replayed = trace.compare(key.as_slice(), |now, seen| {
        let Seen::Call(call) = seen else { return };
        match call.to_string() {
            call if call.starts_with("a datagram of") => datagrams += 1,
            call if call.contains(" stream ") => stream_inputs += 1,
            call if call == "time passed" => timeouts += 1,
            call => writeln!(text, "{} ms: {call}", now.since(trace.began()).as_millis()).expect("a string"),
        }
    });
    let replayed = replayed.expect("the key is the one of the trace");
    assert_eq!(replayed.ending, Ending::Whole);
    assert_eq!(replayed.node.config().gossip_fanout, 5, "as the trace reconfigured it");
    assert_eq!(replayed.node.local().register("role"), Some(&b"web"[..]));
    text + &format!("{datagrams} datagrams, {stream_inputs} inputs of streams, {timeouts} timeouts\n")
}

#[test]
fn a_trace_of_each_released_format_is_read_whole_with_its_inputs() {
    for (format, release, key_file) in [
        (1, "0.1.0", KEY_WITHOUT_SUITE),
        (2, "0.1.1", AES_KEY),
        (4, "0.2.0", AES_KEY),
        (5, "0.4.0", None),
        (6, "0.5.0", AES_KEY),
        (7, "0.6.0", AES_KEY),
        (8, "0.9.0", AES_KEY),
        (8, "0.10.0", KEY_WITHOUT_SUITE),
    ] {
        let name = format!("format-{format}-by-{release}");
        let bytes = read(&format!("{name}.trace"));
        assert!(bytes.starts_with(format!("swim trace {format}\n").as_bytes()), "{name}");
        assert_eq!(describe(&bytes, key_file), read_text(&format!("{name}.txt")), "{name}");
    }
}

/// No release wrote format 3. It has all inputs of format 2, in the same encoding.
#[test]
fn a_trace_of_format_3_is_read_like_one_of_format_2() {
    let mut bytes = read("format-2-by-0.1.1.trace");
    bytes["swim trace ".len()] = b'3';
    assert_eq!(describe(&bytes, AES_KEY), read_text("format-2-by-0.1.1.txt"));
}

#[test]
fn a_trace_names_the_fingerprint_of_a_key_without_a_suite() {
    let bytes = read("format-8-by-0.10.0.trace");
    let refused = Trace::parse(&bytes).expect("a trace").compare(&[], |_, _| {});
    std::assert_matches!(refused, Err(ReplayError::NoKey(fingerprint)) if fingerprint == "3ed0d83e1b196dce");
}
