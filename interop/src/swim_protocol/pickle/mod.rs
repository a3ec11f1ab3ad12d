//! Pickles of packets: encoding here, decoding in [`read`](mod@read).

mod read;

use alloc::vec::Vec;

pub(super) use read::read;

use super::{Content, Metadata, Packet, Source, Status};

/// Opcodes that occur in pickles of packets.
mod op {
    pub(super) const PROTO: u8 = 0x80;
    pub(super) const FRAME: u8 = 0x95;
    pub(super) const STOP: u8 = b'.';
    pub(super) const MARK: u8 = b'(';
    pub(super) const NONE: u8 = b'N';
    pub(super) const SHORT_BINUNICODE: u8 = 0x8c;
    pub(super) const BINUNICODE: u8 = b'X';
    pub(super) const SHORT_BINBYTES: u8 = b'C';
    pub(super) const BINBYTES: u8 = b'B';
    pub(super) const BININT1: u8 = b'K';
    pub(super) const BININT2: u8 = b'M';
    pub(super) const BININT: u8 = b'J';
    pub(super) const LONG1: u8 = 0x8a;
    pub(super) const EMPTY_DICT: u8 = b'}';
    pub(super) const SETITEM: u8 = b's';
    pub(super) const SETITEMS: u8 = b'u';
    pub(super) const EMPTY_TUPLE: u8 = b')';
    pub(super) const TUPLE1: u8 = 0x85;
    pub(super) const TUPLE2: u8 = 0x86;
    pub(super) const STACK_GLOBAL: u8 = 0x93;
    pub(super) const NEWOBJ: u8 = 0x81;
    pub(super) const REDUCE: u8 = b'R';
    pub(super) const BUILD: u8 = b'b';
    pub(super) const MEMOIZE: u8 = 0x94;
    pub(super) const BINGET: u8 = b'h';
    pub(super) const LONG_BINGET: u8 = b'j';
}

/// Classes that occur in pickles of packets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Class {
    Source,
    Ping,
    PingReq,
    Ack,
    Gossip,
    GossipAck,
    Status,
}

impl Class {
    const ALL: [Self; 7] =
        [Self::Source, Self::Ping, Self::PingReq, Self::Ack, Self::Gossip, Self::GossipAck, Self::Status];

    /// Returns the Python module and name.
    fn path(self) -> (&'static str, &'static str) {
        const PACKET: &str = "swimprotocol.packet";
        match self {
            Self::Source => (PACKET, "Source"),
            Self::Ping => (PACKET, "Ping"),
            Self::PingReq => (PACKET, "PingReq"),
            Self::Ack => (PACKET, "Ack"),
            Self::Gossip => (PACKET, "Gossip"),
            Self::GossipAck => (PACKET, "GossipAck"),
            Self::Status => ("swimprotocol.status", "Status"),
        }
    }
}

/// Appends the pickle of a packet. Unlike Python's pickler, it repeats equal strings instead of using the memo.
pub(in crate::swim_protocol) fn write(packet: &Packet<'_>, out: &mut Vec<u8>) {
    out.extend([op::PROTO, 4]);
    object(out, class(&packet.content), |out| {
        text(out, "source");
        source(out, packet.source);
        content(out, &packet.content);
    });
    out.push(op::STOP);
}

fn class(content: &Content<'_>) -> Class {
    match content {
        Content::Ping => Class::Ping,
        Content::PingReq { .. } => Class::PingReq,
        Content::Ack => Class::Ack,
        Content::Gossip { .. } => Class::Gossip,
        Content::GossipAck { .. } => Class::GossipAck,
    }
}

fn source(out: &mut Vec<u8>, source: Source<'_>) {
    object(out, Class::Source, |out| {
        text(out, "name");
        text(out, source.name);
        text(out, "validity");
        bytes(out, &source.validity);
    });
}

fn content(out: &mut Vec<u8>, content: &Content<'_>) {
    match content {
        Content::Ping | Content::Ack => {}
        Content::PingReq { target } => {
            text(out, "target");
            text(out, target);
        }
        Content::Gossip { name, clock, status, metadata } => {
            name_and_clock(out, name, *clock);
            text(out, "status");
            self::status(out, *status);
            text(out, "metadata");
            match metadata {
                Some(known) => self::metadata(out, known),
                None => out.push(op::NONE),
            }
        }
        Content::GossipAck { name, clock } => name_and_clock(out, name, *clock),
    }
}

fn name_and_clock(out: &mut Vec<u8>, name: &str, clock: u64) {
    text(out, "name");
    text(out, name);
    text(out, "clock");
    number(out, clock);
}

fn status(out: &mut Vec<u8>, status: Status) {
    global(out, Class::Status);
    out.extend([op::BININT1, status as u8, op::TUPLE1, op::REDUCE]);
}

fn metadata(out: &mut Vec<u8>, metadata: &Metadata<'_>) {
    out.extend([op::EMPTY_DICT, op::MARK]);
    for (key, value) in metadata.iter() {
        text(out, key);
        bytes(out, value);
    }
    out.push(op::SETITEMS);
}

/// Appends an object. `fields` appends the name and value of each field.
fn object(out: &mut Vec<u8>, class: Class, fields: impl FnOnce(&mut Vec<u8>)) {
    global(out, class);
    out.extend([op::EMPTY_TUPLE, op::NEWOBJ, op::EMPTY_DICT, op::MARK]);
    fields(out);
    out.extend([op::SETITEMS, op::BUILD]);
}

fn global(out: &mut Vec<u8>, class: Class) {
    let (module, name) = class.path();
    text(out, module);
    text(out, name);
    out.push(op::STACK_GLOBAL);
}

fn text(out: &mut Vec<u8>, text: &str) {
    counted(out, [op::SHORT_BINUNICODE, op::BINUNICODE], text.as_bytes());
}

fn bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    counted(out, [op::SHORT_BINBYTES, op::BINBYTES], bytes);
}

fn counted(out: &mut Vec<u8>, [short, long]: [u8; 2], bytes: &[u8]) {
    match u8::try_from(bytes.len()) {
        Ok(len) => out.extend([short, len]),
        Err(_) => {
            out.push(long);
            out.extend(u32::try_from(bytes.len()).unwrap_or(u32::MAX).to_le_bytes());
        }
    }
    out.extend(bytes);
}

/// Appends an integer with the shortest encoding.
fn number(out: &mut Vec<u8>, number: u64) {
    if let Ok(number) = u8::try_from(number) {
        out.extend([op::BININT1, number]);
    } else if let Ok(number) = u16::try_from(number) {
        out.push(op::BININT2);
        out.extend(number.to_le_bytes());
    } else if let Ok(number) = i32::try_from(number) {
        out.push(op::BININT);
        out.extend(number.to_le_bytes());
    } else {
        // `LONG1` is signed, so the ninth byte keeps the number positive.
        out.extend([op::LONG1, 9]);
        out.extend(number.to_le_bytes());
        out.push(0);
    }
}
