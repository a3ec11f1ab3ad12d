//! Values whose `Serialize` and `Deserialize` follow a [description](Type), as the code that serde derives would.

use std::cell::Cell;
use std::fmt;

use serde::de::{
    self, DeserializeSeed, EnumAccess, Error as _, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde::ser::{
    SerializeStruct as _, SerializeStructVariant as _, SerializeTuple as _, SerializeTupleVariant as _,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sim::Rng;

use super::types::{Kind, Part, Plain, Skip, Type};

thread_local! {
    /// The type that [`Value`] decodes.
    pub(super) static TYPE: Cell<Option<&'static Type>> = const { Cell::new(None) };
    /// Lets the schema have all elements of tuples, as that of version 0.4 does.
    pub(super) static TAKES_SAMPLES: Cell<bool> = const { Cell::new(false) };
    /// The struct or enum whose identifier is decoded next.
    static IDENTIFIED: Cell<Option<&'static Type>> = const { Cell::new(None) };
}

#[derive(Clone)]
pub(super) struct Value {
    ty: &'static Type,
    /// A plain value, or the index of a variant or of a tagged part.
    number: i128,
    /// Fields, elements, keys and values in turn, bytes, or the content.
    parts: Vec<Value>,
}

static BYTE: Type =
    Type { kind: Kind::Plain(Plain::U8), parts: Vec::new(), is_hand_written: false, visitor: 0, names: &[] };

impl Value {
    fn new(ty: &'static Type, number: impl Into<i128>, parts: Vec<Self>) -> Self {
        Self { ty, number: number.into(), parts }
    }

    /// Draws small numbers, because most types can decode their bytes.
    pub(super) fn draw(rng: &mut Rng, ty: &'static Type) -> Self {
        let part = |rng: &mut Rng, index: usize| match &ty.parts[index] {
            // It is not sent, so it arrives as its default at best.
            Part { skip: Skip::Serializing, ty, .. } => Self::new(ty, 0, Vec::new()),
            Part { ty, .. } => Self::draw(rng, ty),
        };
        let (number, parts) = match ty.kind {
            Kind::Plain(Plain::Bool) => (rng.index(2), Vec::new()),
            Kind::Plain(_) => (rng.index(4), Vec::new()),
            Kind::Bytes => (0, (0..rng.index(3)).map(|_| Self::draw(rng, &BYTE)).collect()),
            Kind::Option => (0, (0..rng.index(4).min(1)).map(|_| part(rng, 0)).collect()),
            Kind::List => (0, (0..rng.index(4)).map(|_| part(rng, 0)).collect()),
            Kind::Map => (0, (0..2 * rng.index(3)).map(|index| part(rng, index % 2)).collect()),
            Kind::Newtype | Kind::Tuple | Kind::Struct | Kind::Mixed => {
                (0, (0..ty.parts.len()).map(|index| part(rng, index)).collect())
            }
            Kind::Enum { .. } | Kind::Tagged => {
                let index = rng.index(ty.parts.len());
                (index, vec![part(rng, index)])
            }
        };
        Self::new(ty, number as u64, parts)
    }

    fn index(&self) -> usize {
        usize::try_from(self.number).expect("an index")
    }

    /// Returns whether the value has a variant with this name.
    pub(super) fn has_variant(&self, name: &str) -> bool {
        let is_variant =
            matches!(self.ty.kind, Kind::Enum { .. }) && self.ty.parts[self.index()].has_name(name);
        is_variant || self.parts.iter().any(|part| part.has_variant(name))
    }

    /// Returns the meaning of a value, which compatible changes keep. It lacks the fields with this attribute.
    pub(super) fn meaning(&self, without: Skip) -> Meaning {
        let all = |values: &[Self]| values.iter().map(|value| value.meaning(without)).collect::<Vec<_>>();
        let tuple =
            |values: Vec<Meaning>| Meaning::Fields(values.into_iter().map(|value| (None, value)).collect());
        match self.ty.kind {
            Kind::Plain(Plain::U64) => Meaning::Plain(Plain::U32, self.number),
            Kind::Plain(Plain::I64) => Meaning::Plain(Plain::I32, self.number),
            Kind::Plain(plain) => Meaning::Plain(plain, self.number),
            Kind::Newtype => self.parts[0].meaning(without),
            Kind::Option => Meaning::Option(all(&self.parts)),
            Kind::Bytes | Kind::List | Kind::Mixed => Meaning::List(all(&self.parts)),
            Kind::Map => Meaning::List(self.parts.chunks(2).map(|entry| tuple(all(entry))).collect()),
            Kind::Tuple => tuple(all(&self.parts)),
            Kind::Tagged => {
                tuple(vec![Meaning::Plain(Plain::U8, self.number), self.parts[0].meaning(without)])
            }
            Kind::Struct => {
                // A field that is not read arrives as its default, so any other value of it counts.
                let fields = self.ty.parts.iter().zip(&self.parts);
                let kept = fields.filter(|(part, value)| part.skip != without || value.number != 0);
                Meaning::Fields(kept.map(|(part, value)| (Some(part), value.meaning(without))).collect())
            }
            Kind::Enum { has_other } => Meaning::Variant {
                part: &self.ty.parts[self.index()],
                index: self.index(),
                other_of: (has_other && self.index() + 1 == self.ty.parts.len()).then_some(self.ty),
                content: Box::new(self.parts[0].meaning(without)),
            },
        }
    }

    fn written_fields(&self) -> impl Iterator<Item = (&'static str, &Self)> {
        let fields = self.ty.parts.iter().zip(&self.parts);
        fields.filter(|(part, _)| part.skip != Skip::Serializing).map(|(part, value)| (part.written, value))
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {} {:?}", self.ty.kind, self.number, self.parts)
    }
}

pub(super) enum Meaning {
    Plain(Plain, i128),
    Option(Vec<Meaning>),
    List(Vec<Meaning>),
    Fields(Vec<(Option<&'static Part>, Meaning)>),
    Variant {
        part: &'static Part,
        index: usize,
        /// For the variant with `#[serde(other)]`: its enum.
        other_of: Option<&'static Type>,
        content: Box<Meaning>,
    },
}

impl Meaning {
    /// Returns whether a reader that has this meaning has received what was sent.
    pub(super) fn equals(&self, sent: &Self) -> bool {
        let share_a_name =
            |a: &Part, b: &Part| b.has_name(a.written) || a.read.iter().any(|name| b.has_name(name));
        match (self, sent) {
            (Self::Plain(a, x), Self::Plain(b, y)) => (a, x) == (b, y),
            (Self::Option(a), Self::Option(b)) | (Self::List(a), Self::List(b)) => {
                a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.equals(b))
            }
            (Self::Fields(a), Self::Fields(b)) => {
                a.len() == b.len()
                    && a.iter().zip(b).all(|((a, x), (b, y))| {
                        a.zip(*b).is_none_or(|(a, b)| share_a_name(a, b)) && x.equals(y)
                    })
            }
            (
                Self::Variant { part, other_of, content, .. },
                Self::Variant { part: sent, index, content: sent_content, .. },
            ) => {
                let is_unknown = other_of.is_some_and(|ty| {
                    let count = ty.read_parts().count();
                    let is_new = sent.read.iter().chain([&sent.written]).any(|name| !ty.names.contains(name));
                    // A later variant, or a new one in the place of that with `#[serde(other)]`.
                    *index >= count || (*index + 1 == count && is_new)
                });
                (share_a_name(part, sent) || is_unknown) && content.equals(sent_content)
            }
            _ => false,
        }
    }
}

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        fn small<T: TryFrom<i128>>(value: &Value) -> T {
            T::try_from(value.number).ok().expect("it was drawn or decoded as this type")
        }
        match self.ty.kind {
            Kind::Plain(Plain::Bool) => to.serialize_bool(self.number != 0),
            Kind::Plain(Plain::U8) => to.serialize_u8(small(self)),
            Kind::Plain(Plain::I8) => to.serialize_i8(small(self)),
            Kind::Plain(Plain::U32) => to.serialize_u32(small(self)),
            Kind::Plain(Plain::U64) => to.serialize_u64(small(self)),
            Kind::Plain(Plain::I32) => to.serialize_i32(small(self)),
            Kind::Plain(Plain::I64) => to.serialize_i64(small(self)),
            Kind::Plain(Plain::F64) => to.serialize_f64(f64::from_bits(small(self))),
            Kind::Plain(Plain::Char) => to.serialize_char(char::from_u32(small(self)).expect("a character")),
            Kind::Plain(Plain::Str) => to.collect_str(&"\u{1}".repeat(small(self))),
            Kind::Bytes => to.serialize_bytes(&self.parts.iter().map(small).collect::<Vec<u8>>()),
            Kind::Newtype => to.serialize_newtype_struct("Newtype", &self.parts[0]),
            Kind::Option => self.parts.first().serialize(to),
            Kind::List | Kind::Mixed => to.collect_seq(&self.parts),
            Kind::Map => to.collect_map(self.parts.chunks(2).map(|entry| (&entry[0], &entry[1]))),
            Kind::Tagged => (small::<u8>(self), &self.parts[0]).serialize(to),
            Kind::Tuple => {
                let mut tuple = to.serialize_tuple(self.parts.len())?;
                self.parts.iter().try_for_each(|part| tuple.serialize_element(part))?;
                tuple.end()
            }
            Kind::Struct => {
                let mut fields = to.serialize_struct("Struct", self.written_fields().count())?;
                self.written_fields().try_for_each(|(name, value)| fields.serialize_field(name, value))?;
                fields.end()
            }
            Kind::Enum { .. } => {
                let (index, name, content) =
                    (small(self), self.ty.parts[self.index()].written, &self.parts[0]);
                match (content.ty.kind, &content.parts[..]) {
                    (Kind::Tuple, []) => to.serialize_unit_variant("Enum", index, name),
                    (Kind::Tuple, [only]) => to.serialize_newtype_variant("Enum", index, name, only),
                    (Kind::Tuple, parts) => {
                        let mut tuple = to.serialize_tuple_variant("Enum", index, name, parts.len())?;
                        parts.iter().try_for_each(|part| tuple.serialize_field(part))?;
                        tuple.end()
                    }
                    _ => {
                        let len = content.written_fields().count();
                        let mut fields = to.serialize_struct_variant("Enum", index, name, len)?;
                        content
                            .written_fields()
                            .try_for_each(|(name, value)| fields.serialize_field(name, value))?;
                        fields.end()
                    }
                }
            }
        }
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Seed(TYPE.get().expect("a type")).deserialize(from)
    }
}

struct Seed(&'static Type);

/// Evaluates an expression with the visitor of a type.
macro_rules! with_visitor {
    ($ty:expr, $visitor:ident => $call:expr) => {
        with_visitor!($ty, $visitor => $call, 0 1 2 3 4 5 6 7 8 9 10 11)
    };
    ($ty:expr, $visitor:ident => $call:expr, $($number:literal)+) => {
        match ($ty.visitor, $ty.is_hand_written) {
            $(
                ($number, false) => { let $visitor = __Visitor::<$number>($ty); $call }
                ($number, true) => { let $visitor = HandWritten::<$number>($ty); $call }
            )+
            _ => unreachable!("the type has too many visitors"),
        }
    };
}

impl<'de> DeserializeSeed<'de> for Seed {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
        let ty = self.0;
        let number = match ty.kind {
            Kind::Plain(Plain::Bool) => bool::deserialize(from)?.into(),
            Kind::Plain(Plain::U8) => u8::deserialize(from)?.into(),
            Kind::Plain(Plain::I8) => i8::deserialize(from)?.into(),
            Kind::Plain(Plain::U32) => u32::deserialize(from)?.into(),
            Kind::Plain(Plain::U64) => u64::deserialize(from)?.into(),
            Kind::Plain(Plain::I32) => i32::deserialize(from)?.into(),
            Kind::Plain(Plain::I64) => i64::deserialize(from)?.into(),
            Kind::Plain(Plain::F64) => f64::deserialize(from)?.to_bits().into(),
            Kind::Plain(Plain::Char) => u32::from(char::deserialize(from)?).into(),
            Kind::Plain(Plain::Str) => String::deserialize(from)?.len() as i128,
            Kind::Bytes => return from.deserialize_bytes(__Visitor::<0>(ty)),
            Kind::Newtype => return from.deserialize_newtype_struct("Newtype", __Visitor::<0>(ty)),
            _ => return with_visitor!(ty, visitor => deserialize_parts(from, ty, visitor)),
        };
        Ok(Value::new(ty, number, Vec::new()))
    }
}

fn deserialize_parts<'de, D, V>(from: D, ty: &'static Type, visitor: V) -> Result<Value, D::Error>
where
    D: Deserializer<'de>,
    V: Visitor<'de, Value = Value>,
{
    match ty.kind {
        Kind::Option => from.deserialize_option(visitor),
        Kind::List | Kind::Mixed => from.deserialize_seq(visitor),
        Kind::Map => from.deserialize_map(visitor),
        Kind::Tuple => from.deserialize_tuple(ty.parts.len(), visitor),
        Kind::Tagged => from.deserialize_tuple(2, visitor),
        Kind::Struct => from.deserialize_struct("Struct", ty.names, visitor),
        _ => from.deserialize_enum("Enum", ty.names, visitor),
    }
}

