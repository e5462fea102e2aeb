//! Parses replies about streams and hashes.

use std::collections::HashMap;

use kvfleet_redis::stream::StreamId;
use redis::{FromRedisValue, Value};

use crate::error::{Error, Result};

pub const FIELD_TTL: &str = "a field of the hash has its own TTL; remove that with HPERSIST";

/// A reply of XINFO. Redis before 7.0 lacks some fields.
pub type Info = HashMap<String, Value>;

pub fn optional<T: FromRedisValue>(info: &Info, name: &str) -> Option<T> {
    T::from_redis_value(info.get(name)?.clone()).ok()
}

pub fn required<T: FromRedisValue>(info: &Info, name: &str) -> Result<T> {
    optional(info, name).ok_or_else(|| Error::other(format!("a reply of XINFO lacks {name}")))
}

pub fn parse_id(text: impl AsRef<str>) -> Result<StreamId> {
    StreamId::parse(text.as_ref().as_bytes(), 0).ok_or_else(|| Error::other("a reply has an invalid stream id"))
}

/// Takes the reply to HPTTL.
pub fn has_field_ttl(reply: Option<Value>) -> bool {
    matches!(reply, Some(Value::Array(ttls)) if ttls.iter().any(|ttl| matches!(ttl, Value::Int(0..))))
}
