//! Decodes postcard, and observes the steps of the type's `Deserialize`.
//!
//! Serde lists the aliases of a type among its names. A derived type tells which belong together: it maps them to the
//! same identifier.

use core::any::type_name;
use core::marker::PhantomData;
use core::mem::{self, Discriminant};

use postcard::DecodeError;
use postcard::de_flavors::Slice;
use serde::Deserialize;
use serde::de::value::{BorrowedStrDeserializer, U32Deserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use swim_codec::postcard_error::Decoding as Error;

use super::parse::{Plain, UNKNOWN};
use super::shape::{Guide, Name, Shape, Step};
use super::trace::{TraceError, is_derived, is_derived_identifier, is_hand_written};

type Result<T> = core::result::Result<T, Error>;
type Names = &'static [&'static str];

/// A decoded value, with its steps.
pub(super) struct Reading<'a, T> {
    pub(super) value: Result<T>,
    pub(super) has_trailing_bytes: bool,
    pub(super) shape: Shape<'a>,
    /// The first written name in whose place the type has another one, and the step that it took there.
    pub(super) misread: Option<(&'static str, Step)>,
    /// Set if the type has read as many names as were written.
    pub(super) has_all_names: bool,
    /// Set if a visitor was hand-written, so that it may take other steps for other bytes of the same shape.
    pub(super) is_irregular: bool,
    /// Set if the type has asked the format what comes next, which postcard does not record.
    pub(super) needs_description: bool,
}

impl<'a, T: DeserializeOwned> Reading<'a, T> {
    /// Decodes a value. `written` has the names of its fields and variants, if this member has encoded it.
    /// `has_aliases` only saves time.
    pub(super) fn of(bytes: &[u8], guide: Guide<'a>, written: &[&'static str], has_aliases: bool) -> Self {
        let mut input = Input {
            postcard: postcard::Deserializer::from_bytes(bytes),
            len: bytes.len(),
            shape: Shape::new(guide),
            written,
            names: 0,
            misread: None,
            is_irregular: false,
            needs_description: false,
            structs: if has_aliases { Structs::AsMaps } else { Structs::AsSequences },
        };
        let value = T::deserialize(Reader { input: &mut input, at: guide.root });
        if input.structs == Structs::NeedMaps {
            return Self::of(bytes, guide, written, true);
        }
        let Input { postcard, shape, names, misread, is_irregular, needs_description, .. } = input;
        let has_trailing_bytes = !matches!(postcard.finalize(), Ok([]));
        Self {
            value,
            has_trailing_bytes,
            shape,
            misread,
            has_all_names: names == written.len(),
            is_irregular,
            needs_description,
        }
    }
}

struct Input<'de, 'a> {
    postcard: postcard::Deserializer<'de, Slice<'de>>,
    /// Length of the encoded value.
    len: usize,
    shape: Shape<'a>,
    written: &'de [&'static str],
    /// Number of names so far.
    names: usize,
    misread: Option<(&'static str, Step)>,
    is_irregular: bool,
    needs_description: bool,
    structs: Structs,
}

/// How derived structs are read.
#[derive(Clone, Copy, PartialEq)]
enum Structs {
    /// As postcard does, which is faster, but does not show aliases.
    AsSequences,
    /// A struct has read fewer fields than it has names, so the value must be read again.
    NeedMaps,
    AsMaps,
}

impl<'de> Input<'de, '_> {
    fn take<T: Deserialize<'de>>(&mut self) -> Result<T> {
        T::deserialize(&mut self.postcard)
    }

    /// Takes the step to a field of a struct or to a variant, which has these names.
    #[inline(always)]
    fn step_by_name(&mut self, at: usize, names: Names, step: impl Fn(Name) -> Step) -> usize {
        let written = self.written.get(self.names).copied();
        self.names += 1;
        let position = written.and_then(|written| names.iter().position(|&name| name == written));
        let step = step(match names {
            [] => Name::None,
            [name] => Name::One(name),
            names => Name::Aliased { names, written: position.unwrap_or(0) },
        });
        if let (Some(written), None) = (written, position) {
            self.misread.get_or_insert((written, step));
        }
        self.shape.step(at, step)
    }
}

/// Returns the name of a derived field or variant, with its aliases. They are adjacent, and not before `from`.
fn names_of<'de, K: Deserialize<'de>>(identifier: Discriminant<K>, names: Names, from: usize) -> Names {
    let is_own = |name: &&'static str| {
        let found = K::deserialize(BorrowedStrDeserializer::<TraceError>::new(name));
        found.is_ok_and(|found| mem::discriminant(&found) == identifier)
    };
    let names = names.get(from..).unwrap_or_default();
    let Some(first) = names.iter().position(is_own) else { return &[] };
    let aliases = names[first + 1..].iter().take_while(|name| is_own(name)).count();
    &names[first..=first + aliases]
}

