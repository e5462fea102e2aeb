//! Requests and parses the state of a stream: its counters, groups, consumers and pending entries.

use std::collections::HashMap;

use kvfleet_redis::stream::StreamId;
use redis::{Cmd, FromRedisValue, Value};

use super::requests::{Bytes, command};
use crate::error::{Error, Result};

const PENDING_COUNT: usize = 1_000;

/// A reply of XINFO.
pub type Info = HashMap<String, Value>;
/// A reply of XPENDING.
pub type PendingRows = Vec<(String, Bytes, i64, i64)>;

/// Redis 6 lacks the optional fields.
pub struct StreamInfo {
    pub length: i64,
    pub last_id: StreamId,
    pub entries_added: Option<i64>,
    pub max_deleted_id: Option<StreamId>,
}

pub struct GroupInfo {
    pub name: Bytes,
    pub last_id: StreamId,
    /// `None` in Redis 6, and -1 if the server has no count.
    pub entries_read: Option<i64>,
}

/// An entry that XNACK has released has the consumer with the empty name, and the time 0. So it can be claimed at once.
pub struct Delivery {
    pub consumer: Bytes,
    pub count: i64,
    pub at_ms: i64,
}

pub struct PendingPage {
    pub deliveries: Vec<(StreamId, Delivery)>,
    pub next: Option<StreamId>,
}

pub fn parse_stream(info: &Info) -> Result<StreamInfo> {
    Ok(StreamInfo {
        length: required(info, "length")?,
        last_id: parse_id(required::<String>(info, "last-generated-id")?)?,
        entries_added: optional(info, "entries-added"),
        max_deleted_id: optional::<String>(info, "max-deleted-entry-id").map(parse_id).transpose()?,
    })
}

pub fn parse_group(info: &Info) -> Result<GroupInfo> {
    Ok(GroupInfo {
        name: required(info, "name")?,
        last_id: parse_id(required::<String>(info, "last-delivered-id")?)?,
        entries_read: optional::<Option<i64>>(info, "entries-read").map(|count| count.unwrap_or(-1)),
    })
}

/// Returns the name, and the idle time in milliseconds.
pub fn parse_consumer(info: &Info) -> Result<(Bytes, u64)> {
    Ok((required(info, "name")?, required::<i64>(info, "idle")?.try_into().unwrap_or(0)))
}

pub fn request_pending(key: &[u8], group: &[u8], start: StreamId) -> Cmd {
    command("XPENDING", key, (group, start.to_string(), "+", PENDING_COUNT))
}

/// `now_ms` is the time of the reply.
pub fn parse_pending(rows: PendingRows, now_ms: i64) -> Result<PendingPage> {
    let mut deliveries = Vec::new();
    for (id, consumer, idle_ms, count) in rows {
        let at_ms = if idle_ms < 0 { 0 } else { (now_ms - idle_ms).max(0) };
        deliveries.push((parse_id(id)?, Delivery { consumer, count, at_ms }));
    }
    let next = deliveries.get(PENDING_COUNT - 1).and_then(|(id, _)| id.successor());
    Ok(PendingPage { deliveries, next })
}

pub(super) fn parse_id(text: impl AsRef<str>) -> Result<StreamId> {
    StreamId::parse(text.as_ref().as_bytes(), 0).ok_or_else(|| Error::other("a reply has an invalid stream id"))
}

fn optional<T: FromRedisValue>(info: &Info, name: &str) -> Option<T> {
    T::from_redis_value(info.get(name)?.clone()).ok()
}

fn required<T: FromRedisValue>(info: &Info, name: &str) -> Result<T> {
    optional(info, name).ok_or_else(|| Error::other(format!("a reply of XINFO lacks {name}")))
}
