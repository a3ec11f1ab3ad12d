//! The messages of forgers. They are any bytes, or have the layout of `docs/wire.md` with any values: a search alone
//! would hardly guess the ids of topics and members.

use swim_codec::{FlowControl, LinkMessage};
use swim_core::internal::NodeInternals as _;
use swim_talk::TopicId;

use super::Input;
use super::network::{EPOCH_BASE, Network, identity};
use super::program::{MEMBER_IDS, TOPICS, TYPED};

/// The fields of each kind of message; see [`write_field`].
const LAYOUTS: [&str; 31] = [
    "tiv",         // Tell
    "ntnbbbblxp*", // Ask
    "cby*",        // Response
    "c*",          // Error
    "c",           // Ack
    "n",           // Cancel
    "tinuep",      // Gap
    "gT",          // Topics
    "mennnnntnp*", // Broadcast
    "menn",        // Fetch
    "bbmenmen",    // Frontier
    "myr>",        // Forward
    "nn",          // Credit
    "cnby*",       // Part
    "cny",         // End
    "*",           // StoreUpdate
    "*",           // Lock
    "geT",         // ConfirmTopics
    "n*",          // Schema
    "t*",          // SchemaMismatch
    "gen",         // TopicsKnown
    "b*",          // Offers
    "*",           // Restarts
    "c",           // GivenUp
    "c",           // Returned
    "tnn",         // Slots
    "t",           // Decline
    "g",           // WantLink
    "menn",        // Discarded
    "nnnff",       // Farewell
    "b",           // Echo
];
const GAP: u8 = 6;
const BROADCAST: u8 = 8;
const STORE_UPDATE: u8 = 15;
const SCHEMA: u8 = 18;
/// A part of an update of key-values with two changes and an empty trailer, a request for updates with two versions, and one for a
/// confirmation with an offer.
const STORE_LAYOUTS: [&str; 3] = ["mnnnb2nk1snk00000", "02m1nnm0b", "11mnnenn"];
const STORE: TopicId = TopicId::new("talk/store", "1");

