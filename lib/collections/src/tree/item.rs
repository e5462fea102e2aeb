//! One element of a collection, as its JSON text.
//!
//! An item keeps the text that it was stored with. REST can write text that decoding and encoding would alter: a NUL, a character of the
//! escape block, or a score with more digits than a double has. If two names decode to the same bytes, they form one item, of which Redis
//! sees the last.

use std::borrow::Cow;

use bytes::Bytes;

use super::source::damaged;
use crate::error::Error;
use crate::escape::{BLOCK_LEAD_BYTE, escape, unescape};
use crate::number::parse;

/// Joins the members of one item. Items are joined without the space.
pub(super) const ALIAS_SEPARATOR: &[u8] = b", ";

/// An element of a JSON array of strings, or a member of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Item<T = Bytes> {
    pub(super) json: T,
    /// The offsets of the name, including its quotes.
    pub(super) name_start: u32,
    pub(super) name_end: u32,
}

impl Item {
    /// An element of a list or a set.
    pub fn element(bytes: &[u8]) -> Item {
        Item::from_json(&quote(bytes), None)
    }

    /// A member with any valid JSON as its value.
    pub fn member(name: &[u8], value_json: &[u8]) -> Item {
        Item::from_json(&quote(name), Some(value_json))
    }

    /// A field of a hash.
    pub fn field(name: &[u8], value: &[u8]) -> Item {
        Item::member(name, &quote(value))
    }

    /// A member of a sorted set. The score must not be NaN.
    pub fn scored(name: &[u8], score: f64) -> Item {
        let json = match score {
            f64::INFINITY => quote(b"inf"),
            f64::NEG_INFINITY => quote(b"-inf"),
            _ if score.fract() == 0.0 && score.abs() < 1e15 => to_json(score as i64, 24),
            _ => to_json(score, 24),
        };
        Item::member(name, &json)
    }

    /// `name` must be a JSON string, and `value` valid JSON.
    pub fn from_json(name: &[u8], value: Option<&[u8]>) -> Item {
        Item {
            json: value.map_or_else(|| name.to_vec(), |value| [name, b":", value].concat()).into(),
            name_start: 0,
            name_end: name.len() as u32,
        }
    }

    /// Returns this member with the stored text of its name.
    pub fn named_like(&self, stored: &Item) -> Item {
        if self.name_json() == stored.name_json() {
            self.clone()
        } else {
            Item::from_json(stored.name_json(), Some(self.value_json()))
        }
    }

    /// Joins earlier members whose names decode to the same bytes.
    pub(super) fn after_aliases(&self, aliases: &[&[u8]]) -> Item {
        let aliases = aliases.join(ALIAS_SEPARATOR);
        let shift = (aliases.len() + ALIAS_SEPARATOR.len()) as u32;
        Item {
            json: [&aliases, ALIAS_SEPARATOR, &self.json].concat().into(),
            name_start: self.name_start + shift,
            name_end: self.name_end + shift,
        }
    }
}

impl<T: AsRef<[u8]>> Item<T> {
    pub fn json(&self) -> &[u8] {
        self.json.as_ref()
    }

    pub fn name_json(&self) -> &[u8] {
        self.json()
            .get(self.name_start as usize..self.name_end as usize)
            .unwrap_or_default()
    }

    /// Empty for an element of an array.
    pub fn value_json(&self) -> &[u8] {
        self.json().get(self.name_end as usize + 1..).unwrap_or_default()
    }

    /// The element of an array, or the name of a member.
    pub fn name(&self) -> Result<Cow<'_, [u8]>, Error> {
        unquote(self.name_json())
    }

    /// The value of a field.
    pub fn text(&self) -> Result<Cow<'_, [u8]>, Error> {
        unquote(self.value_json())
    }

    /// Never NaN or negative zero.
    pub fn score(&self) -> Result<f64, Error> {
        match self.value_json() {
            b"\"inf\"" => Ok(f64::INFINITY),
            b"\"-inf\"" => Ok(f64::NEG_INFINITY),
            // serde_json's own float parser can be wrong in the last bit.
            number => parse(number)
                .map(|score: f64| score + 0.0)
                .ok_or_else(|| damaged("a score is not a number")),
        }
    }

    pub(super) fn with_json<U>(&self, json: U) -> Item<U> {
        Item {
            json,
            name_start: self.name_start,
            name_end: self.name_end,
        }
    }

    pub(super) fn borrowed(&self) -> Item<&[u8]> {
        self.with_json(self.json())
    }

    /// The bytes that the item takes in an array or object, with its comma.
    pub fn weight(&self) -> usize {
        self.json().len() + 1
    }
}

/// Returns the JSON string that stands for `bytes`.
pub fn quote(bytes: &[u8]) -> Vec<u8> {
    to_json(escape(bytes), bytes.len() + 2)
}

/// Reverses [`quote`] for a valid JSON value. Fails unless it is a string.
pub fn unquote(json: &[u8]) -> Result<Cow<'_, [u8]>, Error> {
    match json {
        [b'"', plain @ .., b'"'] if !has_escape(plain) => Ok(plain.into()),
        _ => match serde_json::from_slice::<String>(json) {
            Ok(text) => Ok(unescape(&text).into_owned().into()),
            Err(_) => Err(damaged("an element is not a string")),
        },
    }
}

/// Without an early exit, the loop is vectorised.
fn has_escape(text: &[u8]) -> bool {
    text.iter()
        .fold(false, |found, byte| found | (*byte == b'\\') | (*byte == BLOCK_LEAD_BYTE))
}

fn to_json(scalar: impl serde::Serialize, capacity: usize) -> Vec<u8> {
    let mut json = Vec::with_capacity(capacity);
    // Writing a string or a number to memory cannot fail.
    let _ = serde_json::to_writer(&mut json, &scalar);
    json
}
