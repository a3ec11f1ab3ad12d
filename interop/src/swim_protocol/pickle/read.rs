//! Decodes packets with a small stack machine, as Python's unpickler does, but without executing anything. Values on
//! the stack are positions in the pickle, so nothing is copied.

use alloc::vec::Vec;

use super::{Class, op};
use crate::swim_protocol::{Content, METADATA_MAX, Metadata, Packet, Source, Status};

/// Maximum length of the stack, of the memo, and of all dictionaries together. Enough for a packet with
/// [`METADATA_MAX`] entries.
const VALUES_MAX: usize = 2 * METADATA_MAX + 64;
/// Maximum number of dictionaries and objects. A packet has two objects, their fields, and the metadata.
const CONTAINERS_MAX: usize = 8;

/// Decodes the pickle of a packet; `None` if it is anything else.
pub(in crate::swim_protocol) fn read(pickle: &[u8]) -> Option<Packet<'_>> {
    let mut machine = Machine {
        pickle,
        position: 0,
        stack: Vec::new(),
        memo: Vec::new(),
        entries: Vec::new(),
        containers: 0,
        fields_of: [0; CONTAINERS_MAX],
    };
    let packet = machine.run()?;
    machine.packet(packet)
}

/// A value on the stack. Those with an [`Offset`] are decoded when they are used.
#[derive(Clone, Copy)]
enum Value {
    Mark,
    None,
    Text(Offset),
    Bytes(Offset),
    Number(Offset),
    Class(Class),
    Status(Status),
    /// An empty tuple: the arguments of a constructor.
    NoArguments,
    /// A tuple with a number: the arguments of `Status(1)`.
    StatusNumber(Offset),
    /// The function `getattr`, with which Python 3.11.2 encodes a status.
    GetAttr,
    /// The arguments of `getattr(Status, "ONLINE")`.
    StatusName(Offset),
    Dict(u8),
    Object(Class, u8),
}

/// Position of the opcode of a value in the pickle.
type Offset = u32;

struct Machine<'a> {
    pickle: &'a [u8],
    position: usize,
    stack: Vec<Value>,
    memo: Vec<Value>,
    /// Entries of all dictionaries: the number of the dictionary, the key, and the value.
    entries: Vec<(u8, Offset, Value)>,
    /// Number of dictionaries and objects so far.
    containers: u8,
    /// For each object, the number of the dictionary with its fields; 0 before `BUILD`.
    fields_of: [u8; CONTAINERS_MAX],
}

impl<'a> Machine<'a> {
    /// Executes all opcodes, and returns the result.
    fn run(&mut self) -> Option<Value> {
        loop {
            let offset = Offset::try_from(self.position).ok()?;
            match self.byte()? {
                op::PROTO => self.skip(1)?,
                op::FRAME => self.skip(8)?,
                op::STOP => return self.stack.pop(),
                op::MARK => self.push(Value::Mark)?,
                op::NONE => self.push(Value::None)?,
                op::SHORT_BINUNICODE | op::BINUNICODE => self.push_at(offset, Value::Text)?,
                op::SHORT_BINBYTES | op::BINBYTES => self.push_at(offset, Value::Bytes)?,
                op::BININT1 | op::BININT2 | op::BININT | op::LONG1 => self.push_at(offset, Value::Number)?,
                op::EMPTY_TUPLE => self.push(Value::NoArguments)?,
                op::TUPLE1 => {
                    let Value::Number(number) = self.stack.pop()? else { return None };
                    self.push(Value::StatusNumber(number))?;
                }
                op::TUPLE2 => match (self.stack.pop()?, self.stack.pop()?) {
                    (Value::Text(name), Value::Class(Class::Status)) => self.push(Value::StatusName(name))?,
                    _ => return None,
                },
                op::EMPTY_DICT => {
                    let dict = self.container()?;
                    self.push(Value::Dict(dict))?;
                }
                op::SETITEM => self.set_items(self.stack.len().checked_sub(2)?)?,
                op::SETITEMS => {
                    let mark = self.stack.iter().rposition(|value| matches!(value, Value::Mark))?;
                    self.stack.remove(mark);
                    self.set_items(mark)?;
                }
                op::STACK_GLOBAL => {
                    let (name, module) = (self.stack.pop()?, self.stack.pop()?);
                    let (module, name) = (self.text(module)?, self.text(name)?);
                    let is_getattr = (module, name) == ("builtins", "getattr");
                    self.push(if is_getattr {
                        Value::GetAttr
                    } else {
                        Value::Class(Class::ALL.into_iter().find(|class| class.path() == (module, name))?)
                    })?;
                }
                op::NEWOBJ => match (self.stack.pop()?, self.stack.pop()?) {
                    (Value::NoArguments, Value::Class(class)) => {
                        let object = self.container()?;
                        self.push(Value::Object(class, object))?;
                    }
                    _ => return None,
                },
                op::REDUCE => self.call()?,
                op::BUILD => match (self.stack.pop()?, self.stack.last()?) {
                    (Value::Dict(fields), &Value::Object(_, object)) => {
                        self.fields_of[usize::from(object)] = fields;
                    }
                    _ => return None,
                },
                op::MEMOIZE => {
                    let value = *self.stack.last()?;
                    (self.memo.len() < VALUES_MAX).then(|| self.memo.push(value))?;
                }
                op::BINGET => {
                    let index = self.byte()?;
                    self.push(*self.memo.get(usize::from(index))?)?;
                }
                op::LONG_BINGET => {
                    let index = u32::from_le_bytes(*self.take(4)?.first_chunk()?);
                    self.push(*self.memo.get(usize::try_from(index).ok()?)?)?;
                }
                _ => return None,
            }
        }
    }

