//! The messages of forgers. They are any bytes, or have the layout of `docs/wire.md` with any values: a search alone
//! would hardly guess the ids of topics and members.

use swim_core::internal::NodeInternals as _;
use swim_talk::TopicId;

use super::Input;
use super::network::{EPOCH_BASE, Network, identity};
use super::program::{MEMBER_IDS, TOPICS, TYPED};

/// The fields of each kind of message; see [`write_field`].
const LAYOUTS: [&str; 21] = [
    "tnnp*",
    "ntnbp*",
    "cby*",
    "c*",
    "c",
    "n",
    "tn",
    "tnn",
    "mennnntnp*",
    "menn",
    "bbmenmen",
    "myr>",
    "nn",
    "cnby*",
    "cny",
    "tnn",
    "n*",
    "n",
    "n*",
    "t*",
    "tnnnbp",
];
/// A part of an update of key-values with two changes and an empty trailer, and a request for updates with two versions.
const STORE_LAYOUTS: [&str; 2] = ["mnnnb2nk1snk00000", "2m1nnm0b"];
const STORE: TopicId = TopicId::new("talk/store", "1");

/// Lets a forger send messages to a member.
pub(super) fn forge(network: &mut Network, from: usize, to: usize, input: &mut Input<'_>) {
    let how = input.byte();
    let mut messages = Vec::new();
    match how % 8 {
        0 => messages.push(input.bytes().to_vec()),
        1 => messages.extend(typed(input.bytes())),
        _ => messages.resize_with(usize::from(how >> 6) + 1, || message(input, 0)),
    }
    if how % 8 == 2 {
        network.has_forged = true;
        return network.node_of_forger(from).send_payload(identity(to).name.id(), &messages[0]);
    }
    // The third lane does not exist.
    let (lane, dials) = ([0, 1, 0, 2][usize::from(how >> 3 & 3)], how & 0x20 != 0);
    network.send_frame((from, to), lane, dials, |frame| {
        for message in &messages {
            let _fits = if how % 8 == 3 {
                let (first, second) = message.split_at(usize::from(input.byte()).min(message.len()));
                let left = u32::try_from(second.len()).expect("it is short");
                let left = input.pick(&[left, left, 0, 1 << 20, u32::MAX]);
                frame.push_chunk(1, left, &[first])
                    && (input.byte() == 1 || frame.push_chunk(1, 0, &[second]))
            } else {
                frame.push_payload(&[message])
            };
        }
    });
}

/// Lets a forger publish its topics or the version of its key-values.
pub(super) fn set_register(network: &mut Network, forger: usize, input: &mut Input<'_>) {
    let (key, value) = match input.byte() % 4 {
        0 => ("talk/50", topics_register(number(input))),
        1 => ("talk/store", [number(input), number(input)].map(u64::to_be_bytes).concat()),
        _ => (input.pick(&["talk/50", "talk/51", "talk/store"]), input.bytes().to_vec()),
    };
    let now = network.now;
    // Refused after a claim about the forger has made it leave.
    let _set = network.node_of_forger(forger).set(now, key, &value);
}

/// Returns the register of a member that forwards messages, and has all topics with these flags.
pub(super) fn topics_register(flags: u64) -> Vec<u8> {
    let mut words: Vec<u64> = TOPICS.iter().chain([&STORE]).map(|topic| topic.raw()).collect();
    words.sort_unstable();
    words.insert(0, flags | 1 << 63);
    words.into_iter().flat_map(u64::to_be_bytes).collect()
}

fn message(input: &mut Input<'_>, depth: usize) -> Vec<u8> {
    let kind = input.byte() % 24;
    let mut bytes = vec![kind];
    for field in LAYOUTS.get(usize::from(kind)).unwrap_or(&"*").bytes() {
        write_field(field, input, depth, &mut bytes);
    }
    bytes
}

fn write_field(field: u8, input: &mut Input<'_>, depth: usize, out: &mut Vec<u8>) {
    match field {
        b'0'..=b'9' => out.push(field - b'0'),
        b'b' => out.push(input.byte() & 1),
        b'y' => out.push(input.byte()),
        b'n' => write_varint(number(input), out),
        // An epoch, which a small number makes that of a member's run.
        b'e' => write_varint(EPOCH_BASE.wrapping_add(number(input)), out),
        // The number of a call of the receiver's first run.
        b'c' => write_varint((mix(identity(0).epoch.get()) >> 37).wrapping_add(number(input)), out),
        b'm' => out.extend(input.pick(&*MEMBER_IDS).as_bytes()),
        b't' => out.extend(TOPICS.get(usize::from(input.byte() % 5)).unwrap_or(&STORE).raw().to_be_bytes()),
        // A list of parent topics, or of receivers.
        b'p' | b'r' => {
            let count = input.byte() % 5;
            out.push(count);
            for _ in 0..count {
                match (field, input.byte()) {
                    (b'r', _) => write_field(b'm', input, depth, out),
                    // The number of a message to one member.
                    (_, count @ 0x80..) => out.extend((!u64::from(count & 0x7f)).to_be_bytes()),
                    _ => write_field(b't', input, depth, out),
                }
            }
        }
        b'k' => out.extend([1, b'a' + input.byte() % 4]),
        b's' => {
            let len = input.body_len();
            write_varint(len as u64, out);
            out.resize(out.len() + len, 0);
        }
        b'>' if depth < 2 => out.extend(message(input, depth + 1)),
        // A body.
        _ => match input.byte() % 4 {
            0 => out.resize(out.len() + input.body_len(), 0),
            1 => out.extend(input.bytes()),
            layout => {
                for field in STORE_LAYOUTS[usize::from(layout - 2)].bytes() {
                    write_field(field, input, depth, out);
                }
            }
        },
    }
}

/// Returns a small number, or one beside a power of two.
fn number(input: &mut Input<'_>) -> u64 {
    match input.byte() {
        small @ ..0x40 => small.into(),
        power @ ..0x80 => 1 << (power % 64),
        power @ ..0xc0 => u64::MAX >> (power % 64),
        power => (u64::MAX >> (power % 64)).saturating_sub(1),
    }
}

fn write_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

/// Returns a message on the typed topic, and the description of its type that the receiver needs for it.
fn typed(schema: &[u8]) -> [Vec<u8>; 2] {
    let schema = String::from_utf8_lossy(schema);
    let (topic, hash) = (TYPED.raw(), TopicId::new(&schema, "form").raw() >> 32);
    let id = hash << 32 | mix(!topic ^ hash) >> 32;
    let mut description = vec![18];
    write_varint(hash, &mut description);
    description.extend(schema.as_bytes());
    [[&[0][..], &topic.to_be_bytes(), &[0, 0, 1], &id.to_be_bytes()].concat(), description]
}

/// The finalizer of `SplitMix64`, with which a hash is tied to its topic, and call numbers to an epoch.
fn mix(mut value: u64) -> u64 {
    value = (value ^ value >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    value = (value ^ value >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ value >> 31
}
