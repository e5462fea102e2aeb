//! Reads the keys of one page of a scan: their types, then their sizes, then their values in groups of bounded size.

use kvfleet_redis::value::Type;

use super::{
    key::{CHANGED, Key, expiry, items},
    large,
};
use crate::{
    connect::redis::{FIELD_TTL, Session, has_field_ttl, parse_type},
    error::Result,
    import::{
        record::{Record, Skip},
        sink::Sink,
    },
};

/// The estimated size of the values that are requested at once.
const MAX_GROUP_BYTES: u64 = 2 << 20;
/// The estimated size up to which a collection is read with one command, and so at one point in time.
const MAX_ATOMIC_BYTES: u64 = 32 << 20;
/// Redis needs less than this for an element of a collection, in addition to its content.
const ELEMENT_OVERHEAD: u64 = 128;
/// The size of an element if MEMORY is not allowed.
const ASSUMED_ELEMENT_BYTES: u64 = 64 << 10;

pub fn read(session: &mut Session<'_>, keys: Vec<Key>, sink: &mut Sink) -> Result<()> {
    let keys = with_types(session, keys, sink)?;
    let mut group = Vec::new();
    let mut group_bytes = 0;
    for (key, kind, bytes) in with_sizes(session, keys, sink)? {
        let needs_steps = kind == Type::Stream || bytes > MAX_ATOMIC_BYTES;
        if needs_steps || group_bytes + bytes > MAX_GROUP_BYTES {
            read_values(session, &std::mem::take(&mut group), sink)?;
            group_bytes = 0;
        }
        if needs_steps {
            large::read(session, &key, kind, sink)?;
        } else {
            group.push((key, kind));
            group_bytes += bytes;
        }
    }
    read_values(session, &group, sink)
}

fn with_types(session: &mut Session<'_>, keys: Vec<Key>, sink: &mut Sink) -> Result<Vec<(Key, Type)>> {
    let mut replies = session.pipeline(keys.iter().map(|key| key.command("TYPE")))?.into_iter();
    let mut typed = Vec::new();
    for key in keys {
        match session.convert::<String>(replies.next())?.unwrap_or_default().as_str() {
            name if let Some(kind) = parse_type(name) => typed.push((key, kind)),
            "none" => sink.skip(key.position, &key.name, Skip::Vanished)?,
            other => key.refuse(
                format_args!("the Redis type {other} is not supported, only string, list, hash, set, zset and stream"),
                sink,
            )?,
        }
    }
    Ok(typed)
}

/// Refuses the strings that are too large without loading them, and estimates the bytes of the other values.
fn with_sizes(session: &mut Session<'_>, keys: Vec<(Key, Type)>, sink: &mut Sink) -> Result<Vec<(Key, Type, u64)>> {
    let has_memory_usage = session.has_memory_usage;
    let commands = keys.iter().flat_map(|(key, kind)| {
        let memory = has_memory_usage.then(|| key.command("MEMORY USAGE").arg("SAMPLES").arg(1_000).clone());
        let (length, memory) = match kind {
            Type::String => ("STRLEN", None),
            Type::List => ("LLEN", memory),
            Type::Hash => ("HLEN", memory),
            Type::Set => ("SCARD", memory),
            Type::SortedSet => ("ZCARD", memory),
            Type::Stream => ("XLEN", None),
        };
        std::iter::once(key.command(length)).chain(memory)
    });
    let mut replies = session.pipeline(commands)?.into_iter();
    let mut sized = Vec::new();
    for (key, kind) in keys {
        let length: u64 = session.convert(replies.next())?.unwrap_or(0);
        let bytes = match kind {
            Type::String | Type::Stream => length,
            _ => match has_memory_usage.then(|| session.convert::<u64>(replies.next())) {
                Some(Ok(Some(memory))) => memory + length * ELEMENT_OVERHEAD,
                _ => length * ASSUMED_ELEMENT_BYTES,
            },
        };
        if kind == Type::String && length > sink.rules.limits.max_value_size {
            key.refuse(sink.rules.too_large(), sink)?;
        } else {
            sized.push((key, kind, bytes));
        }
    }
    Ok(sized)
}

/// Takes no streams.
fn read_values(session: &mut Session<'_>, keys: &[(Key, Type)], sink: &mut Sink) -> Result<()> {
    let commands = keys.iter().flat_map(|(key, kind)| {
        let value = match kind {
            Type::String | Type::Stream => key.command("GET"),
            Type::List => key.command("LRANGE").arg(0).arg(-1).clone(),
            Type::Hash => key.command("HGETALL"),
            Type::Set => key.command("SMEMBERS"),
            Type::SortedSet => key.command("ZRANGE").arg(0).arg(-1).arg("WITHSCORES").clone(),
        };
        [value, key.command("PTTL")]
    });
    let mut replies = session.pipeline(commands)?.into_iter();
    let mut values = Vec::new();
    for (_, kind) in keys {
        let parts: Option<Vec<Vec<u8>>> = match kind {
            Type::String => session.convert::<Option<Vec<u8>>>(replies.next())?.map(Vec::from_iter),
            _ => session.convert(replies.next())?,
        };
        values.push((parts, session.convert::<i64>(replies.next())?.unwrap_or(-2)));
    }
    let has_field_expiry = session.has_field_expiry;
    let hashes = keys
        .iter()
        .zip(&values)
        .filter(|((_, kind), _)| has_field_expiry && *kind == Type::Hash);
    let field_ttls = hashes.map(|((key, _), (words, _))| key.field_ttls(words.as_deref().unwrap_or_default()));
    let mut field_ttls = session.pipeline(field_ttls)?.into_iter();
    for ((key, kind), (words, ttl_ms)) in keys.iter().zip(values) {
        let has_field_ttl = *kind == Type::Hash && has_field_ttl(field_ttls.next());
        match (words, expiry(ttl_ms)) {
            (None, _) => key.refuse(CHANGED, sink)?,
            // Redis deletes a collection with its last element.
            (Some(words), _) if words.is_empty() => sink.skip(key.position, &key.name, Skip::Vanished)?,
            (_, Err(skip)) => sink.skip(key.position, &key.name, skip)?,
            _ if has_field_ttl => key.refuse(FIELD_TTL, sink)?,
            (Some(mut words), Ok(expiry)) => {
                let record = match kind {
                    Type::String => Record::untyped(key.name.clone(), words.pop().unwrap_or_default(), expiry),
                    _ => key.record(*kind, &items(*kind, &words)?, &[], expiry)?,
                };
                sink.distinct(key.position, &record)?;
            }
        }
    }
    Ok(())
}
