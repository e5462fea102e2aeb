//! Messages with numbered fields, read and written as the Rust types that they are.
//!
//! In: a list beside the type that gives each field its number ([`message!`], [`choice!`], [`numbers!`]). Out: protobuf's own bytes, by
//! `prost`'s functions. Absent by design: types that mirror others. prost's own derive knows neither an enum whose variants have no or
//! several fields nor a type of a crate that knows no prost, so each type would be there twice, with a way there and a way back.
//!
//! A reader skips fields that it does not know, so a field may be added at any time; what must not be skipped belongs to a feature level
//! (`state::level`). A variant of a choice is never skipped: one that is not known is an error. Fields are written in the order of their
//! numbers and none that has the value which a reader takes when it is missing, so equal values are equal bytes: the digest counts on that.
//! No maps, therefore. A number is never used twice, whatever becomes of its field.

use bytes::{Buf, BufMut, Bytes};
use prost::encoding::{
    DecodeContext, WireType, check_wire_type, decode_key, decode_varint, encode_key, encode_varint, encoded_len_varint, key_len, skip_field,
};

use super::{DecodeError, FORMAT};

/// What can be a field.
pub(crate) trait Field: Sized + PartialEq {
    /// What a reader takes when the field is missing, and so is not written; none when it must be there.
    fn missing() -> Option<Self> {
        None
    }

    /// Writes it under this number.
    fn put(&self, number: u32, output: &mut Output);

    /// Reads it.
    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError>;

    /// Reads it into a place that is empty, or has what came before under the same number.
    fn take_into(slot: &mut Option<Self>, wire: WireType, bytes: &mut Bytes) -> Result<(), DecodeError> {
        *slot = Some(Self::take(wire, bytes)?);
        Ok(())
    }
}

/// What is a field with its length before it: a message has fields of its own, a text or a value has bytes.
pub(crate) trait Message: Sized + PartialEq {
    fn missing() -> Option<Self> {
        None
    }

    fn put_body(&self, output: &mut Output);

    /// Reads until so many bytes are left.
    fn take_body(bytes: &mut Bytes, left: usize) -> Result<Self, DecodeError>;
}

/// Where fields are written. Without bytes they are only counted: a length stands before what it is the length of.
pub(crate) struct Output<'b> {
    bytes: Option<&'b mut Vec<u8>>,
    len: usize,
}

impl Output<'_> {
    fn count(write: impl Fn(&mut Output)) -> usize {
        let mut output = Output { bytes: None, len: 0 };
        write(&mut output);
        output.len
    }

    /// The number of a field, and a number: its value, or the length of what follows.
    fn put_number(&mut self, number: u32, wire: WireType, value: u64) {
        match &mut self.bytes {
            Some(bytes) => {
                encode_key(number, wire, bytes);
                encode_varint(value, bytes);
            }
            None => self.len += key_len(number) + encoded_len_varint(value),
        }
    }

    fn put_slice(&mut self, slice: &[u8]) {
        match &mut self.bytes {
            Some(bytes) => bytes.extend_from_slice(slice),
            None => self.len += slice.len(),
        }
    }

    /// A field with its length before it.
    pub(crate) fn put_nested(&mut self, number: u32, body: impl Fn(&mut Output)) {
        let length = Output::count(&body);
        self.put_number(number, WireType::LengthDelimited, length as u64);
        match self.bytes {
            Some(_) => body(self),
            None => self.len += length,
        }
    }
}

/// The format byte, then the message.
pub(crate) fn encode(message: &impl Message) -> Bytes {
    let length = Output::count(|output| message.put_body(output));
    let mut bytes = Vec::with_capacity(1 + length);
    bytes.put_u8(FORMAT);
    message.put_body(&mut Output {
        bytes: Some(&mut bytes),
        len: 0,
    });
    Bytes::from(bytes)
}

/// Reads it back. Byte fields share the memory of `bytes`.
///
/// # Errors
/// When there is no byte, when it is of another format, or when what follows is no such message.
pub(crate) fn decode<M: Message>(what: &'static str, bytes: &Bytes) -> Result<M, DecodeError> {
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

/// Reads the length of what follows: how many bytes are left behind it.
pub(crate) fn take_head(wire: WireType, bytes: &mut Bytes) -> Result<usize, DecodeError> {
    check_wire_type(WireType::LengthDelimited, wire)?;
    let length = usize::try_from(decode_varint(bytes)?).ok();
    length
        .and_then(|length| bytes.len().checked_sub(length))
        .ok_or(DecodeError::Truncated { field: "a field" })
}

/// Hands each field to `take`, until so many bytes are left.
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

/// Passes over a field that is not known.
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
}

impl<M: Message> Message for Box<M> {
    fn put_body(&self, output: &mut Output) {
        M::put_body(self, output);
    }

    fn take_body(bytes: &mut Bytes, left: usize) -> Result<Self, DecodeError> {
        M::take_body(bytes, left).map(Box::new)
    }
}

/// Written whenever there is one, be it 0 or empty.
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
}

/// One field after the other under the same number.
impl<T: Field> Field for Vec<T> {
    fn missing() -> Option<Self> {
        Some(Vec::new())
    }

    fn put(&self, number: u32, output: &mut Output) {
        for item in self {
            item.put(number, output);
        }
    }

    /// Room for one: most lists have no more.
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
}

/// Small ones take few bytes, be they above 0 or below.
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
        let text = text.ok_or(DecodeError::InvalidUtf8 { field: "a text" })?.to_owned();
        bytes.advance(length);
        Ok(text)
    }
}

/// Sixteen bytes.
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
}

/// A message without a type of its own: a row that is a number or a list, or a pair.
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
        }
    };
}

tuple!(1 = value: A);
tuple!(1 = first: A, 2 = second: B);
tuple!(1 = first: A, 2 = second: B, 3 = third: C, 4 = fourth: D, 5 = fifth: E);