/// A seed whose value has a type of the standard library, so that a schema gives it a sample.
struct Sampled(&'static Type);

impl<'de> DeserializeSeed<'de> for Sampled {
    type Value = Option<Value>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Option<Value>, D::Error> {
        Seed(self.0).deserialize(from).map(Some)
    }
}

fn visit_seq<'de, A: SeqAccess<'de>>(ty: &'static Type, mut seq: A) -> Result<Value, A::Error> {
    let next = |seq: &mut A, ty: &'static Type| {
        if matches!(ty.kind, Kind::Plain(_)) || TAKES_SAMPLES.get() {
            seq.next_element_seed(Sampled(ty)).map(Option::flatten)
        } else {
            seq.next_element_seed(Seed(ty))
        }
    };
    let too_short = || A::Error::custom("too short");
    let mut value = Value::new(ty, 0, Vec::new());
    match ty.kind {
        Kind::List => {
            // The length may be misread, and units take no bytes.
            while value.parts.len() < 300
                && let Some(element) = next(&mut seq, &ty.parts[0].ty)?
            {
                value.parts.push(element);
            }
        }
        Kind::Tagged => {
            let tag: u8 = seq.next_element()?.ok_or_else(too_short)?;
            let part = ty.parts.get(usize::from(tag)).ok_or_else(|| A::Error::custom("unknown tag"))?;
            value = Value::new(ty, tag, vec![next(&mut seq, &part.ty)?.ok_or_else(too_short)?]);
        }
        _ => {
            for part in &ty.parts {
                value.parts.push(match part.skip {
                    Skip::Deserializing => Value::new(&part.ty, 0, Vec::new()),
                    _ => next(&mut seq, &part.ty)?.ok_or_else(too_short)?,
                });
            }
        }
    }
    Ok(value)
}

