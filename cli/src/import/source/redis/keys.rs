//! Reads the keys of one page of a scan: their types, then their sizes, then their values in groups of bounded size.

use std::collections::BTreeMap;

use kvfleet_api::{record::Kind, tenant::bounds};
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
/// Redis needs less than this for an element of a list or a hash, in addition to its content.
const ELEMENT_OVERHEAD: u64 = 128;
const CHANGED: &str = "the key changed its type during the scan; import again";
const BINARY: &str = "an element or a field is not UTF-8, which lists and JSON require; encode it in Redis";

pub struct Key {
    pub position: Position,
    pub name: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Type {
    String,
    List,
    Hash,
}

impl Key {
    fn command(&self, words: &str) -> Cmd {
        let mut command = Cmd::new();
        command.arg(words.split(' ').collect::<Vec<_>>()).arg(&self.name);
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
            "none" => sink.skip(key.position, &key.name, Skip::Vanished)?,
            other => key.refuse(
                format_args!("the Redis type {other} is not supported, only string, list and hash"),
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
        }
    });
    let mut replies = session.pipeline(commands)?.into_iter();
    let (limits, mut sized) = (sink.rules.limits.clone(), Vec::new());
    for (key, kind) in keys {
        let length: u64 = session.convert(replies.next())?.unwrap_or(0);
        let (bytes, least) = match kind {
            Type::String => (length, length),
            // If MEMORY is not allowed, the value is requested by itself.
            Type::List | Type::Hash => match session.convert::<u64>(replies.next()) {
                Ok(Some(memory)) => (
                    memory + length * ELEMENT_OVERHEAD,
                    memory.saturating_sub(length * ELEMENT_OVERHEAD) / 4,
                ),
                _ => (MAX_GROUP_BYTES, 0),
            },
        };
        if kind == Type::List && length > limits.max_list_length {
            key.refuse(sink.rules.too_long(), sink)?;
        } else if least > limits.max_value_size || (kind == Type::Hash && length * 6 > limits.max_value_size) {
            // A field takes at least six bytes of JSON.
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
        };
        [value, key.command("PTTL")]
    });
    let mut replies = session.pipeline(commands)?.into_iter();
    let mut values = Vec::new();
    for (_, kind) in keys {
        let parts: Option<Vec<Vec<u8>>> = match kind {
            Type::String => session.convert::<Option<Vec<u8>>>(replies.next())?.map(Vec::from_iter),
            Type::List | Type::Hash => session.convert(replies.next())?,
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
        let expiry = u64::try_from(ttl_ms).map_or(Expiry::Never, Expiry::For);
        match parts {
            None => key.refuse(CHANGED, sink)?,
            // Redis deletes a list or a hash with its last element.
            Some(parts) if parts.is_empty() || ttl_ms == -2 => sink.skip(key.position, &key.name, Skip::Vanished)?,
            Some(_) if matches!(expiry, Expiry::For(..bounds::TTL_MIN_MS)) => sink.skip(key.position, &key.name, Skip::Expired)?,
            Some(_) if has_field_ttl => key.refuse("a field of the hash has its own TTL; remove that with HPERSIST", sink)?,
            Some(parts) => match record(key.name.clone(), *kind, parts, expiry)? {
                Some(record) => sink.distinct(key.position, &record)?,
                None => key.refuse(BINARY, sink)?,
            },
        }
    }
    Ok(())
}

/// Returns `None` if a list or a hash is not text.
fn record(key: String, kind: Type, mut parts: Vec<Vec<u8>>, expiry: Expiry) -> Result<Option<Record>> {
    if kind == Type::String {
        return Ok(Some(Record::untyped(key, parts.pop().unwrap_or_default(), expiry)));
    }
    let Ok(texts) = parts.into_iter().map(String::from_utf8).collect::<std::result::Result<Vec<_>, _>>() else {
        return Ok(None);
    };
    let (kind, json) = if kind == Type::List {
        (Kind::List, serde_json::to_vec(&texts))
    } else {
        let fields: BTreeMap<_, _> = texts.as_chunks().0.iter().map(|[name, value]| (name, value)).collect();
        (Kind::Json, serde_json::to_vec(&fields))
    };
    Ok(Some(Record::new(key, kind, json.map_err(Error::other)?, expiry)))
}
