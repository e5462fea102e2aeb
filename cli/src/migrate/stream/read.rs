//! Reads everything but the entries of many streams, with one pipeline for each step.

use kvfleet_redis::stream::StreamId;

use super::model::{Group, Groups, Reported, Stream};
use crate::{
    connect::redis::{
        Bytes, NO_ARGUMENTS, command,
        stream::{Info, parse_consumer, parse_group, parse_pending, parse_stream, request_pending},
    },
    error::Result,
    migrate::endpoint::Endpoint,
};

/// Returns `None` for a key that is no longer a stream. The groups are read first, so that no pending entry is above the last id.
pub fn read_states(server: &mut Endpoint<'_>, keys: &[&Bytes]) -> Result<Vec<Option<Stream>>> {
    let groups = read_groups(server, keys)?;
    let replies = server.pipeline(keys.iter().map(|key| command("XINFO STREAM", key, NO_ARGUMENTS)))?;
    let states = replies.zip(groups).map(|(reply, groups)| {
        let Some(info) = server.convert::<Info>(Some(reply))? else {
            return Ok(None);
        };
        let info = parse_stream(&info)?;
        Ok(Some(Stream {
            last_id: info.last_id,
            entries_added: Reported(info.entries_added),
            max_deleted_id: Reported(info.max_deleted_id),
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
        streams.push(infos.iter().map(new_group).collect::<Result<Groups>>()?);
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
        reader.group.consumers = infos.iter().map(|info| Ok(parse_consumer(info)?.0)).collect::<Result<_>>()?;
    }
    while !readers.is_empty() {
        read_pending(server, &mut readers)?;
        readers.retain(|reader| reader.next_id.is_some());
    }
    Ok(streams)
}

fn new_group(info: &Info) -> Result<(Bytes, Group)> {
    let info = parse_group(info)?;
    let group = Group {
        last_id: info.last_id,
        entries_read: Reported(info.entries_read),
        ..Group::default()
    };
    Ok((info.name, group))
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
    let replies = server.timed(
        readers
            .iter()
            .map(|reader| request_pending(reader.key, reader.name, reader.next_id.unwrap_or_default())),
    )?;
    for (reader, (now_ms, reply)) in readers.iter_mut().zip(replies) {
        let page = parse_pending(server.convert(reply)?.unwrap_or_default(), now_ms)?;
        reader
            .group
            .consumers
            .extend(page.deliveries.iter().map(|(_, delivery)| delivery.consumer.clone()));
        reader.group.pending.extend(page.deliveries);
        reader.next_id = page.next;
    }
    Ok(())
}
