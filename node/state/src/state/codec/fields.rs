//! Protobuf-compatible encoding of ordinary Rust types, built on the primitives of `prost`.
//!
//! Field numbers are declared next to each type with `message!`, `choice!` or `numbers!`. The `prost` derive is not used, because it
//! supports neither enum variants with zero or several fields nor types from crates that do not depend on `prost`. Every type would need a
//! mirror type and conversions in both directions.
//!
//! A decoder skips unknown fields, so a field can be added at any time. A field that must not be skipped needs a feature level
//! (`state::level`). An unknown enum variant is never skipped and is an error. Fields are written in number order and default values are
//! omitted, so equal values encode to equal bytes. The digest depends on this, which also rules out maps. A field number is never reused.

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{
    DecodeContext, WireType, check_wire_type, decode_key, decode_varint, encode_key, encode_varint, encoded_len_varint, key_len, skip_field,
};

use super::{DecodeError, FORMAT, Outline};

/// A type that can be encoded as a field.
pub(crate) trait Field: Sized + PartialEq {
    /// The default for an absent field, which is omitted when encoding. `None` if the field is required.
    fn missing() -> Option<Self> {
        None
    }

    /// Encodes the value as field `number`.
    fn put(&self, number: u32, output: &mut Output);

    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError>;

    /// Decodes into `slot`, which holds the previous occurrence of the same field number, if any.
    fn take_into(slot: &mut Option<Self>, wire: WireType, bytes: &mut Bytes) -> Result<(), DecodeError> {
        *slot = Some(Self::take(wire, bytes)?);
        Ok(())
    }

    fn outline(&self) -> Outline {
        Outline::Opaque
    }
}

/// A length-delimited field: a nested message, a string or bytes.
pub trait Message: Sized + PartialEq {
    fn missing() -> Option<Self> {
        None
    }

    fn put_body(&self, output: &mut Output);

    /// Decodes until `left` bytes remain.
    fn take_body(bytes: &mut Bytes, left: usize) -> Result<Self, DecodeError>;

    fn outline(&self) -> Outline {
        Outline::Opaque
    }
}

/// The destination of encoded fields. Without a buffer it only measures their size, which a length prefix needs in advance.
pub struct Output<'b> {
    bytes: Option<&'b mut Vec<u8>>,
    len: usize,
}

impl Output<'_> {
    fn count(write: impl Fn(&mut Output)) -> usize {
        let mut output = Output { bytes: None, len: 0 };
        write(&mut output);
        output.len
    }

    /// Writes a field key and a varint, which is either the value or the length of what follows.
    fn put_number(&mut self, number: u32, wire: WireType, value: u64) {
        match &mut self.bytes {
            Some(bytes) => {
                encode_key(number, wire, bytes);
                encode_varint(value, bytes);
            }
            None => self.len += key_len(number) + encoded_len_varint(value),
        }
    }

    pub(crate) fn put_slice(&mut self, slice: &[u8]) {
        match &mut self.bytes {
            Some(bytes) => bytes.extend_from_slice(slice),
            None => self.len += slice.len(),
        }
    }

    /// Writes a length-delimited field.
    pub(crate) fn put_nested(&mut self, number: u32, body: impl Fn(&mut Output)) {
        let length = Output::count(&body);
        self.put_number(number, WireType::LengthDelimited, length as u64);
        match self.bytes {
            Some(_) => body(self),
            None => self.len += length,
        }
    }
}

/// Encodes the format byte followed by the message.
pub fn encode(message: &impl Message) -> Bytes {
    let length = Output::count(|output| message.put_body(output));
    let mut bytes = Vec::with_capacity(1 + length);
    bytes.put_u8(FORMAT);
    message.put_body(&mut Output {
        bytes: Some(&mut bytes),
        len: 0,
    });
    Bytes::from(bytes)
}

/// Decodes the output of `encode`. Byte fields share the memory of `bytes`. `what` names the message in errors.
pub fn decode<M: Message>(what: &'static str, bytes: &Bytes) -> Result<M, DecodeError> {
    match bytes.first().copied() {
        Some(FORMAT) => M::take_body(&mut bytes.slice(1..), 0),
        None => Err(DecodeError::Truncated { field: what }),
        Some(found) => Err(DecodeError::UnsupportedFormat {
            what,
            found,
            supported: FORMAT,
        }),
    }
}

