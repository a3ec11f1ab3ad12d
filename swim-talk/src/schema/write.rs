//! A serializer that reports the steps of a value to an observer.

use core::fmt::Display;
use core::mem;

use serde::ser::{self, Serialize, Serializer};
use swim_codec::postcard_error::Encoding as Error;

use super::parse::Plain;
use super::shape::{Name, Step};

pub(super) type Result<T> = core::result::Result<T, Error>;

/// Runs the `Serialize` of a value, beginning at a position.
#[inline]
pub(super) fn observe<T: Serialize, O: Observer>(value: &T, observer: &mut O, at: O::At) -> Result<()> {
    value.serialize(Writer { observer, at })
}

pub(super) trait Observer {
    /// A position in the value.
    type At: Copy;
    /// Set if it observes a value as a text format sees it, which needs no lengths.
    const IS_TEXT: bool = false;

    /// Takes a step, and returns the position to which it leads.
    fn step(&mut self, at: Self::At, step: Step) -> Result<Self::At>;

    /// Receives a plain value, a length or a discriminant.
    fn write<T: Serialize + ?Sized>(&mut self, _at: Self::At, _value: &T) -> Result<()> {
        Ok(())
    }

    fn skip(&mut self, _field: &'static str) {}

    fn on_float(&mut self, _at: Self::At, _value: f64) {}
}

/// Serializer of one value.
struct Writer<'o, O: Observer> {
    observer: &'o mut O,
    at: O::At,
}

/// Serializer of the fields, elements or entries of a value.
struct Children<'o, O: Observer> {
    observer: &'o mut O,
    at: O::At,
    /// Number of fields so far.
    count: usize,
}

impl<'o, O: Observer> Writer<'o, O> {
    /// Writes what a step encodes, and returns the serializer of what follows in it.
    #[inline(always)]
    fn enter<T: Serialize + ?Sized>(self, step: Step, value: &T) -> Result<Self> {
        let at = self.observer.step(self.at, step)?;
        self.observer.write(self.at, value)?;
        Ok(Self { at, ..self })
    }

    #[inline(always)]
    fn variant(self, index: u32, name: &'static str) -> Result<Children<'o, O>> {
        self.enter(Step::Variant(index as usize, Name::One(name)), &index).map(Self::children)
    }

    #[inline]
    fn children(self) -> Children<'o, O> {
        Children { observer: self.observer, at: self.at, count: 0 }
    }
}

impl<O: Observer> Children<'_, O> {
    #[inline(always)]
    fn field<T: Serialize + ?Sized>(&mut self, name: Name, value: &T) -> Result<()> {
        let at = self.observer.step(self.at, Step::Field(self.count, name))?;
        self.count += 1;
        value.serialize(Writer { observer: self.observer, at })
    }

    #[inline(always)]
    fn end_fields(&mut self) -> Result<()> {
        self.observer.step(self.at, Step::End(mem::take(&mut self.count))).map(drop)
    }
}

/// Bytes that serialize as one value, and not as a list.
struct RawBytes<'a>(&'a [u8]);

impl Serialize for RawBytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> core::result::Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

macro_rules! plain {
    ($($method:ident $type:ident $plain:ident)*) => {$(
        #[inline]
        fn $method(self, value: $type) -> Result<()> {
            self.enter(Step::Plain(Plain::$plain, stringify!($type)), &value).map(drop)
        }
    )*};
}

type Text = &'static str;

impl<'o, O: Observer> Serializer for Writer<'o, O> {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Children<'o, O>;
    type SerializeTuple = Children<'o, O>;
    type SerializeTupleStruct = Children<'o, O>;
    type SerializeTupleVariant = Children<'o, O>;
    type SerializeMap = Children<'o, O>;
    type SerializeStruct = Children<'o, O>;
    type SerializeStructVariant = Children<'o, O>;

    plain! {
        serialize_bool bool Bool
        serialize_u8 u8 U8
        serialize_u16 u16 Unsigned
        serialize_u32 u32 Unsigned
        serialize_u64 u64 Unsigned
        serialize_u128 u128 Unsigned
        serialize_i8 i8 I8
        serialize_i16 i16 Signed
        serialize_i32 i32 Signed
        serialize_i64 i64 Signed
        serialize_i128 i128 Signed
        serialize_char char Char
    }

    fn is_human_readable(&self) -> bool {
        O::IS_TEXT
    }

    #[inline]
    fn serialize_f32(self, value: f32) -> Result<()> {
        self.observer.on_float(self.at, value.into());
        self.enter(Step::Plain(Plain::F32, "f32"), &value).map(drop)
    }

    #[inline]
    fn serialize_f64(self, value: f64) -> Result<()> {
        self.observer.on_float(self.at, value);
        self.enter(Step::Plain(Plain::F64, "f64"), &value).map(drop)
    }