fn visit_map<'de, A: MapAccess<'de>>(ty: &'static Type, mut map: A) -> Result<Value, A::Error> {
    let mut value = Value::new(ty, 0, Vec::new());
    if ty.kind == Kind::Map {
        while let Some(entry) = map.next_entry_seed(Seed(&ty.parts[0].ty), Seed(&ty.parts[1].ty))? {
            value.parts.extend(<[Value; 2]>::from(entry));
        }
        return Ok(value);
    }
    let mut fields = vec![None; ty.parts.len()];
    loop {
        IDENTIFIED.set(Some(ty));
        let Some(field) = map.next_key::<__Field>()? else { break };
        let (index, part) =
            ty.read_parts().nth(field as usize).ok_or_else(|| A::Error::custom("unknown field"))?;
        fields[index] = Some(map.next_value_seed(Seed(&part.ty))?);
    }
    for (part, field) in ty.parts.iter().zip(fields) {
        let default = (part.skip == Skip::Deserializing).then(|| Value::new(&part.ty, 0, Vec::new()));
        value.parts.push(field.or(default).ok_or_else(|| A::Error::custom("missing field"))?);
    }
    Ok(value)
}

fn visit_enum<'de, A: EnumAccess<'de>>(ty: &'static Type, data: A) -> Result<Value, A::Error> {
    IDENTIFIED.set(Some(ty));
    let (position, variant) = match ty.is_hand_written {
        true => data.variant::<Position>().map(|(position, variant)| (position.0 as usize, variant))?,
        false => data.variant::<__Field>().map(|(field, variant)| (field as usize, variant))?,
    };
    let (index, Part { ty: content, .. }) = ty.read_parts().nth(position).expect("it was identified");
    let content = match (content.kind, &content.parts[..]) {
        (Kind::Tuple, []) => variant.unit_variant().map(|()| Value::new(content, 0, Vec::new())),
        (Kind::Tuple, [only]) => {
            variant.newtype_variant_seed(Seed(&only.ty)).map(|only| Value::new(content, 0, vec![only]))
        }
        (Kind::Tuple, parts) if ty.is_hand_written => {
            variant.tuple_variant(parts.len(), HandWritten::<0>(content))
        }
        (Kind::Tuple, parts) => variant.tuple_variant(parts.len(), __Visitor::<0>(content)),
        _ if ty.is_hand_written => variant.struct_variant(content.names, HandWritten::<0>(content)),
        _ => variant.struct_variant(content.names, __Visitor::<0>(content)),
    };
    Ok(Value::new(ty, index as u64, vec![content?]))
}

