//! Golden frames: the wire format must not change. `UPDATE=1 cargo test` writes `golden.txt`, and `docs/wire.md` shows
//! the bodies.

use std::fmt::Write;
use std::{env, fs};

use swim_codec::{
    Ack, AddrRef, Bucket, Challenge, Claim, Cookie, Coordinate, Destination, Digest, Echo, Epoch,
    Fingerprint, Header, Key, Keyring, Message, Mode, Nack, Nonce, Ping, PingReq, Sequence, Status, Suite,
    Sync, Want,
};

use crate::samples::{body, claim, cluster, header, keyrings, keys, member, register, sealed, sealed_as};

const FRAMES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/golden.txt");
const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/wire.md");
/// The checksums of a digest: bucket 0 has `00010203`, bucket 1 `04050607`, and so on.
const SUMS: [u8; 512] = {
    let mut sums = [0; 512];
    let mut at = 0;
    while at < sums.len() {
        sums[at] = at.to_le_bytes()[0];
        at += 1;
    }
    sums
};

#[test]
fn frames_match_the_golden_file() {
    let mut current = preamble();
    for (title, messages) in golden_messages() {
        write!(current, "\n{title}\n{}", dump_under_every_seal(&messages)).unwrap();
    }
    if env::var_os("UPDATE").is_some() {
        fs::write(FRAMES, current).unwrap();
    } else {
        assert_eq!(
            fs::read_to_string(FRAMES).unwrap(),
            current,
            "running members cannot read changed frames"
        );
    }
}

#[test]
fn the_documentation_shows_the_body_of_every_golden_frame() {
    let page = fs::read_to_string(PAGE).unwrap();
    for (title, messages) in golden_messages() {
        // The page shows only the first line of long bodies.
        let body = body(&messages);
        let shown = if body.len() > 64 { &body[..32] } else { &body };
        assert!(page.contains(&lines(shown).join("\n")), "{title}");
        assert!(title != "ping" || page.contains(&dump_under_every_seal(&messages)));
    }
}

#[test]
fn every_golden_frame_decodes_to_its_messages() {
    for (title, messages) in golden_messages() {
        for mut keyring in keyrings() {
            let mut frame = sealed(&mut keyring, &messages);
            let read: Result<Vec<_>, _> = keyring.open(cluster(), &mut frame).unwrap().messages().collect();
            assert_eq!(read.as_ref(), Ok(&messages), "{title}");
        }
    }
}

#[test]
fn a_flipped_bit_anywhere_is_rejected() {
    for_every_frame(|keyring, frame| {
        for bit in (0..frame.len() * 8).step_by(depth::pick([31, 1])) {
            let mut flipped = frame.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(keyring.open(cluster(), &mut flipped).is_err(), "bit {bit}");
        }
    });
}

#[test]
fn a_frame_cut_anywhere_is_rejected() {
    for_every_frame(|keyring, frame| {
        for end in 0..frame.len() {
            assert!(keyring.open(cluster(), &mut frame[..end].to_vec()).is_err(), "after {end} bytes");
        }
    });
}

#[test]
fn a_frame_with_a_trailing_byte_is_rejected() {
    for_every_frame(|keyring, frame| {
        for byte in depth::cases(0..=u8::MAX) {
            assert!(keyring.open(cluster(), &mut [frame, &[byte]].concat()).is_err());
        }
    });
}

