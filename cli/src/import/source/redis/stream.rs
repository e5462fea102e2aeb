//! Reads the groups, consumers and pending entries of a stream.
//!
//! The groups are read first and the entries last. If the stream is in use, an entry may then be delivered again, but is not lost.

use std::collections::BTreeMap;

use kvfleet_redis::stream::{Consumer, Group, Metadata, Pending, StreamId};

use super::{
    elements::{ElementBuffer, Step, query},
    key::Key,
};
use crate::{
    connect::redis::{
        Session,
        stream::{Info, parse_consumer, parse_group, parse_pending, parse_stream, request_pending},
    },
    import::sink::now_ms,
};

/// Returns the id up to which the entries belong to this state.
pub fn read_state(session: &mut Session<'_>, key: &Key, buffer: &mut ElementBuffer<'_>) -> Step<StreamId> {
    let mut metadata = Metadata::default();
    for info in query::<Vec<Info>>(session, &key.command("XINFO GROUPS"))? {
        let info = parse_group(&info)?;
        let group = Group {
            name: info.name.into(),
            number: metadata.allocate(),
            last_id: info.last_id,
            entries_read: info.entries_read.filter(|count| *count != -1),
        };
        buffer.add_state([group.item()])?;
        read_group(session, key, &group, &mut metadata, buffer)?;
    }
    let info = parse_stream(&query(session, &key.command("XINFO STREAM"))?)?;
    metadata.last_id = info.last_id;
    metadata.entries_added = info.entries_added.unwrap_or(info.length);
    metadata.max_deleted_id = info.max_deleted_id.unwrap_or(StreamId::MIN);
    buffer.add_state([metadata.item()])?;
    Ok(info.last_id)
}

fn read_group(session: &mut Session<'_>, key: &Key, group: &Group, metadata: &mut Metadata, buffer: &mut ElementBuffer<'_>) -> Step {
    let mut consumers = BTreeMap::new();
    // A pending entry may belong to a consumer that the list lacks.
    let mut number_of = |name: Vec<u8>, idle_ms| {
        let new = |name: &Vec<u8>| Consumer {
            group: group.number,
            name: name.clone().into(),
            number: metadata.allocate(),
            seen_at_ms: now_ms().saturating_sub(idle_ms),
        };
        consumers.entry(name).or_insert_with_key(new).number
    };
    for info in query::<Vec<Info>>(session, key.command("XINFO CONSUMERS").arg(&*group.name))? {
        let (name, idle_ms) = parse_consumer(&info)?;
        number_of(name, idle_ms);
    }
    let mut next = Some(StreamId::MIN);
    while let Some(start) = next {
        let page = parse_pending(
            query(session, &request_pending(&key.bytes, &group.name, start))?,
            now_ms().cast_signed(),
        )?;
        for (id, delivery) in page.deliveries {
            let pending = Pending {
                group: group.number,
                id,
                consumer: number_of(delivery.consumer, 0),
                delivered_at_ms: delivery.at_ms.cast_unsigned(),
                deliveries: delivery.count,
            };
            buffer.add_state(pending.items())?;
        }
        next = page.next;
    }
    Ok(buffer.add_state(consumers.values().flat_map(Consumer::items))?)
}