    fn byte(&mut self) -> Option<u8> {
        let byte = *self.pickle.get(self.position)?;
        self.position += 1;
        Some(byte)
    }

    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let bytes = self.pickle.get(self.position..)?.get(..len)?;
        self.position += len;
        Some(bytes)
    }

    fn skip(&mut self, len: usize) -> Option<()> {
        self.take(len).map(drop)
    }

    fn push(&mut self, value: Value) -> Option<()> {
        (self.stack.len() < VALUES_MAX).then(|| self.stack.push(value))
    }

    /// Pushes the value whose opcode is at `offset`, and skips its content.
    fn push_at(&mut self, offset: Offset, value: fn(Offset) -> Value) -> Option<()> {
        let (_, end) = content_at(self.pickle, offset)?;
        self.position = end;
        self.push(value(offset))
    }

    /// Returns the number of a new dictionary or object. Numbers start at 1.
    fn container(&mut self) -> Option<u8> {
        self.containers += 1;
        (usize::from(self.containers) < CONTAINERS_MAX).then_some(self.containers)
    }

    /// Moves the keys and values above `first` on the stack to the dictionary below them.
    fn set_items(&mut self, first: usize) -> Option<()> {
        let Value::Dict(dict) = *self.stack.get(first.checked_sub(1)?)? else { return None };
        let items = self.stack.get(first..)?;
        if items.len() % 2 == 1 || self.entries.len() + items.len() / 2 > VALUES_MAX {
            return None;
        }
        for &[key, value] in items.as_chunks().0 {
            let Value::Text(key) = key else { return None };
            self.entries.push((dict, key, value));
        }
        self.stack.truncate(first);
        Some(())
    }

    /// Evaluates `Status(1)` or `getattr(Status, "ONLINE")`, the only supported calls.
    fn call(&mut self) -> Option<()> {
        let statuses =
            [("ONLINE", Status::Online), ("OFFLINE", Status::Offline), ("SUSPECT", Status::Suspect)];
        let mut statuses = statuses.into_iter();
        let status = match (self.stack.pop()?, self.stack.pop()?) {
            (Value::StatusNumber(offset), Value::Class(Class::Status)) => {
                let number = self.number(Value::Number(offset))?;
                statuses.find(|&(_, status)| status as u64 == number)
            }
            (Value::StatusName(offset), Value::GetAttr) => {
                let text = self.text(Value::Text(offset))?;
                statuses.find(|&(name, _)| name == text)
            }
            _ => None,
        };
        self.push(Value::Status(status?.1))
    }

    fn text(&self, value: Value) -> Option<&'a str> {
        let Value::Text(offset) = value else { return None };
        core::str::from_utf8(content_at(self.pickle, offset)?.0).ok()
    }

    fn bytes(&self, value: Value) -> Option<&'a [u8]> {
        let Value::Bytes(offset) = value else { return None };
        Some(content_at(self.pickle, offset)?.0)
    }

    /// Returns a number that is not negative and fits 64 bits.
    fn number(&self, value: Value) -> Option<u64> {
        let Value::Number(offset) = value else { return None };
        let (digits, _) = content_at(self.pickle, offset)?;
        let is_signed =
            !matches!(self.pickle.get(usize::try_from(offset).ok()?)?, &op::BININT1 | &op::BININT2);
        if is_signed && digits.last().is_some_and(|&byte| byte >= 0x80) {
            return None;
        }
        let (low, high) = digits.split_at(digits.len().min(8));
        let fits = high.iter().all(|&byte| byte == 0);
        fits.then(|| low.iter().rev().fold(0, |number, &byte| number << 8 | u64::from(byte)))
    }

    /// Returns a field of an object; the last value, as in Python, if it was set more than once.
    fn field(&self, object: u8, name: &str) -> Option<Value> {
        let fields = self.fields_of[usize::from(object)];
        let mut entries = self.entries.iter().rev();
        let entry =
            entries.find(|&&(dict, key, _)| dict == fields && self.text(Value::Text(key)) == Some(name));
        entry.map(|&(_, _, value)| value)
    }

    fn packet(&self, value: Value) -> Option<Packet<'a>> {
        let Value::Object(class, object) = value else { return None };
        let field = |name| self.field(object, name);
        let content = match class {
            Class::Source | Class::Status => return None,
            Class::Ping => Content::Ping,
            Class::Ack => Content::Ack,
            Class::PingReq => Content::PingReq { target: self.text(field("target")?)? },
            Class::Gossip => {
                let Value::Status(status) = field("status")? else { return None };
                let metadata = self.metadata(field("metadata")?)?;
                Content::Gossip {
                    name: self.text(field("name")?)?,
                    clock: self.number(field("clock")?)?,
                    status,
                    metadata,
                }
            }
            Class::GossipAck => {
                Content::GossipAck { name: self.text(field("name")?)?, clock: self.number(field("clock")?)? }
            }
        };
        Some(Packet { source: self.source(field("source")?)?, content })
    }

    fn source(&self, value: Value) -> Option<Source<'a>> {
        let Value::Object(Class::Source, object) = value else { return None };
        let name = self.text(self.field(object, "name")?)?;
        let validity = self.bytes(self.field(object, "validity")?)?.try_into().ok()?;
        Some(Source { name, validity })
    }

    /// Returns `Some(None)` if the sender does not know the metadata, and `None` if it is invalid.
    #[allow(clippy::option_option, reason = "unknown differs from invalid")]
    fn metadata(&self, value: Value) -> Option<Option<Metadata<'a>>> {
        let dict = match value {
            Value::None => return Some(None),
            Value::Dict(dict) => dict,
            _ => return None,
        };
        let entries = || self.entries.iter().filter(|(owner, ..)| *owner == dict);
        if entries().count() > METADATA_MAX {
            return None;
        }
        let entry =
            |&(_, key, value): &(u8, Offset, Value)| Some((self.text(Value::Text(key))?, self.bytes(value)?));
        entries().map(entry).collect::<Option<Metadata<'a>>>().map(Some)
    }
}

/// Returns the content of the text, bytes or number whose opcode is at `offset`, and the position after it.
fn content_at(pickle: &[u8], offset: Offset) -> Option<(&[u8], usize)> {
    let from = usize::try_from(offset).ok()?;
    let rest = pickle.get(from..)?;
    let (&opcode, rest) = rest.split_first()?;
    let (digits, len) = match opcode {
        op::SHORT_BINUNICODE | op::SHORT_BINBYTES | op::LONG1 => (1, usize::from(*rest.first()?)),
        op::BINUNICODE | op::BINBYTES => (4, usize::try_from(u32::from_le_bytes(*rest.first_chunk()?)).ok()?),
        op::BININT1 => (0, 1),
        op::BININT2 => (0, 2),
        op::BININT => (0, 4),
        _ => return None,
    };
    let content = rest.get(digits..)?.get(..len)?;
    Some((content, from + 1 + digits + len))
}