/// Returns the name of a derived variant if it has `#[serde(other)]`, and no alias.
fn name_of_other<'de, K: Deserialize<'de>>(identifier: &K, names: Names) -> Option<&'static str> {
    let other = K::deserialize(U32Deserializer::<TraceError>::new(u32::MAX)).ok()?;
    if mem::discriminant(&other) != mem::discriminant(identifier) {
        return None;
    }
    match names_of(mem::discriminant(identifier), names, 0) {
        [name] => Some(name),
        _ => None,
    }
}

/// Returns the name with this index, for a type without aliases.
fn name_at(names: Names, index: usize) -> Names {
    names.get(index).map_or(&[], core::slice::from_ref)
}

/// Deserializer of one value.
struct Reader<'i, 'de, 'a> {
    input: &'i mut Input<'de, 'a>,
    /// Part of the guide.
    at: usize,
}

impl<'i, 'de, 'a> Reader<'i, 'de, 'a> {
    /// Begins the parts of a visitor. Returns whether the guide may misdescribe them: it was found with one input, and a
    /// hand-written visitor can choose a type by the values before it.
    fn begin<V>(&mut self) -> bool {
        let is_hand_written = is_hand_written(type_name::<V>());
        self.input.is_irregular |= is_hand_written;
        is_hand_written && self.input.shape.guide.is_unverified
    }

    fn elements<V>(mut self) -> Result<Elements<'i, 'de, 'a>> {
        let may_deviate = self.begin::<V>();
        let len = self.input.take::<usize>();
        let at = self.input.shape.step(self.at, Step::List(*len.as_ref().unwrap_or(&0)));
        let left = len?;
        Ok(Elements { input: self.input, at, left, may_deviate, first_type: None })
    }

    fn visit_fields<V: Visitor<'de>>(mut self, len: usize, names: Names, visitor: V) -> Result<V::Value> {
        let may_deviate = self.begin::<V>();
        let lists_aliases = self.input.shape.guide.lists_aliases(self.at, names);
        let Self { input, at } = self;
        let is_map = !names.is_empty() && input.structs == Structs::AsMaps && is_derived(type_name::<V>());
        let names = if lists_aliases { &[] } else { names };
        let mut fields = Fields { input, at, count: 0, len, names, may_deviate, value_at: UNKNOWN };
        let value = if is_map { visitor.visit_map(&mut fields) } else { visitor.visit_seq(&mut fields) };
        let Fields { input, at, count, .. } = fields;
        if count < names.len() && input.structs == Structs::AsSequences && is_derived(type_name::<V>()) {
            input.structs = Structs::NeedMaps;
        }
        if value.is_ok() {
            input.shape.step(if lists_aliases { UNKNOWN } else { at }, Step::End(count));
        }
        value
    }
}

/// The fields of a struct, a tuple or a variant.
struct Fields<'i, 'de, 'a> {
    input: &'i mut Input<'de, 'a>,
    at: usize,
    /// Number of fields so far, and at most.
    count: usize,
    len: usize,
    /// Empty for a tuple.
    names: Names,
    may_deviate: bool,
    /// Part for the value of the last key.
    value_at: usize,
}

impl<'de> SeqAccess<'de> for Fields<'_, 'de, '_> {
    type Error = Error;

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let index = self.count;
        if index == self.len {
            return Ok(None);
        }
        self.count += 1;
        let at = match self.names {
            [] => self.input.shape.step(self.at, Step::Field(index, Name::None)),
            names => self.input.step_by_name(self.at, name_at(names, index), |name| Step::Field(index, name)),
        };
        if self.may_deviate {
            self.at = UNKNOWN;
        }
        seed.deserialize(Reader { input: self.input, at }).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.len - self.count)
    }
}

/// A derived struct.
impl<'de> MapAccess<'de> for Fields<'_, 'de, '_> {
    type Error = Error;

    fn next_key<K: Deserialize<'de>>(&mut self) -> Result<Option<K>> {
        let index = self.count;
        let identify = |index: u32| K::deserialize(U32Deserializer::<TraceError>::new(index)).ok();
        let Some(key) = u32::try_from(index).ok().and_then(identify) else { return Ok(None) };
        let identifier = mem::discriminant(&key);
        // Most structs map all further numbers to an identifier for unknown fields.
        if identify(u32::MAX).is_some_and(|unknown| mem::discriminant(&unknown) == identifier) {
            return Ok(None);
        }
        self.count += 1;
        let names = names_of(identifier, self.names, index);
        self.value_at = self.input.step_by_name(self.at, names, |name| Step::Field(index, name));
        Ok(Some(key))
    }

    /// Of derived code, only an enum with `#[serde(tag, content)]` calls this. Postcard cannot read its tag.
    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, _: S) -> Result<Option<S::Value>> {
        self.input.needs_description = true;
        Err(Error::UnsupportedDeserIdent)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        seed.deserialize(Reader { input: self.input, at: self.value_at })
    }
}