/// Lets a forger send messages to a member.
pub(super) fn forge(network: &mut Network, from: usize, to: usize, input: &mut Input<'_>) {
    let how = input.byte();
    let mut messages = Vec::new();
    match how % 8 {
        0 => messages.push(input.bytes().to_vec()),
        1 => messages.extend(typed(input.bytes())),
        _ => messages.resize_with(usize::from(how >> 6) + 1, || message(input.byte() % 32, input, 0)),
    }
    if how % 8 == 2 {
        network.has_forged = true;
        return network.node_of_forger(from).send_payload(identity(to).name.id(), &messages[0]);
    }
    // The third lane does not exist.
    let (lane, dials) = ([0, 1, 0, 2][usize::from(how >> 3 & 3)], how & 0x20 != 0);
    network.send_frame((from, to), lane, dials, &[], |frame| {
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

/// Lets a forger send messages of a session to a member: flow control, an ack, a grant or an abandon.
pub(super) fn forge_control(network: &mut Network, from: usize, to: usize, input: &mut Input<'_>) {
    let how = input.byte();
    let mut paused = Vec::new();
    if how % 8 < 5 {
        let topics: Vec<_> = (0..input.byte() % 4).map(|_| topic(input).raw().to_be_bytes()).collect();
        // More than a member can have.
        paused = topics.repeat(if how % 8 == 4 { 2_000 } else { 1 });
    }
    let short = |input: &mut Input<'_>| u32::try_from(number(input)).unwrap_or(u32::MAX);
    let (control, record) = match how % 8 {
        ..5 => {
            let (number, window, dropped, cause) = (number(input), short(input), number(input), input.byte());
            (LinkMessage::FlowControl(FlowControl { number, window, dropped, cause, paused: &paused }), None)
        }
        5 => (LinkMessage::Ack { next: number(input) }, None),
        6 => (LinkMessage::Probe, Some(LinkMessage::Grant { id: short(input) })),
        _ => (LinkMessage::Probe, Some(LinkMessage::Abandon { id: short(input) })),
    };
    network.send_frame((from, to), how >> 3 & 1, how & 0x20 != 0, &[control], |frame| {
        let _fits = record.is_none_or(|record| frame.push_link(record));
    });
}

/// Lets a forger publish its topics or the version of its key-values.
pub(super) fn set_register(network: &mut Network, forger: usize, input: &mut Input<'_>) {
    let (key, value) = match input.byte() % 4 {
        0 => (input.pick(&["talk/50", "talk/51", "talk/57"]), any_topics_register(input)),
        1 => ("talk/store", [number(input), number(input)].map(u64::to_be_bytes).concat()),
        _ => (input.pick(&["talk/50", "talk/51", "talk/store"]), input.bytes().to_vec()),
    };
    let now = network.now;
    // Refused after a claim about the forger has made it leave.
    let _set = network.node_of_forger(forger).set(now, key, &value);
}

/// Returns a register of this version with the topics for which `usage` returns 12 bits: a stream, and three flags.
pub(super) fn topics_register(version: u64, mut usage: impl FnMut() -> Option<u64>) -> Vec<u8> {
    let entry = |topic: &TopicId| Some(mix(topic.raw()) & !0xfff | usage()? & 0xfff);
    let mut words: Vec<u64> = TOPICS.iter().chain([&STORE]).filter_map(entry).collect();
    words.sort_unstable();
    words.insert(0, version);
    words.into_iter().flat_map(u64::to_be_bytes).collect()
}

fn any_topics_register(input: &mut Input<'_>) -> Vec<u8> {
    topics_register(number(input), || Some(number(input)).filter(|&usage| usage > 0))
}

/// Returns a message of this kind, which may be unknown. `depth` counts the headers before it.
fn message(kind: u8, input: &mut Input<'_>, depth: usize) -> Vec<u8> {
    let mut bytes = vec![kind];
    write_fields(LAYOUTS.get(usize::from(kind)).unwrap_or(&"*"), input, depth, &mut bytes);
    bytes
}

fn write_fields(fields: &str, input: &mut Input<'_>, depth: usize, out: &mut Vec<u8>) {
    fields.bytes().for_each(|field| write_field(field, input, depth, out));
}

/// Writes a flag, and these fields if it is set.
fn write_option(fields: &str, input: &mut Input<'_>, out: &mut Vec<u8>) {
    let flag = input.byte() & 1;
    out.push(flag);
    write_fields(if flag == 1 { fields } else { "" }, input, 0, out);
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
        b't' => out.extend(topic(input).raw().to_be_bytes()),
        b'w' => out.extend(number(input).to_be_bytes()),
        // An intent, a cause of a loss, and a register or a lane. The last value of each does not exist.
        b'i' => out.push(input.byte() % 4),
        b'u' => out.push(input.byte() % 13),
        b'g' => out.push(input.byte() % 9),
        // The terms of late binding, and a trace context.
        b'l' => write_option("nn", input, out),
        b'x' => write_option("wwwy", input, out),
        b'p' => write_subject(input, out),
        b'v' => write_values(input, out),
        b'T' if input.byte() % 4 == 3 => out.extend(input.bytes()),
        b'T' => out.extend(any_topics_register(input)),
        // A gap with the number of its packet.
        b'f' => {
            write_varint(number(input), out);
            let gap = message(GAP, input, depth + 1);
            write_varint(gap.len() as u64, out);
            out.extend(gap);
        }
        // A list of receivers.
        b'r' => {
            let count = input.byte() % 5;
            out.push(count);
            write_fields(&"m".repeat(count.into()), input, depth, out);
        }
        b'k' => out.extend([1, b'a' + input.byte() % 4]),
        b's' => {
            let len = input.body_len();
            write_varint(len as u64, out);
            out.resize(out.len() + len, 0);
        }
        b'>' if depth < 2 => {
            let choice = input.byte();
            let kind = [BROADCAST, STORE_UPDATE, choice / 3 % 32][usize::from(choice % 3)];
            out.extend(message(kind, input, depth + 1));
        }
        // A body.
        _ => match input.byte() % 8 {
            0 | 4 => out.resize(out.len() + input.body_len(), 0),
            1 | 5 => out.extend(input.bytes()),
            2 | 6 => write_fields(STORE_LAYOUTS[0], input, depth, out),
            layout => write_fields(STORE_LAYOUTS[1 + usize::from(layout / 4)], input, depth, out),
        },
    }
}

/// Writes the parents of a topic, the hash of a schema, the shape of a value, and a name.
fn write_subject(input: &mut Input<'_>, out: &mut Vec<u8>) {
    // The last number is too high.
    let parents = input.pick(&[0, 1, 2, 7, 8]);
    out.push(parents);
    write_fields(&"t".repeat(parents.into()), input, 0, out);
    write_option("n", input, out);
    write_option("w", input, out);
    let name = input.pick(&[&b""[..], b"b/c", &[b'/'; 255], &[0xff]]);
    out.push(u8::try_from(name.len()).expect("it is short"));
    out.extend(name);
}

/// Writes whether a message is a batch, its heirs, its subject, and its values.
fn write_values(input: &mut Input<'_>, out: &mut Vec<u8>) {
    let choice = input.byte();
    let is_batch = choice & 1;
    out.push(is_batch);
    write_fields(["0", "10", "11w", "12mmm"][usize::from(choice >> 1 & 3)], input, 0, out);
    write_subject(input, out);
    if is_batch == 0 {
        return write_field(b'*', input, 0, out);
    }
    let mut values = Vec::new();
    for _ in 0..input.byte() % 4 {
        let len = u16::try_from(input.body_len()).unwrap_or(u16::MAX);
        values.extend(len.to_be_bytes());
        values.resize(values.len() + usize::from(len), 0);
    }
    // Also more values than a correct sender has in a batch, and a last one that is cut.
    let (times, cut) = input.pick(&[(1, 0), (21, 0), (2_000, 0), (1, 1)]);
    out.extend(values.iter().cycle().take((values.len() * times).saturating_sub(cut).min(60_000)));
}

fn topic(input: &mut Input<'_>) -> TopicId {
    *TOPICS.get(usize::from(input.byte() % 5)).unwrap_or(&STORE)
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

/// Returns a schema, and a message on the typed topic that has it.
fn typed(schema: &[u8]) -> [Vec<u8>; 2] {
    let schema = String::from_utf8_lossy(schema);
    let mut hash = Vec::new();
    write_varint(TopicId::new(&schema, "form").raw() >> 32, &mut hash);
    [
        [&[SCHEMA][..], &hash, schema.as_bytes()].concat(),
        [&[0][..], &TYPED.raw().to_be_bytes(), &[0, 0, 0, 1], &hash, &[0, 0]].concat(),
    ]
}

/// The finalizer of `SplitMix64`, which makes the fingerprint of a topic, and ties call numbers to an epoch.
fn mix(mut value: u64) -> u64 {
    value = (value ^ value >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    value = (value ^ value >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ value >> 31
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::talk::network::PROGRAMS;

    /// Returns a network whose members know each other.
    fn joined() -> Network {
        let mut network = Network::new(0);
        network.wait(Duration::from_millis(600));
        network
    }

    /// Returns whether the first member decodes a message of a forger.
    fn is_decoded(network: &mut Network, message: &[u8]) -> bool {
        let before = network.talk(0).stats().headers_unknown;
        network.send_frame((PROGRAMS, 0), 0, false, &[], |frame| assert!(frame.push_payload(&[message])));
        network.settle();
        network.talk(0).stats().headers_unknown == before
    }

    #[test]
    fn each_kind_of_message_has_a_layout_that_members_decode() {
        let mut network = joined();
        let kinds = u8::try_from(LAYOUTS.len()).unwrap();
        for kind in 0..=kinds {
            // Without and with the optional fields.
            for byte in [0, 1] {
                let message = message(kind, &mut Input(&[byte; 100]), 0);
                assert_eq!(is_decoded(&mut network, &message), kind < kinds, "{message:?}");
            }
        }
    }

    #[test]
    fn members_read_the_topics_of_forgers() {
        let mut network = joined();
        let now = network.now;
        for topic in TOPICS {
            assert!(network.talk(0).serving(now, topic).contains(&MEMBER_IDS[PROGRAMS]));
        }
        // A later version, in which the forger serves only the first topic.
        let announcement = message(7, &mut Input(&[0, 0, 2, 2]), 0);
        assert!(is_decoded(&mut network, &announcement));
        let serves = TOPICS.map(|topic| network.talk(0).serving(now, topic).contains(&MEMBER_IDS[PROGRAMS]));
        assert_eq!(serves, [true, false, false, false]);
    }

    #[test]
    fn forged_flow_control_pauses_a_topic() {
        let mut network = joined();
        let now = network.now;
        forge_control(&mut network, PROGRAMS, 0, &mut Input(&[0, 1, 0, 1]));
        network.settle();
        let to = swim_talk::Dest::One(MEMBER_IDS[PROGRAMS]);
        let told = [0, 1].map(|at| network.talk(0).tell(now, to, TOPICS[at], swim_talk::Bytes::new()));
        assert_eq!(told, [Err(swim_talk::SendError::Full), Ok(1)]);
    }
}