/// Returns the messages of each golden frame with its title. They cover every kind of message, address and status.
fn golden_messages() -> Vec<(&'static str, Vec<Message<'static>>)> {
    let (nonce, fingerprint) =
        (Nonce::from_u64(0x0102_0304_0506_0708), Fingerprint::from_u64(0xf1f2_f3f4_f5f6_f7f8));
    let bob = |addr, status| Message::Claim(Claim { addr, status, ..claim("bob") });
    let by = member("carol");
    let cookie = Cookie::from_bytes([0xc1, 0xc2, 0xc3, 0xc4, 0xc5, 0xc6, 0xc7, 0xc8]);
    let v4 = AddrRef::V4([192, 0, 2, 7], 7946);
    let v6 = AddrRef::V6([0x20, 1, 0xd, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7], 7946);
    let coordinate = Coordinate {
        vector: [0.01, -0.02, 0.03, -0.04, 0.05, -0.06, 0.07, -0.08],
        height: 0.001,
        adjustment: -0.0005,
        error: 0.25,
    };
    vec![
        ("empty", vec![]),
        ("ping", vec![Message::Ping(Ping { nonce, fingerprint })]),
        ("ping-req", vec![Message::PingReq(PingReq { nonce, target: by })]),
        ("ack", vec![Message::Ack(Ack { nonce, fingerprint })]),
        ("nack", vec![Message::Nack(Nack { nonce })]),
        ("claim, IPv4, alive", vec![bob(v4, Status::Alive)]),
        ("claim, IPv6, suspect", vec![bob(v6, Status::Suspect { by })]),
        ("claim, Unix path, dead", vec![bob(AddrRef::UnixPath(b"/run/bob"), Status::Dead { by })]),
        ("claim, Unix abstract, left", vec![bob(AddrRef::UnixAbstract(b"bob"), Status::Left)]),
        ("register", vec![Message::Register(register("bob", "role", Some(b"db")))]),
        ("register, tombstone", vec![Message::Register(register("bob", "role", None))]),
        ("sync", vec![Message::Sync(Sync { fingerprint })]),
        ("digest", vec![Message::Digest(Digest { sums: &SUMS })]),
        ("want", vec![Message::Want(Want { buckets: Bucket::all().take(2).collect(), sums: &SUMS[..8] })]),
        ("coordinate", vec![Message::Ack(Ack { nonce, fingerprint }), Message::Coordinate(coordinate)]),
        ("challenge", vec![Message::Challenge(Challenge { nonce, cookie })]),
        ("echo", vec![Message::Echo(Echo { cookie })]),
        ("two messages", vec![Message::Ping(Ping { nonce, fingerprint }), bob(v4, Status::Alive)]),
    ]
}

/// Checks every golden frame under every seal, also with the largest numbers in the header, and against a receiver that
/// has keys of all suites and accepts plain frames.
fn for_every_frame(check: impl Fn(&mut Keyring, &[u8])) {
    let largest =
        Header { epoch: Epoch::MAX, sequence: Sequence::MAX, destination: Destination::UNKNOWN, ..header() };
    let mut frames = 0;
    let goldens = golden_messages();
    for (messages, header) in goldens.iter().flat_map(|(_, it)| [(it, header()), (it, largest)]) {
        for mut keyring in keyrings() {
            let frame = sealed_as(&mut keyring, &header, messages);
            check(&mut keyring, &frame);
            frames += 1;
        }
        for key in keys() {
            let mut receiver = Keyring::with_mode(key, Mode::AcceptPlain { until: 1 });
            for suite in Suite::ALL {
                receiver.install(Key::new(suite, [suite as u8; 32])).unwrap();
            }
            let frame = sealed_as(&mut receiver, &header, messages);
            check(&mut receiver, &frame);
            frames += 1;
        }
    }
    assert!(frames >= 100, "{frames}");
}

/// Returns the parameters of the golden frames, for other implementations.
fn preamble() -> String {
    let mut text = "\
Frames from alice to bob in the cluster docs. The epoch is 1700000000000, the sequence 1. The header is cut into its fields.
The key is the bytes 00, 01, 02, ... 1f. Its id and its fingerprint under each seal:
"
    .to_owned();
    for key in keys() {
        writeln!(text, "{:<18} {} {}", key.suite().as_str(), key.id(), key.fingerprint()).unwrap();
    }
    text
}

fn dump_under_every_seal(messages: &[Message<'_>]) -> String {
    let seals = ["plain", "hmac", "chacha", "aes"].into_iter().zip(keyrings());
    seals
        .map(|(seal, mut keyring)| dump(seal, &sealed(&mut keyring, messages), keyring.overhead() - 36))
        .collect()
}

fn dump(seal: &str, frame: &[u8], tag_len: usize) -> String {
    let (header, rest) = frame.split_at(36);
    let (body, tag) = rest.split_at(rest.len() - tag_len);
    let fields = [0..2, 2..3, 3..4, 4..12, 12..20, 20..26, 26..32, 32..36].map(|at| hex(&header[at]));
    let mut text = format!("{seal:<6} header  {}\n", fields.join(" "));
    for line in lines(body) {
        writeln!(text, "       body    {line}").unwrap();
    }
    writeln!(text, "       tag     {}", hex(tag)).unwrap();
    text
}

fn lines(bytes: &[u8]) -> Vec<String> {
    bytes.chunks(32).map(hex).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
