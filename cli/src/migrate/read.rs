//! Reads the values and expiries of many keys. Each pipeline requests the next page of every unfinished value.
//!
//! The result for a key that is written meanwhile may mix its states. The notification of that write has the key read again.

use std::collections::BTreeMap;

use kvfleet_redis::{stream::StreamId, value::Type};
use redis::Value;

use super::{
    endpoint::Endpoint,
    stream,
    value::{Content, Entry},
};
use crate::{
    connect::redis::{Bytes, FIELD_TTL, NO_ARGUMENTS, Page, Pager, command, field_ttls, has_field_ttl, parse_score, parse_type},
    error::{Error, Result},
};

const FIELDS_PER_REQUEST: usize = 5_000;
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
        let known = parse_type(kind);
        let content = match (known, kind.as_str()) {
            (Some(Type::String), _) => Some(Content::String(Vec::new())),
            (Some(Type::List), _) => Some(Content::List(Vec::new())),
            (Some(Type::Stream), _) => streams.next().flatten().map(|stream| Content::Stream(Box::new(stream))),
            (Some(kind), _) => Some(Content::Members(kind, BTreeMap::new())),
            (None, "none") => None,
            (None, SKIP_VALUE) => Some(Content::Unread),
            (None, other) => Some(Content::Unsupported(format!(
                "the Redis type {other} is not supported; delete the key"
            ))),
        };
        let last_id = if let Some(Content::Stream(stream)) = &content {
            stream.last_id
        } else {
            StreamId::MIN
        };
        let pager = known.map(|kind| Pager::new(kind, last_id));
        readers.push(ValueReader { key, content, pager });
    }
    loop {
        let unfinished = readers
            .iter_mut()
            .filter_map(|reader| Some((reader.pager.as_ref()?.request(reader.key)?, reader)));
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
        let mut content = reader.content?;
        if let Content::Stream(stream) = &mut content {
            stream.count_pending_deletions();
        }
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
            for names in Vec::from_iter(fields.keys()).chunks(FIELDS_PER_REQUEST) {
                requests.push(field_ttls(reader.key, names));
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
    pager: Option<Pager>,
}

impl ValueReader<'_> {
    fn accept(&mut self, server: &Endpoint<'_>, reply: Value) -> Result<()> {
        let Some(pager) = &mut self.pager else { return Ok(()) };
        let Some(Page { mut words, entries, .. }) = server.page(pager, reply)? else {
            self.content = None;
            return Ok(());
        };
        match &mut self.content {
            Some(Content::String(value)) => *value = words.pop().unwrap_or_default(),
            Some(Content::List(elements)) => elements.extend(words),
            Some(Content::Members(Type::Set, members)) => members.extend(words.into_iter().map(|name| (name, Vec::new()))),
            Some(Content::Members(kind, members)) => {
                let mut words = words.into_iter();
                while let Some(name) = words.next() {
                    let value = words.next().ok_or_else(|| Error::other("a reply has an invalid element"))?;
                    members.insert(
                        name,
                        if *kind == Type::SortedSet {
                            normalize_score(&value)?
                        } else {
                            value
                        },
                    );
                }
            }
            Some(Content::Stream(stream)) => stream.entries.extend(entries),
            Some(Content::Unread | Content::Unsupported(_)) | None => {}
        }
        Ok(())
    }
}

/// Servers format the same score differently. The addition turns -0 into 0, because ZADD treats them as equal.
fn normalize_score(text: &[u8]) -> Result<Bytes> {
    Ok(format!("{:e}", parse_score(text)? + 0.0).into_bytes())
}
