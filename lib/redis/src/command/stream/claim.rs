//! XCLAIM and XAUTOCLAIM. They build the reply before any change, because it may be too large.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::group::touch_consumer;
use super::ids::{parse_id, parse_start};
use super::replies::{BATCH_BYTES, PENDING_STEP, entry_reply, id_reply, no_key_or_group, quoted};
use crate::collection::Collection;
use crate::command::arguments::{is, split};
use crate::command::collection::{bounded, read, update};
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;
use crate::stream::{Group, Pending, StreamId};
use crate::value::Type;

const DEFAULT_COUNT: usize = 100;
/// The highest COUNT that Redis accepts.
const MAX_COUNT: i64 = i64::MAX / 16;
/// XAUTOCLAIM examines at most this many times COUNT pending entries.
const SCAN_FACTOR: usize = 10;

/// The options of a claim, and the changes that it has planned.
#[derive(Default)]
struct Claim {
    now_ms: u64,
    min_idle_ms: i64,
    delivered_at_ms: u64,
    deliveries: Option<i64>,
    last_id: StreamId,
    is_forced: bool,
    returns_only_ids: bool,
    /// The new delivery counts.
    claimed: BTreeMap<StreamId, i64>,
    /// Pending entries that the stream no longer has.
    deleted: BTreeMap<StreamId, Pending>,
}

impl Claim {
    fn new(command: &str, min_idle: &[u8], now_ms: u64) -> Result<Claim, Error> {
        let min_idle_ms = parse_integer(min_idle).map_err(|_| Error::new(format_args!("Invalid min-idle-time argument for {command}")))?;
        Ok(Claim {
            now_ms,
            min_idle_ms,
            delivered_at_ms: now_ms,
            ..Claim::default()
        })
    }

    /// Parses the options of XCLAIM.
    fn parse_options(&mut self, words: &[Bytes]) -> Result<(), Error> {
        let now_ms = self.now_ms;
        let past_or_now = |at_ms: i64| u64::try_from(at_ms).map_or(now_ms, |at_ms| at_ms.min(now_ms));
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let name = word.to_ascii_uppercase();
            let unknown = || Error::new(format_args!("Unrecognized XCLAIM option '{}'", quoted(word)));
            let invalid = |_| Error::new(format_args!("Invalid {} option argument for XCLAIM", quoted(&name)));
            let mut value = || words.next().ok_or_else(unknown);
            let mut number = || parse_integer(value()?).map_err(invalid);
            match name.as_slice() {
                b"FORCE" => self.is_forced = true,
                b"JUSTID" => self.returns_only_ids = true,
                b"IDLE" => self.delivered_at_ms = past_or_now(now_ms.cast_signed().saturating_sub(number()?)),
                b"TIME" => self.delivered_at_ms = past_or_now(number()?),
                b"RETRYCOUNT" => self.deliveries = Some(number()?).filter(|count| *count >= 0),
                b"LASTID" => self.last_id = parse_id(value()?)?,
                _ => return Err(unknown()),
            }
        }
        Ok(())
    }

    /// Returns the reply for an entry if it can be claimed. An id may occur several times.
    fn plan(&mut self, stream: &Collection, id: StreamId, stored: Option<Pending>) -> Result<Option<Reply>, Error> {
        let Some(entry) = stream.elements.find(&id.key())? else {
            self.deleted.extend(stored.map(|pending| (id, pending)));
            return Ok(None);
        };
        let deliveries = match (self.claimed.get(&id), stored) {
            (Some(planned), _) if (self.now_ms - self.delivered_at_ms).cast_signed() >= self.min_idle_ms => *planned,
            (None, Some(pending)) if pending.idle_ms(self.now_ms) >= self.min_idle_ms => pending.deliveries,
            (None, None) if self.is_forced => 1,
            _ => return Ok(None),
        };
        let counted = deliveries.saturating_add((!self.returns_only_ids).into());
        self.claimed.insert(id, self.deliveries.unwrap_or(counted));
        Ok(Some(if self.returns_only_ids {
            id_reply(id)
        } else {
            entry_reply(&entry)?
        }))
    }

    fn changes(&self) -> usize {
        self.claimed.len() + self.deleted.len()
    }

    fn apply(&self, db: &mut dyn Keyspace, key: &[u8], mut group: Group, consumer: &Bytes) -> Result<(), Error> {
        if self.changes() == 0 && self.last_id <= group.last_id {
            return Ok(());
        }
        db.check_element(consumer.len())?;
        update(db, key, Type::Stream, |stream| {
            if self.last_id > group.last_id {
                group.last_id = self.last_id;
                group.save(stream)?;
            }
            self.deleted.values().try_for_each(|pending| pending.remove(stream))
        })?;
        if self.claimed.is_empty() {
            return Ok(());
        }
        let consumer = touch_consumer(db, key, &group, consumer)?;
        update(db, key, Type::Stream, |stream| {
            self.claimed.iter().try_for_each(|(&id, &deliveries)| {
                let pending = Pending {
                    group: group.number,
                    id,
                    consumer,
                    delivered_at_ms: self.delivered_at_ms,
                    deliveries,
                };
                pending.save(stream)
            })
        })
    }
}

