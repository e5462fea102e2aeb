//! Keeps the JSON text of the elements that a command has not changed.
//!
//! REST can write text that decoding and encoding would alter: a NUL, a character of the escape block, or a score with more digits than a
//! double has. Two such names may even decode to the same bytes.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use serde::de::{Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use super::json::{Score, Text, join};

/// The stored JSON of a collection, which differs from its encoding.
#[derive(Clone, Debug)]
pub struct Spelling(Bytes);

/// A member of an object, or an element of an array, which has no value.
#[derive(Clone, Copy)]
struct Member<'a> {
    name: &'a RawValue,
    value: Option<&'a RawValue>,
}

/// The meaning of two members that have the same name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Duplicates {
    Distinct,
    /// Redis sees only the last.
    Merged,
}

impl Spelling {
    pub(super) fn of(stored: &Bytes, encoded: &[u8]) -> Option<Self> {
        (stored != encoded).then(|| Spelling(stored.clone()))
    }

    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    /// Returns `encoded` with the stored text of each unchanged member, or `None` if either is not a collection.
    pub(super) fn restore(&self, encoded: &[u8], duplicates: Duplicates) -> Option<Bytes> {
        let mut stored = HashMap::<_, VecDeque<_>>::new();
        for member in members(&self.0)? {
            stored.entry(text(member.name)?).or_default().push_back(member);
        }
        let mut restored = Vec::new();
        for member in members(encoded)? {
            let known = stored.entry(text(member.name)?).or_default();
            match known.back() {
                None => restored.push(member),
                Some(_) if duplicates == Duplicates::Distinct => restored.extend(known.pop_front()),
                Some(last) if last.decoded_value() == member.decoded_value() => restored.extend(known.drain(..)),
                Some(last) => restored.push(Member { name: last.name, ..member }),
            }
        }
        Some(join([*encoded.first()?, *encoded.last()?], restored.iter(), Member::write))
    }
}

impl Member<'_> {
    /// Returns the value as that of a hash, and as a score.
    fn decoded_value(&self) -> (Option<Bytes>, Option<f64>) {
        let score = |value: &RawValue| serde_json::from_str(value.get()).ok().map(|Score(score)| score);
        (self.value.and_then(text), self.value.and_then(score))
    }

    fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.name.get().as_bytes());
        if let Some(value) = self.value {
            out.push(b':');
            out.extend_from_slice(value.get().as_bytes());
        }
    }
}

fn text(json: &RawValue) -> Option<Bytes> {
    serde_json::from_str(json.get()).ok().map(|Text(bytes)| bytes)
}

fn members(json: &[u8]) -> Option<Vec<Member<'_>>> {
    struct Members;
    impl<'de> Visitor<'de> for Members {
        type Value = Vec<Member<'de>>;

        fn expecting(&self, formatter: &mut std::fmt::Formatter) -> std::fmt::Result {
            formatter.write_str("an array or an object")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
            let names = std::iter::from_fn(|| array.next_element().transpose());
            names.map(|name| name.map(|name| Member { name, value: None })).collect()
        }

        fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Self::Value, A::Error> {
            let entries = std::iter::from_fn(|| object.next_entry().transpose());
            entries.map(|entry| entry.map(|(name, value)| Member { name, value })).collect()
        }
    }
    serde_json::Deserializer::from_slice(json).deserialize_any(Members).ok()
}
