//! Reads the values and expiries of many keys. Each pipeline requests the next page of every unfinished value.
//!
//! The result for a key that is written meanwhile may mix its states. The notification of that write has the key read again.

use std::collections::BTreeMap;

use kvfleet_redis::{stream::StreamId, value::Type};
use redis::{Cmd, Value};

use super::{
    endpoint::{Bytes, Endpoint, NO_ARGUMENTS, command},
    stream,
    value::{Content, Entry},
};
use crate::{
    connect::redis::{FIELD_TTL, has_field_ttl, parse_id},
    error::{Error, Result},
};

const FIRST_PAGE_ELEMENTS: usize = 16;
const MAX_PAGE_ELEMENTS: usize = 5_000;
const PAGE_BYTES: usize = 1 << 20;
/// In place of a type, this has only the expiry of a key read.
pub const SKIP_VALUE: &str = "";

/// `types` are the replies to TYPE.
pub fn entries(server: &mut Endpoint<'_>, keys: &[Bytes], types: &[String]) -> Result<Vec<Option<Entry>>> {
    let streams: Vec<_> = keys
        .iter()
        .zip(types)
        .filter(|(_, kind)| *kind == "stream")
        .map(|(key, _)| key)
        .collect();
    let mut streams = stream::read_states(server, &streams)?.into_iter();
    let mut readers = Vec::new();
    for (key, kind) in keys.iter().zip(types) {
        let content = match kind.as_str() {
            "none" => None,
            "string" => Some(Content::String(Vec::new())),
            "list" => Some(Content::List(Vec::new())),
            "hash" => Some(Content::Members(Type::Hash, BTreeMap::new())),
            "set" => Some(Content::Members(Type::Set, BTreeMap::new())),
            "zset" => Some(Content::Members(Type::SortedSet, BTreeMap::new())),
            "stream" => streams.next().flatten().map(|stream| Content::Stream(Box::new(stream))),
            SKIP_VALUE => Some(Content::Unread),
            other => Some(Content::Unsupported(format!(
                "the Redis type {other} is not supported; delete the key"
            ))),
        };
        readers.push(ValueReader {
            key,
            content,
            cursor: Some(0),
            page_elements: FIRST_PAGE_ELEMENTS,
        });
    }
    loop {
        let unfinished = readers.iter_mut().filter_map(|reader| Some((reader.request()?, reader)));
        let (requests, unfinished): (Vec<_>, Vec<_>) = unfinished.unzip();
        if requests.is_empty() {
            break;
        }
        for (reader, reply) in unfinished.into_iter().zip(server.pipeline(requests)?) {
            reader.accept(server, reply)?;
        }
    }
    if server.has_field_expiry() {
        refuse_field_expiries(server, &mut readers)?;
    }
    // The expiry is read last, so that a key that expires between two pages is absent.
    let present: Vec<_> = readers
        .iter()
        .filter(|reader| reader.content.is_some())
        .map(|reader| reader.key)
        .collect();
    let mut expiries = expiries(server, &present)?.into_iter();
    let entry = |reader: ValueReader<'_>| {
        let content = reader.content?;
        let at_ms = expiries.next().filter(|at_ms| *at_ms != -2)?;
        Some(Entry {
            content,
            expires_at_ms: (at_ms >= 0).then_some(at_ms),
        })
    };
    Ok(readers.into_iter().map(entry).collect())
}

/// Returns -1 for a key without an expiry, and -2 for an absent one.
fn expiries(server: &mut Endpoint<'_>, keys: &[&Bytes]) -> Result<Vec<i64>> {
    if !server.is_before_7 {
        return server.each("PEXPIRETIME", keys);
    }
    let replies = server.timed(keys.iter().map(|key| command("PTTL", key, NO_ARGUMENTS)))?;
    let absolute = |now_ms: i64, ttl_ms| if ttl_ms < 0 { ttl_ms } else { now_ms.saturating_add(ttl_ms) };
    replies
        .into_iter()
        .map(|(now_ms, reply)| Ok(absolute(now_ms, server.require(reply)?)))
        .collect()
}

