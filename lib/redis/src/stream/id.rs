//! The ids of entries.

use std::fmt;
use std::ops::RangeInclusive;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::number::parse;
use crate::tree::id_key;

const MAX_TEXT_BYTES: usize = 127;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamId {
    pub ms: u64,
    pub sequence: u64,
}

impl StreamId {
    pub const MIN: StreamId = StreamId::from_number(0);
    pub const MAX: StreamId = StreamId::from_number(u128::MAX);
    pub(crate) const ALL: RangeInclusive<StreamId> = StreamId::MIN..=StreamId::MAX;

    /// Parses `17-2`, or `17` with the default sequence number.
    pub fn parse(text: &[u8], default_sequence: u64) -> Option<StreamId> {
        if text.len() > MAX_TEXT_BYTES {
            return None;
        }
        let mut numbers = text.splitn(2, |byte| *byte == b'-').map(|digits| parse(digits.trim_ascii_start()));
        Some(StreamId {
            ms: numbers.next()??,
            sequence: numbers.next().unwrap_or(Some(default_sequence))?,
        })
    }

    pub fn successor(self) -> Option<StreamId> {
        self.number().checked_add(1).map(StreamId::from_number)
    }

    pub(crate) fn predecessor(self) -> Option<StreamId> {
        self.number().checked_sub(1).map(StreamId::from_number)
    }

    pub(crate) fn key(self) -> Vec<u8> {
        id_key(self.ms, self.sequence)
    }

    /// Accepts only the exact result of [`key`](Self::key).
    pub(super) fn from_key(key: &[u8]) -> Option<StreamId> {
        let mut numbers = key.split(u8::is_ascii_lowercase).skip(1).map(parse);
        Some(StreamId {
            ms: numbers.next()??,
            sequence: numbers.next()??,
        })
        .filter(|id| id.key() == key)
    }

    fn number(self) -> u128 {
        u128::from(self.ms) << 64 | u128::from(self.sequence)
    }

    const fn from_number(number: u128) -> StreamId {
        StreamId {
            ms: (number >> 64) as u64,
            sequence: number as u64,
        }
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}-{}", self.ms, self.sequence)
    }
}

impl Serialize for StreamId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for StreamId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        StreamId::parse(String::deserialize(deserializer)?.as_bytes(), 0).ok_or_else(|| de::Error::custom("not a stream id"))
    }
}