macro_rules! visitors {
    ($($name:ident)+) => {$(
        struct $name<const NUMBER: usize>(&'static Type);

        impl<'de, const NUMBER: usize> Visitor<'de> for $name<NUMBER> {
            type Value = Value;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a drawn type")
            }

            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Value, E> {
                Ok(Value::new(self.0, 0, bytes.iter().map(|&byte| Value::new(&BYTE, byte, Vec::new())).collect()))
            }

            fn visit_none<E>(self) -> Result<Value, E> {
                Ok(Value::new(self.0, 0, Vec::new()))
            }

            fn visit_some<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
                Ok(Value::new(self.0, 0, vec![Seed(&self.0.parts[0].ty).deserialize(from)?]))
            }

            fn visit_newtype_struct<D: Deserializer<'de>>(self, from: D) -> Result<Value, D::Error> {
                self.visit_some(from)
            }

            fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<Value, A::Error> {
                visit_seq(self.0, seq)
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Value, A::Error> {
                visit_map(self.0, map)
            }

            fn visit_enum<A: EnumAccess<'de>>(self, data: A) -> Result<Value, A::Error> {
                visit_enum(self.0, data)
            }
        }
    )+};
}

// The first has the name that serde gives to a derived one.
visitors! { __Visitor HandWritten }

