//! Clients and services of CBOR-RPC, each with its own bridge.

use std::net::UdpSocket;

use super::python::Python;
use crate::process::{PATIENT, Swim, TIMEOUT, eventually, free_addr};
use crate::scratch::Scratch;

/// The first is the golden request of the original, `add(3, 4)`.
const CALLS: [(&[u8], &[u8]); 3] = [
    (b"\x84\x00\x1a\xce\xd5\x61\xff\x63add\x82\x03\x04", b"\x84\x01\x1a\xce\xd5\x61\xff\xf6\x07"),
    (b"\x84\x00\x01\x64fail\x80", b"\x84\x01\x01\x82\x78\x18method produced an error\xa0\xf6"),
    (b"\x84\x00\x01\x66nosuch\x80", b"\x84\x01\x01\x82\x75no such method exists\xa1\x66method\x66nosuch\xf6"),
];

pub(crate) fn calls() {
    let scratch = Scratch::new();
    let key = scratch.key("cluster.key");
    let [front, back, service] = [(); 3].map(|()| free_addr().to_string());
    let mut theirs = Python::start("cbor_service", &[&service]);
    theirs.wait_for(|value| value["status"] == "READY");
    let bridge = |name: &str, more: &str| {
        Swim::start(
            format!("bridge cbor --name {name} --bind 127.0.0.1:0 --json {key} {PATIENT} {more}")
                .split_whitespace(),
        )
    };
    let methods = ["add", "fail", "note"].map(|method| format!("--service {method}={service}")).join(" ");
    let mut first = bridge("first", &format!("--listen {back} {methods}"));
    let mut second = bridge("second", &format!("--listen {front} --join {}", first.addr()));
    second.wait_for_member("joined", "first");

    let client = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    client.connect(&front).expect("an address");
    client.set_read_timeout(Some(TIMEOUT)).expect("a time");
    // D8: each of these requests ends a worker of the original.
    for malformed in [&b"\x05"[..], b"\xf6", b"\x84\x00\x01\x80\x80"] {
        client.send(malformed).expect("it is sent");
    }
    let mut answer = [0; 100];
    for (request, wanted) in CALLS {
        client.send(request).expect("it is sent");
        let len = tests::uninterrupted(|| client.recv(&mut answer)).expect("an answer");
        assert_eq!(answer[..len], *wanted, "{}", answer[..len].escape_ascii());
    }
    client.send(b"\x83\x02\x64note\x81\x62hi").expect("it is sent");
    let note = theirs.wait_for(|value| value["method"] == "note");
    assert_eq!(note["args"][0], "hi");

    // R18: either end may stop and return. Calls in between fail, and later ones succeed.
    drop(theirs);
    let _theirs = Python::start("cbor_service", &[&service]);
    repeat(&client, CALLS[0]);
    // Patient nodes detect a crash only through their watches.
    second.wait_for_watches(2);
    first.crash();
    second.wait_for_member("failed", "first");
    let _first = bridge("first", &format!("--listen {back} {methods} --join {}", second.addr()));
    repeat(&client, CALLS[0]);
}

/// Repeats a call until the response is as expected.
fn repeat(client: &UdpSocket, (request, wanted): (&[u8], &[u8])) {
    let is_right = || {
        let mut answer = [0; 100];
        // The bridge may not listen yet.
        let answered = client.send(request).and_then(|_| tests::uninterrupted(|| client.recv(&mut answer)));
        answered.is_ok_and(|len| answer[..len] == *wanted)
    };
    assert!(eventually(is_right), "calls work again");
}

/// If another member serves the same method, it then gets all calls.
pub(crate) fn silence() {
    let scratch = Scratch::new();
    let key = scratch.key("cluster.key");
    let [listen, service] = [(); 2].map(|()| free_addr().to_string());
    let mut theirs = Python::start("cbor_service", &[&service]);
    theirs.wait_for(|value| value["status"] == "READY");
    let args = format!("bridge cbor --name bridge --bind 127.0.0.1:0 --json {key} {PATIENT}");
    let bridge = Swim::start(format!("{args} --listen {listen} --service add={service}").split_whitespace());
    let client = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    client.connect(&listen).expect("an address");
    client.set_read_timeout(Some(TIMEOUT)).expect("a time");
    repeat(&client, CALLS[0]);

    drop(theirs);
    let (add, _) = CALLS[0];
    repeat(
        &client,
        (add, b"\x84\x01\x1a\xce\xd5\x61\xff\x82\x75no such method exists\xa1\x66method\x63add\xf6"),
    );
    bridge.wait_for_warning("receives no calls until it does");
    let _theirs = Python::start("cbor_service", &[&service]);
    bridge.wait_for_warning("the service responds again");
    repeat(&client, CALLS[0]);
}
