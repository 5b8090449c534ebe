//! Decoding of values in every format: [`Reader`], a serde deserializer.

use serde::de::{
    self, DeserializeSeed, EnumAccess, IntoDeserializer, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};

use super::{Format, SINCE, ValueError};

/// Decodes values from the start of `input`.
#[derive(Debug)]
pub(super) struct Reader<'de> {
    pub(super) input: &'de [u8],
    format: Format,
}

impl<'de> Reader<'de> {
    pub(super) fn new(format: Format, input: &'de [u8]) -> Self {
        Self { input, format }
    }

    fn byte(&mut self) -> Result<u8, ValueError> {
        let (&first, rest) = self.input.split_first().ok_or(ValueError::End)?;
        self.input = rest;
        Ok(first)
    }

    fn take(&mut self, len: usize) -> Result<&'de [u8], ValueError> {
        let (taken, rest) = self.input.split_at_checked(len).ok_or(ValueError::End)?;
        self.input = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], ValueError> {
        let (taken, rest) = self.input.split_first_chunk().ok_or(ValueError::End)?;
        self.input = rest;
        Ok(*taken)
    }

    fn varint(&mut self) -> Result<u64, ValueError> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.byte()?;
            let bits = u64::from(byte & 0x7f);
            let placed = bits << shift;
            if placed >> shift != bits {
                return Err(ValueError::Number);
            }
            number |= placed;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(ValueError::Number)
    }

    fn unsigned<T: TryFrom<u64>>(&mut self) -> Result<T, ValueError> {
        T::try_from(self.varint()?).map_err(|_| ValueError::Number)
    }

    fn signed<T: TryFrom<i64>>(&mut self) -> Result<T, ValueError> {
        let number = self.varint()?;
        let magnitude = (number >> 1).cast_signed();
        let number = if number & 1 == 0 { magnitude } else { !magnitude };
        T::try_from(number).map_err(|_| ValueError::Number)
    }

    fn flag(&mut self) -> Result<bool, ValueError> {
        match self.byte()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(ValueError::Flag),
        }
    }

    fn bytes(&mut self) -> Result<&'de [u8], ValueError> {
        let len = self.unsigned()?;
        self.take(len)
    }

    fn str(&mut self) -> Result<&'de str, ValueError> {
        std::str::from_utf8(self.bytes()?).map_err(|_| ValueError::Text)
    }

    /// Reads a struct. In format 1 these are the fields that it had at that time. In later formats
    /// they come after their length, so only as many are read as were written, and fields that this
    /// version does not know are skipped.
    fn fields<V: Visitor<'de>>(
        &mut self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        let mut framed;
        let values = match self.format {
            Format::One => {
                let left = fields.iter().filter(|field| !field.contains(SINCE)).count();
                Values { reader: self, left: Some(left) }
            }
            Format::Two => {
                framed = Self::new(self.format, self.bytes()?);
                Values { reader: &mut framed, left: None }
            }
        };
        visitor.visit_seq(values)
    }
}

macro_rules! read {
    ($($method:ident $visit:ident $read:ident;)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
            visitor.$visit(self.$read()?)
        })*
    };
}

impl<'de> de::Deserializer<'de> for &mut Reader<'de> {
    type Error = ValueError;

    read! {
        deserialize_bool visit_bool flag;
        deserialize_i16 visit_i16 signed;
        deserialize_i32 visit_i32 signed;
        deserialize_i64 visit_i64 signed;
        deserialize_u8 visit_u8 byte;
        deserialize_u16 visit_u16 unsigned;
        deserialize_u32 visit_u32 unsigned;
        deserialize_u64 visit_u64 unsigned;
        deserialize_str visit_borrowed_str str;
        deserialize_string visit_borrowed_str str;
        deserialize_bytes visit_borrowed_bytes bytes;
        deserialize_byte_buf visit_borrowed_bytes bytes;
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, ValueError> {
        Err(ValueError::NotDescribed)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, ValueError> {
        Err(ValueError::NotDescribed)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, ValueError> {
        Err(ValueError::NotDescribed)
    }

    fn deserialize_i8<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        visitor.visit_i8(self.byte()?.cast_signed())
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        visitor.visit_f32(f32::from_le_bytes(self.array()?))
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        visitor.visit_f64(f64::from_le_bytes(self.array()?))
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        let mut chars = self.str()?.chars();
        match (chars.next(), chars.next()) {
            (Some(one), None) => visitor.visit_char(one),
            (None, _) | (Some(_), Some(_)) => Err(ValueError::Text),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        if self.flag()? { visitor.visit_some(self) } else { visitor.visit_none() }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        visitor.visit_unit()
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        let left = self.unsigned()?;
        visitor.visit_seq(Values { reader: self, left: Some(left) })
    }

    fn deserialize_tuple<V: Visitor<'de>>(
        self,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        visitor.visit_seq(Values { reader: self, left: Some(len) })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, ValueError> {
        let left = self.unsigned()?;
        visitor.visit_map(Values { reader: self, left: Some(left) })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        self.fields(fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        visitor.visit_enum(Variant { reader: self, name, known: variants.len() })
    }
}

/// Consecutive values. One type serves all formats, because the code that reads a struct is
/// compiled once for each such type.
struct Values<'r, 'de> {
    reader: &'r mut Reader<'de>,
    /// How many are left; `None` if they go on to the end of the input.
    left: Option<usize>,
}

impl Values<'_, '_> {
    /// Counts the next value. Returns whether there is one.
    fn advance(&mut self) -> bool {
        match &mut self.left {
            None => !self.reader.input.is_empty(),
            Some(0) => false,
            Some(left) => {
                *left -= 1;
                true
            }
        }
    }
}

impl<'de> SeqAccess<'de> for Values<'_, 'de> {
    type Error = ValueError;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, ValueError> {
        if !self.advance() {
            return Ok(None);
        }
        seed.deserialize(&mut *self.reader).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        self.left
    }
}

impl<'de> MapAccess<'de> for Values<'_, 'de> {
    type Error = ValueError;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, ValueError> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(
        &mut self,
        seed: V,
    ) -> Result<V::Value, ValueError> {
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        self.left
    }
}

/// A variant of an enum.
struct Variant<'r, 'de> {
    reader: &'r mut Reader<'de>,
    name: &'static str,
    known: usize,
}

impl<'r, 'de> EnumAccess<'de> for Variant<'r, 'de> {
    type Error = ValueError;
    type Variant = &'r mut Reader<'de>;

    fn variant_seed<V: DeserializeSeed<'de>>(
        self,
        seed: V,
    ) -> Result<(V::Value, Self::Variant), ValueError> {
        let index: u32 = self.reader.unsigned()?;
        if usize::try_from(index).is_ok_and(|index| index >= self.known) {
            return Err(ValueError::UnknownVariant { name: self.name, index });
        }
        let value = seed.deserialize(IntoDeserializer::<ValueError>::into_deserializer(index))?;
        Ok((value, self.reader))
    }
}

impl<'de> VariantAccess<'de> for &mut Reader<'de> {
    type Error = ValueError;

    fn unit_variant(self) -> Result<(), ValueError> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(
        self,
        seed: T,
    ) -> Result<T::Value, ValueError> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(
        self,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        de::Deserializer::deserialize_tuple(self, len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, ValueError> {
        self.fields(fields, visitor)
    }
}