    #[inline]
    fn serialize_str(self, value: &str) -> Result<()> {
        self.enter(Step::Plain(Plain::Str, "str"), value).map(drop)
    }

    fn collect_str<T: Display + ?Sized>(self, value: &T) -> Result<()> {
        self.enter(Step::Plain(Plain::Str, "str"), &format_args!("{value}")).map(drop)
    }

    #[inline]
    fn serialize_bytes(self, value: &[u8]) -> Result<()> {
        self.enter(Step::Bytes(value.len()), &RawBytes(value)).map(drop)
    }

    #[inline]
    fn serialize_none(self) -> Result<()> {
        self.enter(Step::Option(false), &false).map(drop)
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<()> {
        value.serialize(self.enter(Step::Option(true), &true)?)
    }

    #[inline]
    fn serialize_unit(self) -> Result<()> {
        self.children().end_fields()
    }

    #[inline]
    fn serialize_unit_struct(self, _: Text) -> Result<()> {
        self.serialize_unit()
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Text, value: &T) -> Result<()> {
        value.serialize(self)
    }

    #[inline]
    fn serialize_seq(self, len: Option<usize>) -> Result<Children<'o, O>> {
        let len = len.or(O::IS_TEXT.then_some(0)).ok_or(Error::SeqLengthUnknown)?;
        self.enter(Step::List(len), &len).map(Self::children)
    }

    #[inline]
    fn serialize_map(self, len: Option<usize>) -> Result<Children<'o, O>> {
        self.serialize_seq(len)
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<Children<'o, O>> {
        Ok(self.children())
    }

    #[inline]
    fn serialize_tuple_struct(self, _: Text, _: usize) -> Result<Children<'o, O>> {
        Ok(self.children())
    }

    #[inline]
    fn serialize_struct(self, _: Text, _: usize) -> Result<Children<'o, O>> {
        Ok(self.children())
    }

    #[inline]
    fn serialize_unit_variant(self, _: Text, index: u32, name: Text) -> Result<()> {
        self.variant(index, name)?.end_fields()
    }

    #[inline]
    fn serialize_newtype_variant<T>(self, _: Text, index: u32, name: Text, value: &T) -> Result<()>
    where
        T: Serialize + ?Sized,
    {
        let mut fields = self.variant(index, name)?;
        fields.field(Name::None, value)?;
        fields.end_fields()
    }

    #[inline]
    fn serialize_tuple_variant(self, _: Text, index: u32, name: Text, _: usize) -> Result<Children<'o, O>> {
        self.variant(index, name)
    }

    #[inline]
    fn serialize_struct_variant(self, _: Text, index: u32, name: Text, _: usize) -> Result<Children<'o, O>> {
        self.variant(index, name)
    }
}

impl<O: Observer> ser::SerializeSeq for Children<'_, O> {
    type Ok = ();
    type Error = Error;

    #[inline]
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        value.serialize(Writer { observer: self.observer, at: self.at })
    }

    #[inline]
    fn end(self) -> Result<()> {
        Ok(())
    }
}

impl<O: Observer> ser::SerializeMap for Children<'_, O> {
    type Ok = ();
    type Error = Error;

    #[inline]
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<()> {
        self.field(Name::None, key)
    }

    #[inline]
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
        self.field(Name::None, value)?;
        self.end_fields()
    }

    #[inline]
    fn end(self) -> Result<()> {
        Ok(())
    }
}

macro_rules! tuples {
    ($($trait:ident $method:ident)*) => {$(
        impl<O: Observer> ser::$trait for Children<'_, O> {
            type Ok = ();
            type Error = Error;

            #[inline]
            fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<()> {
                self.field(Name::None, value)
            }

            #[inline]
            fn end(mut self) -> Result<()> {
                self.end_fields()
            }
        }
    )*};
}

tuples! { SerializeTuple serialize_element SerializeTupleStruct serialize_field SerializeTupleVariant serialize_field }

macro_rules! structs {
    ($($trait:ident)*) => {$(
        impl<O: Observer> ser::$trait for Children<'_, O> {
            type Ok = ();
            type Error = Error;

            // Inlined, so that the name is compared as a constant.
            #[inline(always)]
            fn serialize_field<T: Serialize + ?Sized>(&mut self, name: Text, value: &T) -> Result<()> {
                self.field(Name::One(name), value)
            }

            fn skip_field(&mut self, name: Text) -> Result<()> {
                self.observer.skip(name);
                Ok(())
            }

            #[inline]
            fn end(mut self) -> Result<()> {
                self.end_fields()
            }
        }
    )*};
}

structs! { SerializeStruct SerializeStructVariant }