/// The elements of a list, or the entries of a map.
struct Elements<'i, 'de, 'a> {
    input: &'i mut Input<'de, 'a>,
    /// Part for each of them.
    at: usize,
    left: usize,
    may_deviate: bool,
    /// Name of the type of the first element, which is the one that the guide describes.
    first_type: Option<&'static str>,
}

impl<'de> Elements<'_, 'de, '_> {
    #[inline]
    fn read_element<S: DeserializeSeed<'de>>(&mut self, at: usize, seed: S) -> Result<Option<S::Value>> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        seed.deserialize(Reader { input: self.input, at }).map(Some)
    }

    fn read_value<S: DeserializeSeed<'de>>(&mut self, entry: usize, seed: S) -> Result<S::Value> {
        let at = self.input.shape.step(entry, Step::Field(1, Name::None));
        let value = seed.deserialize(Reader { input: self.input, at })?;
        self.input.shape.step(entry, Step::End(2));
        Ok(value)
    }

    /// Ends the list at a part. Elements that the visitor has left would be read as the next fields.
    fn end(&mut self, list: usize) {
        if self.left > 0 {
            self.input.shape.step(list, Step::End(0));
        }
    }
}

impl<'de> SeqAccess<'de> for Elements<'_, 'de, '_> {
    type Error = Error;

    #[inline]
    fn next_element<T: Deserialize<'de>>(&mut self) -> Result<Option<T>> {
        let name = type_name::<T>();
        let is_other_type = self.may_deviate && *self.first_type.get_or_insert(name) != name;
        self.read_element(if is_other_type { UNKNOWN } else { self.at }, PhantomData)
    }

    #[inline]
    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        // Seeds of one type can each read another type.
        let is_later = self.may_deviate && self.first_type.replace("").is_some();
        self.read_element(if is_later { UNKNOWN } else { self.at }, seed)
    }

    fn size_hint(&self) -> Option<usize> {
        // A peer chooses the length, and visitors allocate for it.
        (self.left <= self.input.len).then_some(self.left)
    }
}

impl<'de> MapAccess<'de> for Elements<'_, 'de, '_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>> {
        let Some(left) = self.left.checked_sub(1) else { return Ok(None) };
        self.left = left;
        let at = self.input.shape.step(self.at, Step::Field(0, Name::None));
        seed.deserialize(Reader { input: self.input, at }).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value> {
        // The visitor has seen the key, and may have chosen the type by it.
        self.read_value(if self.may_deviate { UNKNOWN } else { self.at }, seed)
    }

    fn next_entry_seed<K, V>(&mut self, key: K, value: V) -> Result<Option<(K::Value, V::Value)>>
    where
        K: DeserializeSeed<'de>,
        V: DeserializeSeed<'de>,
    {
        let Some(key) = self.next_key_seed(key)? else { return Ok(None) };
        Ok(Some((key, self.read_value(self.at, value)?)))
    }

    fn size_hint(&self) -> Option<usize> {
        SeqAccess::size_hint(self)
    }
}

struct Variants<'i, 'de, 'a> {
    reader: Reader<'i, 'de, 'a>,
    names: Names,
}

impl<'i, 'de, 'a> Variants<'i, 'de, 'a> {
    /// Reads the index of a variant. `names_of` returns the names of its identifier, and `name_of_other` its name if it
    /// stands for all unknown variants.
    fn select<S: DeserializeSeed<'de>>(
        self,
        seed: S,
        names_of: impl FnOnce(&S::Value, usize) -> Names,
        name_of_other: impl FnOnce(&S::Value) -> Option<&'static str>,
    ) -> Result<(S::Value, Reader<'i, 'de, 'a>)> {
        let Reader { input, at } = self.reader;
        let number: u32 = input.take()?;
        let index = number as usize;
        let identifier = seed.deserialize(U32Deserializer::<Error>::new(number));
        let names = match &identifier {
            Ok(identifier) if !input.shape.guide.lists_aliases(at, self.names) => names_of(identifier, index),
            _ => &[],
        };
        // The type may not read this variant at all, which does not keep it from sending it to a type that does.
        if identifier.is_err()
            && input.written.get(input.names).is_some_and(|name| !self.names.contains(name))
        {
            input.written = &[];
        }
        let content = input.step_by_name(at, names, |name| Step::Variant(index, name));
        let identifier = identifier?;
        if let Some(name) = name_of_other(&identifier) {
            input.shape.record_other(at, index, self.names, name);
        }
        Ok((identifier, Reader { input, at: content }))
    }
}

