//! Reads the keys of one page of a scan: their types, then their sizes, then their values in groups of bounded size.

use bytes::Bytes;
use kvfleet_api::tenant::bounds;
use kvfleet_redis::value::{self, Type};
use redis::{Cmd, Value};

use super::server::Session;
use crate::{
    error::{Error, Result},
    import::{
        record::{Expiry, Invalid, Position, Record, Skip},
        sink::Sink,
    },
};

/// The estimated size of the values that are requested at once.
const MAX_GROUP_BYTES: u64 = 2 << 20;
/// Redis needs less than this for an element of a collection, in addition to its content.
const ELEMENT_OVERHEAD: u64 = 128;
const CHANGED: &str = "the key changed its type during the scan; import again";

pub struct Key {
    pub position: Position,
    /// The key in Redis.
    pub bytes: Vec<u8>,
    /// The key of its record.
    pub name: String,
}

impl Key {
    fn command(&self, words: &str) -> Cmd {
        let mut command = Cmd::new();
        command.arg(words.split(' ').collect::<Vec<_>>()).arg(&self.bytes);
        command
    }

    fn refuse(&self, detail: impl std::fmt::Display, sink: &mut Sink) -> Result<()> {
        sink.refuse(self.position, Invalid::new(&self.name, detail))
    }
}

pub fn read(session: &mut Session<'_>, keys: Vec<Key>, sink: &mut Sink) -> Result<()> {
    let keys = with_types(session, keys, sink)?;
    let (mut group, mut group_bytes) = (Vec::new(), 0);
    for (key, kind, bytes) in with_sizes(session, keys, sink)? {
        if group_bytes + bytes > MAX_GROUP_BYTES {
            read_values(session, &std::mem::take(&mut group), sink)?;
            group_bytes = 0;
        }
        group.push((key, kind));
        group_bytes += bytes;
    }
    read_values(session, &group, sink)
}

fn with_types(session: &mut Session<'_>, keys: Vec<Key>, sink: &mut Sink) -> Result<Vec<(Key, Type)>> {
    let mut replies = session.pipeline(keys.iter().map(|key| key.command("TYPE")))?.into_iter();
    let mut typed = Vec::new();
    for key in keys {
        match session.convert::<String>(replies.next())?.unwrap_or_default().as_str() {
            "string" => typed.push((key, Type::String)),
            "list" => typed.push((key, Type::List)),
            "hash" => typed.push((key, Type::Hash)),
            "set" => typed.push((key, Type::Set)),
            "zset" => typed.push((key, Type::SortedSet)),
            "none" => sink.skip(key.position, &key.name, Skip::Vanished)?,
            other => key.refuse(
                format_args!("the Redis type {other} is not supported, only string, list, hash, set and zset"),
                sink,
            )?,
        }
    }
    Ok(typed)
}

/// Refuses the values that are too large without loading them, and estimates the bytes of the others.
fn with_sizes(session: &mut Session<'_>, keys: Vec<(Key, Type)>, sink: &mut Sink) -> Result<Vec<(Key, Type, u64)>> {
    let commands = keys.iter().flat_map(|(key, kind)| {
        let mut memory = key.command("MEMORY USAGE");
        memory.arg("SAMPLES").arg(1_000);
        match kind {
            Type::String => vec![key.command("STRLEN")],
            Type::List => vec![key.command("LLEN"), memory],
            Type::Hash => vec![key.command("HLEN"), memory],
            Type::Set => vec![key.command("SCARD"), memory],
            Type::SortedSet => vec![key.command("ZCARD"), memory],
        }
    });
    let mut replies = session.pipeline(commands)?.into_iter();
    let (limits, mut sized) = (sink.rules.limits.clone(), Vec::new());
    for (key, kind) in keys {
        let length: u64 = session.convert(replies.next())?.unwrap_or(0);
        let (bytes, least) = match kind {
            Type::String => (length, length),
            // If MEMORY is not allowed, the value is requested by itself.
            _ => match session.convert::<u64>(replies.next()) {
                Ok(Some(memory)) => (
                    memory + length * ELEMENT_OVERHEAD,
                    memory.saturating_sub(length * ELEMENT_OVERHEAD) / 4,
                ),
                _ => (MAX_GROUP_BYTES, 0),
            },
        };
        // The punctuation of one element in JSON.
        let min_element_bytes = match kind {
            Type::String | Type::List => 0,
            Type::Set => 3,
            Type::SortedSet => 4,
            Type::Hash => 6,
        };
        if kind == Type::List && length > limits.max_list_length {
            key.refuse(sink.rules.too_long(), sink)?;
        } else if least.max(length.saturating_mul(min_element_bytes)) > limits.max_value_size {
            key.refuse(sink.rules.too_large(), sink)?;
        } else {
            sized.push((key, kind, bytes));
        }
    }
    Ok(sized)
}

