//! Reads a stream or a large collection with many commands, in bounded memory.

use kvfleet_redis::value::Type;

use super::{
    elements::{ElementBuffer, Step, Stop, query},
    key::{CHANGED, Key, expiry, items},
    stream,
};
use crate::{
    connect::redis::{FIELD_TTL, Session, has_field_ttl},
    error::Result,
    import::sink::Sink,
};

pub fn read(session: &mut Session<'_>, key: &Key, kind: Type, sink: &mut Sink) -> Result<()> {
    let mut buffer = ElementBuffer::new(key, kind, sink);
    let read = match kind {
        Type::Stream => stream::read(session, key, &mut buffer),
        Type::Hash => scan(session, key, kind, "HSCAN", &mut buffer),
        Type::Set => scan(session, key, kind, "SSCAN", &mut buffer),
        Type::SortedSet => scan(session, key, kind, "ZSCAN", &mut buffer),
        Type::List | Type::String => read_list(session, key, &mut buffer),
    };
    let refusal = match read {
        Ok(()) => buffer.is_empty().then_some(CHANGED),
        Err(Stop::Refused(detail)) => Some(detail),
        Err(Stop::Failed(error)) => return Err(error),
    };
    match (expiry(session.query(&key.command("PTTL"))?), refusal) {
        (Ok(expiry), None) => return buffer.finish(expiry),
        (Ok(_), Some(detail)) => key.refuse(detail, sink)?,
        (Err(skip), _) => sink.skip(key.position, &key.name, skip)?,
    }
    sink.discard_parts()
}

/// A scan may return an element twice. The later one replaces the earlier.
fn scan(session: &mut Session<'_>, key: &Key, kind: Type, command: &str, buffer: &mut ElementBuffer<'_>) -> Step {
    let mut cursor = 0_u64;
    loop {
        let words: Vec<Vec<u8>>;
        (cursor, words) = query(session, key.command(command).arg(cursor).arg("COUNT").arg(buffer.reply_count()))?;
        if kind == Type::Hash && session.has_field_expiry && has_field_ttl(session.pipeline([key.field_ttls(&words)])?.pop()) {
            return Err(Stop::Refused(FIELD_TTL));
        }
        buffer.add(items(kind, &words)?)?;
        if cursor == 0 {
            return Ok(());
        }
    }
}

/// A push or a pop at the head shifts all indexes, which would skip or repeat elements. So the ranges overlap by one, which must match.
fn read_list(session: &mut Session<'_>, key: &Key, buffer: &mut ElementBuffer<'_>) -> Step {
    let length: usize = query(session, &key.command("LLEN"))?;
    let mut read = 0_usize;
    let mut last: Option<Vec<u8>> = None;
    while read < length {
        let end = length.min(read + buffer.reply_count());
        let mut words: Vec<Vec<u8>> = query(session, key.command("LRANGE").arg(read.saturating_sub(1)).arg(end - 1))?;
        let added = words.strip_prefix(last.as_slice()).filter(|added| added.len() == end - read);
        buffer.add(items(Type::List, added.ok_or(Stop::Refused(CHANGED))?)?)?;
        read = end;
        last = words.pop();
    }
    Ok(())
}
