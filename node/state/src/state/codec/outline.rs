//! The structure of a message, with the names of its fields, for `kvnode dump-log`.
//!
//! `message!`, `choice!` and `numbers!` derive it from the same list as the encoding. An outline still holds values and salts, so its
//! reader decides which text and bytes to print.

use bytes::Bytes;

#[derive(Debug)]
pub enum Outline {
    /// `None`, or the default variant of a choice.
    Absent,
    /// A type whose encoding is written by hand, unless it gives an outline. The hashes of passwords and tokens give none.
    Opaque,
    Flag(bool),
    Number(i128),
    /// An id, a hash or a salt.
    Bits(u128),
    Text(String),
    Bytes(Bytes),
    /// The name of a variant.
    Name(&'static str),
    List(Vec<Outline>),
    Fields(Vec<(&'static str, Outline)>),
    /// The name of a variant, and its fields.
    Variant(&'static str, Vec<(&'static str, Outline)>),
}

impl Outline {
    /// Returns the fields of a variant that wraps this value: those of a struct, or else the value itself under `name`.
    pub(crate) fn into_fields(self, name: &'static str) -> Vec<(&'static str, Outline)> {
        match self {
            Outline::Fields(fields) => fields,
            other => vec![(name, other)],
        }
    }
}
