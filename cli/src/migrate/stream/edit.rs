//! The commands that make one stream equal to another.

use std::collections::BTreeSet;

use kvfleet_redis::stream::StreamId;
use redis::Cmd;

use super::model::{Group, Stream};
use crate::connect::redis::{NO_ARGUMENTS, command, stream::Delivery};

/// Changes `old` in place if possible, and otherwise replaces the key.
pub fn edit(key: &[u8], new: &Stream, old: Option<&Stream>) -> Vec<Cmd> {
    match old.filter(|old| can_extend(new, old)) {
        Some(old) => extend(key, new, old),
        None => {
            // Only MKSTREAM creates a stream without using an id.
            let mut commands = vec![
                command("DEL", key, NO_ARGUMENTS),
                command("XGROUP CREATE", key, ("new", 0, "MKSTREAM")),
                command("XGROUP DESTROY", key, "new"),
            ];
            commands.extend(extend(key, new, &Stream::default()));
            commands
        }
    }
}

/// Entries cannot be changed or inserted, and the ids of a stream cannot be lowered.
fn can_extend(new: &Stream, old: &Stream) -> bool {
    let needs_xdel = |id: &&StreamId| !new.entries.contains_key(id) && new.entries.range(..*id).next().is_some();
    let max_deleted_id = old.entries.keys().rfind(needs_xdel).copied().max(old.max_deleted_id.0);
    old.last_id <= new.last_id
        && new.max_deleted_id.0.is_none_or(|id| max_deleted_id <= Some(id))
        && added_ids(new, old).first().is_none_or(|id| *id > old.last_id)
        && old
            .entries
            .iter()
            .all(|(id, words)| new.entries.get(id).is_none_or(|new| new == words))
}

/// Includes deleted entries that are still pending, because only an existing entry can be claimed.
fn added_ids(new: &Stream, old: &Stream) -> BTreeSet<StreamId> {
    let claims = new.groups.iter().flat_map(|(name, group)| claims(group, old.groups.get(name)));
    let needed = new.entries.keys().chain(claims.map(|(id, _)| id));
    needed.filter(|id| !old.entries.contains_key(id)).copied().collect()
}

fn claims<'a>(new: &'a Group, old: Option<&'a Group>) -> impl Iterator<Item = (&'a StreamId, &'a Delivery)> {
    new.pending
        .iter()
        .filter(move |(id, delivery)| old.and_then(|old| old.pending.get(id)) != Some(delivery))
}

fn extend(key: &[u8], new: &Stream, old: &Stream) -> Vec<Cmd> {
    let added = added_ids(new, old);
    let placeholder = vec![Vec::new(); 2];
    let add = |id: &StreamId| command("XADD", key, (id.to_string(), new.entries.get(id).unwrap_or(&placeholder)));
    let mut commands: Vec<_> = added.iter().map(add).collect();
    let destroyed = old.groups.keys().filter(|name| !new.groups.contains_key(*name));
    commands.extend(destroyed.map(|name| command("XGROUP DESTROY", key, name)));
    for (name, group) in &new.groups {
        commands.extend(edit_group(key, name, group, old.groups.get(name)));
    }
    // Unlike XDEL, XTRIM keeps a highest deleted id of 0-0, which XSETID cannot restore.
    if let Some(first) = new.entries.keys().next() {
        commands.push(command("XTRIM", key, ("MINID", first.to_string())));
        let deleted = old
            .entries
            .keys()
            .chain(&added)
            .filter(|id| *id > first && !new.entries.contains_key(id));
        commands.extend(deleted.map(|id| command("XDEL", key, id.to_string())));
    } else {
        commands.push(command("XTRIM", key, ("MAXLEN", 0)));
    }
    let entries_added = new.entries_added.0.map(|count| ("ENTRIESADDED", count));
    let max_deleted_id = new.max_deleted_id.0.map(|id| ("MAXDELETEDID", id.to_string()));
    commands.push(command("XSETID", key, (new.last_id.to_string(), entries_added, max_deleted_id)));
    for (name, group) in &new.groups {
        let entries_read = group.entries_read.0.map(|count| ("ENTRIESREAD", count));
        commands.push(command("XGROUP SETID", key, (name, group.last_id.to_string(), entries_read)));
    }
    commands
}

fn edit_group(key: &[u8], name: &[u8], new: &Group, old: Option<&Group>) -> Vec<Cmd> {
    let mut commands = Vec::from_iter(old.is_none().then(|| command("XGROUP CREATE", key, (name, 0))));
    for (id, delivery) in claims(new, old) {
        let options = ("TIME", delivery.at_ms, "RETRYCOUNT", delivery.count, "FORCE", "JUSTID");
        commands.push(command("XCLAIM", key, (name, &delivery.consumer, 0, id.to_string(), options)));
    }
    let empty = Group::default();
    let old = old.unwrap_or(&empty);
    let acknowledged = old.pending.keys().filter(|id| !new.pending.contains_key(id));
    commands.extend(acknowledged.map(|id| command("XACK", key, (name, id.to_string()))));
    for consumer in new.consumers.difference(&old.consumers) {
        commands.push(command("XGROUP CREATECONSUMER", key, (name, consumer)));
    }
    for consumer in old.consumers.difference(&new.consumers) {
        commands.push(command("XGROUP DELCONSUMER", key, (name, consumer)));
    }
    commands
}