/// The position of a field or a variant, with the name that serde gives to a derived one.
#[derive(Clone, Copy)]
enum __Field {
    First,
    Second,
    Third,
    Fourth,
    Fifth,
    Sixth,
    Ignored,
}

/// The position of a variant of a hand-written enum.
struct Position(__Field);

impl<'de> Deserialize<'de> for Position {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        __Field::deserialize(from).map(Self)
    }
}

impl<'de> Deserialize<'de> for __Field {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_identifier(Identifier(IDENTIFIED.get().expect("a struct or an enum")))
    }
}

struct Identifier(&'static Type);

impl Visitor<'_> for Identifier {
    type Value = __Field;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name or an index")
    }

    fn visit_u64<E: de::Error>(self, position: u64) -> Result<__Field, E> {
        use __Field::*;
        let all = &[First, Second, Third, Fourth, Fifth, Sixth][..self.0.read_parts().count()];
        match (usize::try_from(position).ok().and_then(|position| all.get(position)), self.0.kind) {
            (Some(&field), _) => Ok(field),
            (None, Kind::Struct) => Ok(Ignored),
            (None, Kind::Enum { has_other: true }) => Ok(all[all.len() - 1]),
            (None, _) => Err(E::custom("unknown variant")),
        }
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<__Field, E> {
        let position = self.0.read_parts().position(|(_, part)| part.read.contains(&name));
        self.visit_u64(position.map_or(u64::MAX, |position| position as u64))
    }
}
