//! The commands that make a key of the target equal to that of the source.

use std::collections::BTreeMap;

use kvfleet_redis::value::Type;
use redis::Cmd;

use super::{
    overlap::overlap,
    stream,
    value::{Content, Entry},
};
use crate::connect::redis::{Bytes, NO_ARGUMENTS, command};

/// These keep a command within the Redis port's limit of changed pages.
const COMMAND_ELEMENTS: usize = 500;
const COMMAND_BYTES: usize = 256 << 10;

pub fn edit(key: &[u8], source: Option<&Entry>, target: Option<&Entry>) -> Vec<Cmd> {
    let delete = Vec::from_iter(target.map(|_| command("DEL", key, NO_ARGUMENTS)));
    let Some(source) = source else { return delete };
    let mut commands = match (&source.content, target.map(|entry| &entry.content)) {
        (Content::Unread | Content::Unsupported(_), _) => return Vec::new(),
        (Content::String(new), Some(Content::String(old))) if new == old => Vec::new(),
        (Content::String(new), _) => return vec![command("SET", key, (new, source.expires_at_ms.map(|at_ms| ("PXAT", at_ms))))],
        (Content::List(new), Some(Content::List(old)))
            if let (kept, start) = overlap(old, new)
                && !kept.is_empty() =>
        {
            let trim = (kept.len() < old.len()).then(|| command("LTRIM", key, (kept.start, kept.end - 1)));
            let head = chunked("LPUSH", key, new.iter().take(start).rev().map(|element| [element]));
            trim.into_iter()
                .chain(head)
                .chain(push(key, new.split_at(start + kept.len()).1))
                .collect()
        }
        (Content::List(new), _) => delete.into_iter().chain(push(key, new)).collect(),
        (Content::Members(kind, new), Some(Content::Members(_, old))) => edit_members(key, *kind, new, old),
        (Content::Members(kind, new), _) => delete.into_iter().chain(edit_members(key, *kind, new, &BTreeMap::new())).collect(),
        (Content::Stream(new), Some(Content::Stream(old))) => stream::edit(key, new, Some(old)),
        (Content::Stream(new), _) => stream::edit(key, new, None),
    };
    match (source.expires_at_ms, target.and_then(|entry| entry.expires_at_ms)) {
        (Some(at_ms), _) => commands.push(command("PEXPIREAT", key, at_ms)),
        (None, Some(_)) => commands.push(command("PERSIST", key, NO_ARGUMENTS)),
        (None, None) => {}
    }
    commands
}

fn push(key: &[u8], elements: &[Bytes]) -> Vec<Cmd> {
    chunked("RPUSH", key, elements.iter().map(|element| [element]))
}

fn edit_members(key: &[u8], kind: Type, new: &BTreeMap<Bytes, Bytes>, old: &BTreeMap<Bytes, Bytes>) -> Vec<Cmd> {
    let changed = new.iter().filter(|(name, value)| old.get(*name) != Some(value));
    let (remove, additions) = match kind {
        Type::Hash => ("HDEL", chunked("HSET", key, changed.map(|(name, value)| [name, value]))),
        Type::SortedSet => ("ZREM", chunked("ZADD", key, changed.map(|(name, score)| [score, name]))),
        _ => ("SREM", chunked("SADD", key, changed.map(|(name, _)| [name]))),
    };
    let mut commands = chunked(remove, key, old.keys().filter(|name| !new.contains_key(*name)).map(|name| [name]));
    commands.extend(additions);
    commands
}

fn chunked<'a, const WORDS: usize>(name: &str, key: &[u8], elements: impl Iterator<Item = [&'a Bytes; WORDS]>) -> Vec<Cmd> {
    let mut elements = elements.peekable();
    let mut commands = Vec::new();
    while elements.peek().is_some() {
        let mut chunk = command(name, key, NO_ARGUMENTS);
        let mut bytes = 0;
        for words in elements.by_ref().take(COMMAND_ELEMENTS) {
            for word in words {
                chunk.arg(word);
                bytes += word.len();
            }
            if bytes >= COMMAND_BYTES {
                break;
            }
        }
        commands.push(chunk);
    }
    commands
}
