//! Reads a stream with its groups, consumers and pending entries.
//!
//! The groups are read first and the entries last. If the stream is in use, an entry may then be delivered again, but is not lost.

use std::collections::HashMap;

use kvfleet_redis::stream::{Consumer, Group, MAX_ENTRY_FIELDS, Metadata, Pending, StreamId, entry};

use super::{
    elements::{ElementBuffer, Step, Stop, query},
    key::{CHANGED, Key},
};
use crate::{
    connect::redis::{Info, Session, optional, parse_id, required},
    import::sink::now_ms,
};

const PENDING_COUNT: usize = 1_000;

pub fn read(session: &mut Session<'_>, key: &Key, buffer: &mut ElementBuffer<'_>) -> Step {
    let mut metadata = Metadata::default();
    for info in query::<Vec<Info>>(session, &key.command("XINFO GROUPS"))? {
        let group = Group {
            name: required::<Vec<u8>>(&info, "name")?.into(),
            number: metadata.allocate(),
            last_id: parse_id(required::<String>(&info, "last-delivered-id")?)?,
            entries_read: optional(&info, "entries-read"),
        };
        buffer.add_state([group.item()])?;
        let consumers = read_consumers(session, key, &group, &mut metadata, buffer)?;
        read_pending(session, key, &group, &consumers, buffer)?;
    }
    let info: Info = query(session, &key.command("XINFO STREAM"))?;
    metadata.last_id = parse_id(required::<String>(&info, "last-generated-id")?)?;
    metadata.entries_added = required(&info, "entries-added").or_else(|_| required(&info, "length"))?;
    metadata.max_deleted_id = optional::<String>(&info, "max-deleted-entry-id").map_or(Ok(StreamId::MIN), parse_id)?;
    buffer.add_state([metadata.item()])?;
    read_entries(session, key, metadata.last_id, buffer)
}

/// Returns the number of each consumer.
fn read_consumers(
    session: &mut Session<'_>,
    key: &Key,
    group: &Group,
    metadata: &mut Metadata,
    buffer: &mut ElementBuffer<'_>,
) -> Step<HashMap<Vec<u8>, u64>> {
    let consumers: Vec<Info> = query(session, key.command("XINFO CONSUMERS").arg(&*group.name))?;
    let read_at_ms = now_ms();
    let mut numbers = HashMap::new();
    for info in consumers {
        let consumer = Consumer {
            group: group.number,
            name: required::<Vec<u8>>(&info, "name")?.into(),
            number: metadata.allocate(),
            seen_at_ms: read_at_ms.saturating_sub(required(&info, "idle")?),
        };
        buffer.add_state(consumer.items())?;
        numbers.insert(consumer.name.into(), consumer.number);
    }
    Ok(numbers)
}

fn read_pending(
    session: &mut Session<'_>,
    key: &Key,
    group: &Group,
    consumers: &HashMap<Vec<u8>, u64>,
    buffer: &mut ElementBuffer<'_>,
) -> Step {
    let mut next = Some(StreamId::MIN);
    while let Some(start) = next.take() {
        let range = (start.to_string(), "+", PENDING_COUNT);
        let rows: Vec<(String, Vec<u8>, u64, i64)> = query(session, key.command("XPENDING").arg(&*group.name).arg(range))?;
        let read_at_ms = now_ms();
        let is_full = rows.len() == PENDING_COUNT;
        for (id, consumer, idle_ms, deliveries) in rows {
            let pending = Pending {
                group: group.number,
                id: parse_id(id)?,
                consumer: *consumers.get(&consumer).ok_or(Stop::Refused(CHANGED))?,
                delivered_at_ms: read_at_ms.saturating_sub(idle_ms),
                deliveries,
            };
            buffer.add_state(pending.items())?;
            next = pending.id.successor().filter(|_| is_full);
        }
    }
    Ok(())
}

fn read_entries(session: &mut Session<'_>, key: &Key, last_id: StreamId, buffer: &mut ElementBuffer<'_>) -> Step {
    let mut next = Some(StreamId::MIN);
    while let Some(start) = next.take().filter(|start| *start <= last_id) {
        let range = (start.to_string(), last_id.to_string(), "COUNT", buffer.reply_count());
        let mut entries = Vec::new();
        for (id, words) in query::<Vec<(String, Vec<Vec<u8>>)>>(session, key.command("XRANGE").arg(range))? {
            if words.len() > 2 * MAX_ENTRY_FIELDS {
                return Err(Stop::Refused(
                    "an entry of the stream has more than 100,000 fields; remove it with XDEL",
                ));
            }
            let id = parse_id(id)?;
            entries.push(entry(id, &words));
            next = id.successor();
        }
        buffer.add(entries)?;
    }
    Ok(())
}