fn read_values(session: &mut Session<'_>, keys: &[(Key, Type)], sink: &mut Sink) -> Result<()> {
    let commands = keys.iter().flat_map(|(key, kind)| {
        let value = match kind {
            Type::String => key.command("GET"),
            Type::List => key.command("LRANGE").arg(0).arg(sink.rules.limits.max_list_length).clone(),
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
    // Since Redis 7.4 a field may expire by itself. An earlier server rejects the command.
    let field_ttls = keys
        .iter()
        .zip(&values)
        .filter(|((_, kind), _)| *kind == Type::Hash)
        .map(|((key, _), (parts, _))| {
            let fields: Vec<_> = parts.iter().flatten().step_by(2).collect();
            key.command("HPTTL").arg("FIELDS").arg(fields.len()).arg(fields).clone()
        });
    let mut field_ttls = session.pipeline(field_ttls)?.into_iter();
    for ((key, kind), (parts, ttl_ms)) in keys.iter().zip(values) {
        let expires = |ttl: &Value| matches!(ttl, Value::Int(0..));
        let has_field_ttl = *kind == Type::Hash && matches!(field_ttls.next(), Some(Value::Array(ttls)) if ttls.iter().any(expires));
        // The Redis port shortens a far expiry in the same way.
        let expiry = u64::try_from(ttl_ms).map_or(Expiry::Never, |ms| Expiry::For(ms.min(bounds::TTL_MAX_MS)));
        match parts {
            None => key.refuse(CHANGED, sink)?,
            // Redis deletes a collection with its last element.
            Some(parts) if parts.is_empty() || ttl_ms == -2 => sink.skip(key.position, &key.name, Skip::Vanished)?,
            Some(_) if matches!(expiry, Expiry::For(..bounds::TTL_MIN_MS)) => sink.skip(key.position, &key.name, Skip::Expired)?,
            Some(_) if has_field_ttl => key.refuse("a field of the hash has its own TTL; remove that with HPERSIST", sink)?,
            Some(parts) => sink.distinct(key.position, &record(key.name.clone(), *kind, parts, expiry)?)?,
        }
    }
    Ok(())
}

/// Builds the record that the Redis port reads as the same value.
fn record(key: String, kind: Type, mut parts: Vec<Vec<u8>>, expiry: Expiry) -> Result<Record> {
    let collection = match kind {
        Type::String => return Ok(Record::untyped(key, parts.pop().unwrap_or_default(), expiry)),
        Type::List => value::Value::List(parts.into_iter().map(Bytes::from).collect()),
        Type::Set => value::Value::Set(parts.into_iter().map(Bytes::from).collect()),
        Type::Hash => value::Value::Hash(pairs(parts).collect()),
        Type::SortedSet => {
            let parse = |score: &[u8]| str::from_utf8(score).ok()?.parse::<f64>().ok().filter(|score| !score.is_nan());
            let members: Option<_> = pairs(parts).map(|(member, score)| Some((member, parse(&score)?))).collect();
            value::Value::SortedSet(members.ok_or_else(|| Error::other("a reply has a score that is not a number"))?)
        }
    };
    let encoded = collection.encode();
    Ok(Record {
        content_type: encoded.content_type,
        ..Record::new(key, encoded.kind, encoded.value.into(), expiry)
    })
}

fn pairs(parts: Vec<Vec<u8>>) -> impl Iterator<Item = (Bytes, Bytes)> {
    let mut parts = parts.into_iter().map(Bytes::from);
    std::iter::from_fn(move || parts.next().zip(parts.next()))
}