pub fn xclaim(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key, group, consumer, min_idle], words) = split(arguments)?;
    db.spend(words.len())?;
    let now_ms = db.now_ms();
    let stream = read(db, key, Type::Stream)?;
    let group = Group::find(stream, group)?.ok_or_else(|| no_key_or_group(key, group, ""))?;
    let mut claim = Claim::new("XCLAIM", min_idle, now_ms)?;
    let ids: Vec<_> = words.iter().map_while(|word| StreamId::parse(word, 0)).collect();
    claim.parse_options(words.split_at(ids.len()).1)?;
    let planned = ids.into_iter().map(|id| claim.plan(stream, id, group.pending().find(stream, id)?));
    let claimed = bounded(planned.filter_map(Result::transpose))?;
    claim.apply(db, key, group, consumer).map(|()| Reply::Array(claimed))
}

pub fn xautoclaim(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key, group, consumer, min_idle, start], options) = split(arguments)?;
    let mut claim = Claim::new("XAUTOCLAIM", min_idle, db.now_ms())?;
    let start = parse_start(start)?;
    let mut count = DEFAULT_COUNT;
    let mut options = options.iter();
    while let Some(word) = options.next() {
        if is(word, "JUSTID") {
            claim.returns_only_ids = true;
            continue;
        }
        if !is(word, "COUNT") {
            return Err(Error::syntax());
        }
        count = match parse_integer(options.next().ok_or_else(Error::syntax)?) {
            Ok(count @ 1..=MAX_COUNT) => PENDING_STEP.min(count as usize),
            _ => return Err(Error::new("COUNT must be > 0")),
        };
    }

    let stream = read(db, key, Type::Stream)?;
    let group = Group::find(stream, group)?.ok_or_else(|| no_key_or_group(key, group, ""))?;

    // The reply's cursor is the first entry that was not examined, or 0-0 at the end.
    let mut claimed = Vec::new();
    let mut bytes = 0;
    let mut cursor = StreamId::MIN;
    for (examined, pending) in group.pending().range(stream, start..=StreamId::MAX)?.enumerate() {
        let pending = pending?;
        if examined == count * SCAN_FACTOR || claim.changes() == count || bytes >= BATCH_BYTES {
            cursor = pending.id;
            break;
        }
        claimed.extend(
            claim
                .plan(stream, pending.id, Some(pending))?
                .inspect(|reply| bytes += reply.size()),
        );
    }

    claim.apply(db, key, group, consumer)?;
    let deleted = claim.deleted.into_keys().map(id_reply).collect();
    Ok(Reply::Array(vec![id_reply(cursor), Reply::Array(claimed), Reply::Array(deleted)]))
}