fn refuse_field_expiries(server: &mut Endpoint<'_>, readers: &mut [ValueReader<'_>]) -> Result<()> {
    let mut requests = Vec::new();
    let mut owners = Vec::new();
    for (index, reader) in readers.iter().enumerate() {
        if let Some(Content::Members(Type::Hash, fields)) = &reader.content {
            for names in Vec::from_iter(fields.keys()).chunks(MAX_PAGE_ELEMENTS) {
                requests.push(command("HPTTL", reader.key, ("FIELDS", names.len(), names)));
                owners.push(index);
            }
        }
    }
    for (index, reply) in owners.into_iter().zip(server.pipeline(requests)?) {
        if has_field_ttl(server.convert(Some(reply))?)
            && let Some(reader) = readers.get_mut(index)
        {
            reader.content = Some(Content::Unsupported(FIELD_TTL.to_owned()));
        }
    }
    Ok(())
}

struct ValueReader<'a> {
    key: &'a Bytes,
    /// `None` if the key is absent.
    content: Option<Content>,
    /// `None` after the last page. Only a scan uses the number.
    cursor: Option<u64>,
    page_elements: usize,
}

impl ValueReader<'_> {
    fn request(&self) -> Option<Cmd> {
        let count = self.page_elements;
        let scan = (self.cursor?, "COUNT", count);
        Some(match self.content.as_ref()? {
            Content::String(_) => command("GET", self.key, NO_ARGUMENTS),
            Content::List(elements) => command("LRANGE", self.key, (elements.len(), elements.len() + count - 1)),
            Content::Members(Type::Hash, _) => command("HSCAN", self.key, scan),
            Content::Members(Type::SortedSet, _) => command("ZSCAN", self.key, scan),
            Content::Members(..) => command("SSCAN", self.key, scan),
            Content::Stream(stream) => {
                let start = stream.entries.keys().next_back().map_or(Some(StreamId::MIN), |id| id.successor())?;
                command("XRANGE", self.key, (start.to_string(), stream.last_id.to_string(), "COUNT", count))
            }
            Content::Unread | Content::Unsupported(_) => return None,
        })
    }

    fn accept(&mut self, server: &Endpoint<'_>, reply: Value) -> Result<()> {
        // Large elements after small ones can exceed the Redis port's limit for a reply. Any other error occurs again.
        if self.page_elements > 1 && matches!(&reply, Value::ServerError(error) if error.code() == "ERR") {
            self.page_elements = 1;
            return Ok(());
        }
        if matches!(reply, Value::Nil | Value::ServerError(_)) {
            self.content = None;
            return server.convert::<()>(Some(reply)).map(drop);
        }
        let requested = self.page_elements;
        self.page_elements = (requested * PAGE_BYTES / size(&reply).max(1)).clamp(1, MAX_PAGE_ELEMENTS.min(8 * requested));
        self.cursor = None;
        match &mut self.content {
            Some(Content::String(value)) => *value = server.require(Some(reply))?,
            Some(Content::List(elements)) => {
                let page: Vec<Bytes> = server.require(Some(reply))?;
                self.cursor = (page.len() == requested).then_some(0);
                elements.extend(page);
            }
            Some(Content::Members(kind, members)) => {
                let (cursor, words): (u64, Vec<Bytes>) = server.require(Some(reply))?;
                self.cursor = (cursor != 0).then_some(cursor);
                let mut words = words.into_iter();
                while let Some(name) = words.next() {
                    let value = match kind {
                        Type::Hash => words.next(),
                        Type::SortedSet => words.next().and_then(|score| normalize_score(&score)),
                        _ => Some(Vec::new()),
                    };
                    members.insert(name, value.ok_or_else(|| Error::other("a reply has an invalid element"))?);
                }
            }
            Some(Content::Stream(stream)) => {
                let page: Vec<(String, Vec<Bytes>)> = server.require(Some(reply))?;
                self.cursor = (page.len() == requested).then_some(0);
                for (id, words) in page {
                    stream.entries.insert(parse_id(id)?, words);
                }
            }
            Some(Content::Unread | Content::Unsupported(_)) | None => {}
        }
        Ok(())
    }
}

fn size(reply: &Value) -> usize {
    match reply {
        Value::BulkString(bytes) => bytes.len(),
        Value::Array(replies) => replies.iter().map(size).sum(),
        _ => 0,
    }
}

/// Servers format the same score differently. The addition turns -0 into 0, because ZADD treats them as equal.
fn normalize_score(text: &[u8]) -> Option<Bytes> {
    let score: f64 = str::from_utf8(text).ok()?.parse().ok()?;
    Some(format!("{:e}", score + 0.0).into_bytes())
}
