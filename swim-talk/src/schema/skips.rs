//! Finds attributes of serde with which postcard encodes a value that it decodes as another one. A type's `Deserialize`
//! does not show them, so its values are checked: by a serializer without output, which the compiler mostly removes.

use alloc::format;
use alloc::string::String;
use core::fmt::{self, Display};

use serde::ser::{self, Serialize, Serializer};

use super::Schema;

impl Schema {
    /// Returns the attribute for which a value of this type may not arrive, and the remedy.
    pub(crate) fn find_skip<T: Serialize>(&self, value: &T) -> Option<String> {
        value.serialize(Check(&self.graph.enums)).err()?.0
    }
}

#[derive(Clone, Copy)]
struct Check<'a>(&'a [(&'static str, &'static [&'static str])]);

/// `None` for an error of the value, which its encoding reports.
#[derive(Debug)]
struct Skip(Option<String>);

impl Check<'_> {
    /// `Serialize` counts skipped variants, and `Deserialize` does not. Aliases only raise a position.
    fn variant(self, name: &str, index: u32, variant: &str) -> Result<Self, Skip> {
        let mut enums = self.0.iter().filter(|known| known.0 == name);
        if enums.any(|(_, variants)| variants.iter().take(index as usize).any(|&earlier| earlier == variant))
        {
            return Err(Skip(Some(format!(
                "{name}::{variant} would arrive as another variant, because an earlier one has #[serde(skip)] or \
                 #[serde(skip_deserializing)]: move that to the end of the enum, or use the format Json"
            ))));
        }
        Ok(self)
    }
}

macro_rules! plain {
    ($($method:ident($($type:ty)?))*) => {$(
        fn $method(self $(, _: $type)?) -> Result<(), Skip> {
            Ok(())
        }
    )*};
}

macro_rules! compound {
    ($($method:ident($($type:ty),*))*) => {$(
        fn $method(self $(, _: $type)*) -> Result<Self, Skip> {
            Ok(self)
        }
    )*};
}

type Name = &'static str;

impl Serializer for Check<'_> {
    type Ok = ();
    type Error = Skip;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    plain! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_f32(f32) serialize_f64(f64) serialize_bool(bool) serialize_char(char) serialize_str(&str)
        serialize_bytes(&[u8]) serialize_none() serialize_unit() serialize_unit_struct(Name)
    }

    compound! {
        serialize_seq(Option<usize>) serialize_map(Option<usize>) serialize_tuple(usize)
        serialize_tuple_struct(Name, usize) serialize_struct(Name, usize)
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn collect_str<T: Display + ?Sized>(self, _: &T) -> Result<(), Skip> {
        Ok(())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Skip> {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> Result<(), Skip> {
        value.serialize(self)
    }

    fn serialize_unit_variant(self, name: Name, index: u32, variant: Name) -> Result<(), Skip> {
        self.variant(name, index, variant).map(drop)
    }

    fn serialize_newtype_variant<T>(
        self,
        name: Name,
        index: u32,
        variant: Name,
        value: &T,
    ) -> Result<(), Skip>
    where
        T: Serialize + ?Sized,
    {
        value.serialize(self.variant(name, index, variant)?)
    }

    fn serialize_tuple_variant(self, name: Name, index: u32, variant: Name, _: usize) -> Result<Self, Skip> {
        self.variant(name, index, variant)
    }

    fn serialize_struct_variant(self, name: Name, index: u32, variant: Name, _: usize) -> Result<Self, Skip> {
        self.variant(name, index, variant)
    }
}

macro_rules! parts {
    ($($trait:ident: $($method:ident($($key:ty)?))+ $(, $skip:ident)?;)*) => {$(
        impl ser::$trait for Check<'_> {
            type Ok = ();
            type Error = Skip;

            $(fn $method<T: Serialize + ?Sized>(&mut self $(, _: $key)?, value: &T) -> Result<(), Skip> {
                value.serialize(*self)
            })+

            $(fn $skip(&mut self, field: Name) -> Result<(), Skip> {
                Err(Skip(Some(format!(
                    "the field {field} is left out by #[serde(skip_serializing_if)], which Postcard cannot decode: \
                     remove the attribute, or use the format Json"
                ))))
            })?

            fn end(self) -> Result<(), Skip> {
                Ok(())
            }
        }
    )*};
}

parts! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key() serialize_value();
    SerializeStruct: serialize_field(Name), skip_field;
    SerializeStructVariant: serialize_field(Name), skip_field;
}

impl Display for Skip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.as_deref().unwrap_or("the value cannot be serialized"))
    }
}

impl core::error::Error for Skip {}

impl ser::Error for Skip {
    fn custom<T: Display>(_: T) -> Self {
        Self(None)
    }
}