pub(crate) fn put_field<T: Field>(number: u32, field: &T, output: &mut Output) {
    if T::missing().as_ref() != Some(field) {
        field.put(number, output);
    }
}

/// Reads a length prefix and returns the number of bytes that remain after the field.
pub(crate) fn take_head(wire: WireType, bytes: &mut Bytes) -> Result<usize, DecodeError> {
    check_wire_type(WireType::LengthDelimited, wire)?;
    let length = usize::try_from(decode_varint(bytes)?).ok();
    length
        .and_then(|length| bytes.len().checked_sub(length))
        .ok_or(DecodeError::Truncated { field: "a field" })
}

/// Calls `take` for each field until `left` bytes remain.
pub(crate) fn each_field(
    bytes: &mut Bytes,
    left: usize,
    mut take: impl FnMut(u32, WireType, &mut Bytes) -> Result<(), DecodeError>,
) -> Result<(), DecodeError> {
    while bytes.len() > left {
        let (number, wire) = decode_key(bytes)?;
        take(number, wire, bytes)?;
    }
    if bytes.len() < left {
        return Err(DecodeError::Truncated { field: "a message" });
    }
    Ok(())
}

/// Skips an unknown field.
pub(crate) fn skip(number: u32, wire: WireType, bytes: &mut Bytes) -> Result<(), DecodeError> {
    Ok(skip_field(wire, number, bytes, DecodeContext::default())?)
}

pub(crate) fn present<T: Field>(field: &'static str, value: Option<T>) -> Result<T, DecodeError> {
    value.or_else(T::missing).ok_or(DecodeError::Missing { field })
}

impl<M: Message> Field for M {
    fn missing() -> Option<Self> {
        M::missing()
    }

    fn put(&self, number: u32, output: &mut Output) {
        output.put_nested(number, |output| self.put_body(output));
    }

    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        let left = take_head(wire, bytes)?;
        M::take_body(bytes, left)
    }

    fn outline(&self) -> Outline {
        Message::outline(self)
    }
}

impl<M: Message> Message for Box<M> {
    fn put_body(&self, output: &mut Output) {
        M::put_body(self, output);
    }

    fn take_body(bytes: &mut Bytes, left: usize) -> Result<Self, DecodeError> {
        M::take_body(bytes, left).map(Box::new)
    }

    fn outline(&self) -> Outline {
        Message::outline(&**self)
    }
}

/// `Some` is always encoded, even if the value is 0 or empty.
impl<T: Field> Field for Option<T> {
    fn missing() -> Option<Self> {
        Some(None)
    }

    fn put(&self, number: u32, output: &mut Output) {
        if let Some(value) = self {
            value.put(number, output);
        }
    }

    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        T::take(wire, bytes).map(Some)
    }

    fn outline(&self) -> Outline {
        self.as_ref().map_or(Outline::Absent, T::outline)
    }
}

/// Encoded as a repeated field.
impl<T: Field> Field for Vec<T> {
    fn missing() -> Option<Self> {
        Some(Vec::new())
    }

    fn put(&self, number: u32, output: &mut Output) {
        for item in self {
            item.put(number, output);
        }
    }

    /// Allocates for one item, because most lists have no more.
    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(vec![T::take(wire, bytes)?])
    }

    fn take_into(slot: &mut Option<Self>, wire: WireType, bytes: &mut Bytes) -> Result<(), DecodeError> {
        match slot {
            Some(items) => items.push(T::take(wire, bytes)?),
            None => *slot = Some(Self::take(wire, bytes)?),
        }
        Ok(())
    }

    fn outline(&self) -> Outline {
        Outline::List(self.iter().map(T::outline).collect())
    }
}

impl Field for u64 {
    fn missing() -> Option<Self> {
        Some(0)
    }

    fn put(&self, number: u32, output: &mut Output) {
        output.put_number(number, WireType::Varint, *self);
    }

    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        check_wire_type(WireType::Varint, wire)?;
        Ok(decode_varint(bytes)?)
    }

    fn outline(&self) -> Outline {
        Outline::Number((*self).into())
    }
}