impl<'i, 'de, 'a> EnumAccess<'de> for Variants<'i, 'de, 'a> {
    type Error = Error;
    type Variant = Reader<'i, 'de, 'a>;

    fn variant<K: Deserialize<'de>>(self) -> Result<(K, Self::Variant)> {
        if !is_derived_identifier(type_name::<K>()) {
            return self.variant_seed(PhantomData);
        }
        let names = self.names;
        self.select(
            PhantomData,
            |identifier, index| names_of(mem::discriminant(identifier), names, index),
            |identifier| name_of_other(identifier, names),
        )
    }

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self::Variant)> {
        let names = self.names;
        self.select(seed, |_, index| name_at(names, index), |_| None)
    }
}

impl<'de> VariantAccess<'de> for Reader<'_, 'de, '_> {
    type Error = Error;

    fn unit_variant(self) -> Result<()> {
        self.input.shape.step(self.at, Step::End(0));
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value> {
        let at = self.input.shape.step(self.at, Step::Field(0, Name::None));
        let value = seed.deserialize(Reader { input: self.input, at })?;
        self.input.shape.step(self.at, Step::End(1));
        Ok(value)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value> {
        self.visit_fields(len, &[], visitor)
    }

    fn struct_variant<V: Visitor<'de>>(self, names: Names, visitor: V) -> Result<V::Value> {
        self.visit_fields(names.len(), names, visitor)
    }
}

macro_rules! plain {
    ($($method:ident $type:ident $plain:ident)*) => {$(
        #[inline]
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            self.input.shape.step(self.at, Step::Plain(Plain::$plain, stringify!($type)));
            self.input.postcard.$method(visitor)
        }
    )*};
}

/// Postcard rejects these.
macro_rules! unsupported {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            self.input.needs_description = true;
            self.input.postcard.$method(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Reader<'_, 'de, '_> {
    type Error = Error;

    plain! {
        deserialize_bool bool Bool
        deserialize_u8 u8 U8
        deserialize_u16 u16 Unsigned
        deserialize_u32 u32 Unsigned
        deserialize_u64 u64 Unsigned
        deserialize_u128 u128 Unsigned
        deserialize_i8 i8 I8
        deserialize_i16 i16 Signed
        deserialize_i32 i32 Signed
        deserialize_i64 i64 Signed
        deserialize_i128 i128 Signed
        deserialize_f32 f32 F32
        deserialize_f64 f64 F64
        deserialize_char char Char
        deserialize_str str Str
        deserialize_string str Str
    }

    unsupported! { deserialize_any deserialize_identifier deserialize_ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let bytes: Result<&[u8]> = self.input.take();
        self.input.shape.step(self.at, Step::Bytes(bytes.as_ref().map_or(0, |bytes| bytes.len())));
        visitor.visit_borrowed_bytes(bytes?)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let bytes: Result<&[u8]> = self.input.take();
        self.input.shape.step(self.at, Step::Bytes(bytes.as_ref().map_or(0, |bytes| bytes.len())));
        visitor.visit_bytes(bytes?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let tag = self.input.take::<u8>();
        let at = self.input.shape.step(self.at, Step::Option(tag == Ok(1)));
        match tag? {
            0 => visitor.visit_none(),
            1 => visitor.visit_some(Self { at, ..self }),
            _ => Err(DecodeError::BadOption.into()),
        }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.unit_variant()?;
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &'static str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let list = self.at;
        let mut elements = self.elements::<V>()?;
        visitor.visit_seq(&mut elements).inspect(|_| elements.end(list))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let list = self.at;
        let mut entries = self.elements::<V>()?;
        visitor.visit_map(&mut entries).inspect(|_| entries.end(list))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value> {
        self.visit_fields(len, &[], visitor)
    }

    fn deserialize_tuple_struct<V>(self, _: &'static str, len: usize, visitor: V) -> Result<V::Value>
    where
        V: Visitor<'de>,
    {
        self.visit_fields(len, &[], visitor)
    }

    fn deserialize_struct<V>(self, _: &'static str, names: Names, visitor: V) -> Result<V::Value>
    where
        V: Visitor<'de>,
    {
        self.visit_fields(names.len(), names, visitor)
    }

    fn deserialize_enum<V>(self, _: &'static str, names: Names, visitor: V) -> Result<V::Value>
    where
        V: Visitor<'de>,
    {
        visitor.visit_enum(Variants { reader: self, names })
    }
}
