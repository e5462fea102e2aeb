//! Reads everything but the entries of many streams, with one pipeline for each step.

use kvfleet_redis::stream::StreamId;

use super::model::{Delivery, Group, Groups, Reported, Stream};
use crate::{
    connect::redis::{Info, optional, parse_id, required},
    error::Result,
    migrate::endpoint::{Bytes, Endpoint, NO_ARGUMENTS, command},
};

const PENDING_COUNT: usize = 1_000;

/// Returns `None` for a key that is no longer a stream. The groups are read first, so that no pending entry is above the last id.
pub fn read_states(server: &mut Endpoint<'_>, keys: &[&Bytes]) -> Result<Vec<Option<Stream>>> {
    let groups = read_groups(server, keys)?;
    let replies = server.pipeline(keys.iter().map(|key| command("XINFO STREAM", key, NO_ARGUMENTS)))?;
    let states = replies.zip(groups).map(|(reply, groups)| {
        let Some(info) = server.convert::<Info>(Some(reply))? else {
            return Ok(None);
        };
        Ok(Some(Stream {
            last_id: parse_id(required::<String>(&info, "last-generated-id")?)?,
            entries_added: Reported(optional(&info, "entries-added")),
            max_deleted_id: Reported(optional::<String>(&info, "max-deleted-entry-id").map(parse_id).transpose()?),
            groups,
            ..Stream::default()
        }))
    });
    states.collect()
}

pub fn read_groups(server: &mut Endpoint<'_>, keys: &[&Bytes]) -> Result<Vec<Groups>> {
    let mut streams = Vec::new();
    for reply in server.pipeline(keys.iter().map(|key| command("XINFO GROUPS", key, NO_ARGUMENTS)))? {
        let infos: Vec<Info> = server.convert(Some(reply))?.unwrap_or_default();
        streams.push(infos.iter().map(parse_group).collect::<Result<Groups>>()?);
    }
    let mut readers = Vec::new();
    for (key, groups) in keys.iter().zip(&mut streams) {
        readers.extend(groups.iter_mut().map(|(name, group)| GroupReader {
            key,
            name,
            group,
            next_id: Some(StreamId::MIN),
        }));
    }
    let mut replies = server.pipeline(readers.iter().map(|reader| command("XINFO CONSUMERS", reader.key, reader.name)))?;
    for reader in &mut readers {
        let infos: Vec<Info> = server.convert(replies.next())?.unwrap_or_default();
        reader.group.consumers = infos.iter().map(|info| required(info, "name")).collect::<Result<_>>()?;
    }
    while !readers.is_empty() {
        read_pending(server, &mut readers)?;
        readers.retain(|reader| reader.next_id.is_some());
    }
    Ok(streams)
}

fn parse_group(info: &Info) -> Result<(Bytes, Group)> {
    let group = Group {
        last_id: parse_id(required::<String>(info, "last-delivered-id")?)?,
        entries_read: Reported(optional::<Option<i64>>(info, "entries-read").map(|count| count.unwrap_or(-1))),
        ..Group::default()
    };
    Ok((required(info, "name")?, group))
}

struct GroupReader<'a> {
    key: &'a Bytes,
    name: &'a Bytes,
    group: &'a mut Group,
    /// The start of the unread pending entries.
    next_id: Option<StreamId>,
}

/// Reads the next page of each group.
fn read_pending(server: &mut Endpoint<'_>, readers: &mut [GroupReader<'_>]) -> Result<()> {
    let replies = server.timed(readers.iter_mut().map(|reader| {
        let start = reader.next_id.take().unwrap_or_default().to_string();
        command("XPENDING", reader.key, (reader.name, start, "+", PENDING_COUNT))
    }))?;
    for (reader, (now_ms, reply)) in readers.iter_mut().zip(replies) {
        let rows: Vec<(String, Bytes, i64, i64)> = server.convert(reply)?.unwrap_or_default();
        let is_full = rows.len() == PENDING_COUNT;
        for (id, consumer, idle_ms, count) in rows {
            let id = parse_id(id)?;
            let at_ms = now_ms.saturating_sub(idle_ms).max(0);
            reader.group.pending.insert(id, Delivery { consumer, count, at_ms });
            reader.next_id = id.successor().filter(|_| is_full);
        }
    }
    Ok(())
}