impl Field for u32 {
    fn missing() -> Option<Self> {
        Some(0)
    }

    fn put(&self, number: u32, output: &mut Output) {
        u64::from(*self).put(number, output);
    }

    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        let value = u64::take(wire, bytes)?;
        u32::try_from(value).map_err(|_| DecodeError::InvalidValue { field: "u32", value })
    }

    fn outline(&self) -> Outline {
        Outline::Number((*self).into())
    }
}

/// Zigzag-encoded, so that small negative values are short too.
impl Field for i64 {
    fn missing() -> Option<Self> {
        Some(0)
    }

    fn put(&self, number: u32, output: &mut Output) {
        let zigzag = (self << 1) ^ (self >> 63);
        zigzag.cast_unsigned().put(number, output);
    }

    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        let zigzag = u64::take(wire, bytes)?;
        Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
    }

    fn outline(&self) -> Outline {
        Outline::Number((*self).into())
    }
}

impl Field for bool {
    fn missing() -> Option<Self> {
        Some(false)
    }

    fn put(&self, number: u32, output: &mut Output) {
        u64::from(*self).put(number, output);
    }

    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(u64::take(wire, bytes)? != 0)
    }

    fn outline(&self) -> Outline {
        Outline::Flag(*self)
    }
}

impl Message for String {
    fn missing() -> Option<Self> {
        Some(String::new())
    }

    fn put_body(&self, output: &mut Output) {
        output.put_slice(self.as_bytes());
    }

    fn take_body(bytes: &mut Bytes, left: usize) -> Result<Self, DecodeError> {
        let length = bytes.len() - left;
        let text = bytes.get(..length).and_then(|text| std::str::from_utf8(text).ok());
        let text = text.ok_or(DecodeError::InvalidUtf8 { field: "a string" })?.to_owned();
        bytes.advance(length);
        Ok(text)
    }

    fn outline(&self) -> Outline {
        Outline::Text(self.clone())
    }
}

/// Encoded as 16 big-endian bytes.
impl Message for u128 {
    fn put_body(&self, output: &mut Output) {
        output.put_slice(&self.to_be_bytes());
    }

    fn take_body(bytes: &mut Bytes, left: usize) -> Result<Self, DecodeError> {
        match bytes.len() - left {
            16 => Ok(bytes.get_u128()),
            length => Err(DecodeError::InvalidValue {
                field: "length of a hash",
                value: length as u64,
            }),
        }
    }

    fn outline(&self) -> Outline {
        Outline::Bits(*self)
    }
}

impl Message for Bytes {
    fn missing() -> Option<Self> {
        Some(Bytes::new())
    }

    fn put_body(&self, output: &mut Output) {
        output.put_slice(self);
    }

    fn take_body(bytes: &mut Bytes, left: usize) -> Result<Self, DecodeError> {
        Ok(bytes.split_to(bytes.len() - left))
    }

    fn outline(&self) -> Outline {
        Outline::Bytes(self.clone())
    }
}

/// Implements `Message` for a tuple, for messages without a named type, such as a number, a list or a pair.
macro_rules! tuple {
    ($($number:literal = $field:ident: $type:ident),*) => {
        impl<$($type: Field),*> Message for ($($type,)*) {
            fn put_body(&self, output: &mut Output) {
                let ($($field,)*) = self;
                $(put_field($number, $field, output);)*
            }

            fn take_body(bytes: &mut Bytes, left: usize) -> Result<Self, DecodeError> {
                $(let mut $field = None;)*
                each_field(bytes, left, |number, wire, bytes| match number {
                    $($number => $type::take_into(&mut $field, wire, bytes),)*
                    _ => skip(number, wire, bytes),
                })?;
                Ok(($(present(stringify!($field), $field)?,)*))
            }

            fn outline(&self) -> Outline {
                let ($($field,)*) = self;
                Outline::List(vec![$(Field::outline($field)),*])
            }
        }
    };
}

tuple!(1 = value: A);
tuple!(1 = first: A, 2 = second: B);
tuple!(1 = first: A, 2 = second: B, 3 = third: C, 4 = fourth: D, 5 = fifth: E);
