//! The content of a key, and the comparison of two of them.

use std::collections::BTreeMap;

use kvfleet_api::tenant::bounds::TTL_MAX_MS;
use kvfleet_redis::value::Type;

use super::stream::Stream;
use crate::connect::redis::Bytes;

/// The Redis port shortens a TTL to ten years from its write. So all expiries beyond nine years count as equal.
const FAR_TTL_MS: i64 = TTL_MAX_MS.cast_signed() / 10 * 9;

/// A key, with the number of its database in the source.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub database: i64,
    pub name: Bytes,
}

pub enum Content {
    String(Bytes),
    List(Vec<Bytes>),
    /// The values of a hash, the normalized scores of a sorted set, or an empty value for each member of a set.
    Members(Type, BTreeMap<Bytes, Bytes>),
    Stream(Box<Stream>),
    /// A value of the target that was not read, because the source has no key of this type.
    Unread,
    /// A value that cannot be copied, with the cause and the remedy.
    Unsupported(String),
}

pub struct Entry {
    pub content: Content,
    pub expires_at_ms: Option<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Difference {
    Missing,
    Extra,
    Type,
    Value,
    Expiry,
    Unsupported,
}

impl Difference {
    pub fn name(self) -> &'static str {
        match self {
            Difference::Missing => "missing",
            Difference::Extra => "extra",
            Difference::Type => "type",
            Difference::Value => "value",
            Difference::Expiry => "expiry",
            Difference::Unsupported => "unsupported",
        }
    }
}

pub struct Comparison {
    /// The later of both clocks, after both keys were read.
    pub now_ms: i64,
    pub expiry_tolerance_ms: u64,
}

impl Comparison {
    pub fn difference(&self, source: Option<&Entry>, target: Option<&Entry>) -> Option<Difference> {
        let (source, target) = match (source, target) {
            (None, None) => return None,
            (Some(only), None) | (None, Some(only)) if self.has_expired(only) => return None,
            (Some(source), _) if matches!(source.content, Content::Unsupported(_)) => return Some(Difference::Unsupported),
            (Some(_), None) => return Some(Difference::Missing),
            (None, Some(_)) => return Some(Difference::Extra),
            (Some(source), Some(target)) => (source, target),
        };
        let has_same_value = match (&source.content, &target.content) {
            (Content::String(source), Content::String(target)) => source == target || is_same_hyperloglog(source, target),
            (Content::List(source), Content::List(target)) => source == target,
            (Content::Members(_, source), Content::Members(_, target)) => source == target,
            (Content::Stream(source), Content::Stream(target)) => source == target,
            _ => return Some(Difference::Type),
        };
        if !has_same_value {
            return Some(Difference::Value);
        }
        let has_same_expiry = match (source.expires_at_ms, target.expires_at_ms) {
            (Some(source), Some(target)) => {
                source.abs_diff(target) <= self.expiry_tolerance_ms || source.min(target) > self.now_ms + FAR_TTL_MS
            }
            (source, target) => source == target,
        };
        (!has_same_expiry).then_some(Difference::Expiry)
    }

    fn has_expired(&self, entry: &Entry) -> bool {
        entry
            .expires_at_ms
            .is_some_and(|at_ms| at_ms <= self.now_ms + self.expiry_tolerance_ms.cast_signed())
    }
}

/// PFCOUNT replaces a stale count in bytes 8 to 15, without a notification. Their highest bit marks it as stale.
fn is_same_hyperloglog(source: &[u8], target: &[u8]) -> bool {
    let is_stale = |value: &[u8]| value.get(15).is_some_and(|byte| byte & 0x80 != 0);
    source.starts_with(b"HYLL")
        && (is_stale(source) || is_stale(target))
        && source.get(..8) == target.get(..8)
        && source.get(16..) == target.get(16..)
}
