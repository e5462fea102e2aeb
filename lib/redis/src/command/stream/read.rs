//! XREAD and XREADGROUP. They never wait: the node runs a command with BLOCK again when one of its streams changes.

use std::time::Duration;

use bytes::Bytes;

use super::group::touch_consumer;
use super::ids::{parse_count, parse_id, unlimited_if_zero};
use super::replies::{BATCH_BYTES, entry_reply, id_reply, no_key_or_group};
use crate::collection::Collection;
use crate::command::arguments::is;
use crate::command::collection::{read, update};
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;
use crate::stream::{Group, Metadata, Pending, Progress, StreamId, entry_id};
use crate::value::Type;

/// Keeps the pending entries of one XREADGROUP within one write.
const MAX_DELIVERIES: usize = 10_000;
/// The pending entries of this many deliveries fit in the 64 KiB by which a consumer may always exceed the quota.
const DELIVERIES_AT_QUOTA: usize = 500;
const PENDING_ENTRY_BYTES: u64 = 128;
/// A read of an empty history records the consumer's activity at most this often, because that takes a write.
const SEEN_INTERVAL_MS: u64 = 10_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    Read,
    /// Has all options of XREAD too.
    ReadGroup,
}

#[derive(Default)]
struct Request<'a> {
    /// The arguments before the keys.
    options: &'a [Bytes],
    keys: &'a [Bytes],
    ids: &'a [Bytes],
    /// 0 means no limit.
    count: usize,
    block_ms: Option<u64>,
    group_and_consumer: Option<[&'a Bytes; 2]>,
    skips_pending: bool,
}

impl<'a> Request<'a> {
    fn parse(arguments: &'a [Bytes], syntax: Syntax) -> Result<Self, Error> {
        let check_group_option = |name| match syntax {
            Syntax::Read => Err(Error::new(format_args!(
                "The {name} option is only supported by XREADGROUP. You called XREAD instead."
            ))),
            Syntax::ReadGroup => Ok(()),
        };

        let mut request = Request::default();
        let mut words = arguments;
        let streams = loop {
            words = match words {
                [name, rest @ ..] if is(name, "STREAMS") && !rest.is_empty() => break rest,
                [name, count, rest @ ..] if is(name, "COUNT") => {
                    request.count = parse_count(count)?;
                    rest
                }
                [name, timeout, rest @ ..] if is(name, "BLOCK") => {
                    let timeout = parse_integer(timeout).map_err(|_| Error::new("timeout is not an integer or out of range"))?;
                    request.block_ms = Some(timeout.try_into().map_err(|_| Error::new("timeout is negative"))?);
                    rest
                }
                [name, group, consumer, rest @ ..] if is(name, "GROUP") => {
                    check_group_option("GROUP")?;
                    request.group_and_consumer = Some([group, consumer]);
                    rest
                }
                [name, rest @ ..] if is(name, "NOACK") => {
                    check_group_option("NOACK")?;
                    request.skips_pending = true;
                    rest
                }
                _ => return Err(Error::syntax()),
            };
        };

        // STREAMS is followed by all keys, and then by one id for each key.
        if streams.len() % 2 == 1 {
            return Err(Error::new(
                "Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.",
            ));
        }
        (request.options, _) = arguments.split_at(arguments.len() - streams.len());
        (request.keys, request.ids) = streams.split_at(streams.len() / 2);
        Ok(request)
    }
}

/// Returns the keys and the timeout of a command with a valid BLOCK.
pub fn blocking(arguments: &[Bytes]) -> Option<(&[Bytes], Option<Duration>)> {
    let request = Request::parse(arguments, Syntax::ReadGroup).ok()?;
    let timeout = Duration::from_millis(request.block_ms?);
    Some((request.keys, (!timeout.is_zero()).then_some(timeout)))
}

/// Returns the arguments with only one of their streams.
pub fn narrowed(arguments: &[Bytes], index: usize) -> Option<Vec<Bytes>> {
    let Request { options, keys, ids, .. } = Request::parse(arguments, Syntax::ReadGroup).ok()?;
    Some(options.iter().chain([keys.get(index)?, ids.get(index)?]).cloned().collect())
}

/// Returns the arguments with each `$` of XREAD replaced by the stream's last id.
pub fn pinned(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Vec<Bytes>, Error> {
    let Ok(request) = Request::parse(arguments, Syntax::Read) else {
        return Ok(arguments.to_vec());
    };
    let mut pinned = [request.options, request.keys].concat();
    for (key, id) in request.keys.iter().zip(request.ids) {
        db.spend(1)?;
        pinned.push(position(read(db, key, Type::Stream)?, id)?.to_string().into());
    }
    Ok(pinned)
}

/// Returns the id after which XREAD starts.
fn position(stream: &Collection, word: &[u8]) -> Result<StreamId, Error> {
    match word {
        b"$" => Ok(Metadata::load(stream)?.last_id),
        b">" => Err(Error::new(
            "The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
        )),
        _ => parse_id(word),
    }
}

/// Collects the reply for all streams within its limits.
struct Batch {
    streams: Vec<(Reply, Reply)>,
    entries_per_stream: usize,
    entries_left: usize,
    bytes: usize,
}

impl Batch {
    fn new(request: &Request, entries_left: usize) -> Batch {
        Batch {
            streams: Vec::new(),
            entries_per_stream: unlimited_if_zero(request.count),
            entries_left,
            bytes: 0,
        }
    }

    fn is_full(&self) -> bool {
        self.entries_left == 0 || self.bytes >= BATCH_BYTES
    }

    /// Adds the replies that fit, and returns the values that came with them. A full batch omits the stream.
    fn add<T>(&mut self, key: &Bytes, entries: impl Iterator<Item = Result<(T, Reply), Error>>) -> Result<Vec<T>, Error> {
        let mut added = Vec::new();
        if self.is_full() {
            return Ok(added);
        }
        let mut replies = Vec::new();
        let mut entries = entries.take(self.entries_per_stream);
        while !self.is_full()
            && let Some((value, reply)) = entries.next().transpose()?
        {
            self.entries_left -= 1;
            self.bytes += reply.size();
            added.push(value);
            replies.push(reply);
        }
        self.streams.push((Reply::Bulk(key.clone()), Reply::Array(replies)));
        Ok(added)
    }

    fn add_after(&mut self, key: &Bytes, stream: &Collection, id: StreamId) -> Result<Vec<StreamId>, Error> {
        let ranks = stream.elements.rank_after(&id.key())?..stream.len();
        if ranks.is_empty() {
            return Ok(Vec::new());
        }
        let entries = stream.elements.range(ranks);
        self.add(
            key,
            entries.map(|entry| entry.and_then(|entry| Ok((entry_id(&entry)?, entry_reply(&entry)?)))),
        )
    }

    fn reply(self) -> Reply {
        if self.streams.is_empty() {
            Reply::NilArray
        } else {
            Reply::PairMap(self.streams)
        }
    }
}

pub fn xread(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let request = Request::parse(arguments, Syntax::Read)?;
    let mut batch = Batch::new(&request, usize::MAX);
    for (key, id) in request.keys.iter().zip(request.ids) {
        db.spend(1)?;
        let stream = read(db, key, Type::Stream)?;
        batch.add_after(key, stream, position(stream, id)?)?;
    }
    Ok(batch.reply())
}

pub fn xreadgroup(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let request = Request::parse(arguments, Syntax::ReadGroup)?;
    let [group, consumer] = request
        .group_and_consumer
        .ok_or_else(|| Error::new("Missing GROUP option for XREADGROUP"))?;
    let mut reader = GroupReader {
        group,
        consumer,
        skips_pending: request.skips_pending,
        now_ms: db.now_ms(),
        batch: Batch::new(&request, max_deliveries(db, &request)?),
    };
    let mut history_starts = Vec::new();
    for (key, id) in request.keys.iter().zip(request.ids) {
        reader.open(db, key)?;
        history_starts.push(history_start(id)?);
    }
    for (key, start) in request.keys.iter().zip(history_starts) {
        match start {
            Some(start) => reader.deliver_again(db, key, start)?,
            None => reader.deliver_new(db, key)?,
        }
    }
    Ok(reader.batch.reply())
}

/// Shortens a long read near the quota. Otherwise a consumer without COUNT would be refused every time, and could not drain the stream.
fn max_deliveries(db: &mut dyn Keyspace, request: &Request) -> Result<usize, Error> {
    if unlimited_if_zero(request.count).saturating_mul(request.keys.len()) <= DELIVERIES_AT_QUOTA {
        return Ok(MAX_DELIVERIES);
    }
    Ok(((db.free_bytes()? / PENDING_ENTRY_BYTES) as usize).clamp(DELIVERIES_AT_QUOTA, MAX_DELIVERIES))
}

/// Returns `None` for new entries. As in Redis, the highest id is the same as `>`.
fn history_start(word: &[u8]) -> Result<Option<StreamId>, Error> {
    match word {
        b">" => Ok(None),
        b"$" => Err(Error::new(
            "The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper \
             ID, or use the > ID to get new messages. The $ ID would just return an empty result set.",
        )),
        _ => parse_id(word).map(StreamId::successor),
    }
}

struct GroupReader<'a> {
    group: &'a Bytes,
    consumer: &'a Bytes,
    skips_pending: bool,
    now_ms: u64,
    batch: Batch,
}

impl GroupReader<'_> {
    fn open<'d>(&self, db: &'d mut dyn Keyspace, key: &[u8]) -> Result<(&'d Collection, Group), Error> {
        db.spend(1)?;
        let stream = read(db, key, Type::Stream)?;
        let group = Group::find(stream, self.group)?;
        Ok((
            stream,
            group.ok_or_else(|| no_key_or_group(key, self.group, " in XREADGROUP with GROUP option"))?,
        ))
    }

    fn deliver_new(&mut self, db: &mut dyn Keyspace, key: &Bytes) -> Result<(), Error> {
        let (stream, mut group) = self.open(db, key)?;
        let ids = self.batch.add_after(key, stream, group.last_id)?;
        if ids.is_empty() {
            return Ok(());
        }
        db.check_element(self.consumer.len())?;
        let consumer = touch_consumer(db, key, &group, self.consumer)?;
        update(db, key, Type::Stream, |stream| {
            let progress = Progress::load(stream)?;
            for id in ids {
                progress.advance(&mut group, id);
                if !self.skips_pending {
                    let pending = Pending {
                        group: group.number,
                        id,
                        consumer,
                        delivered_at_ms: self.now_ms,
                        deliveries: 1,
                    };
                    pending.save(stream)?;
                }
            }
            group.save(stream)
        })
    }

    fn deliver_again(&mut self, db: &mut dyn Keyspace, key: &Bytes, start: StreamId) -> Result<(), Error> {
        let (stream, group) = self.open(db, key)?;
        let consumer = group.consumer(stream, self.consumer)?;
        let history = consumer.as_ref().map(|known| known.pending().range(stream, start..=StreamId::MAX));
        let entries = history.transpose()?.into_iter().flatten().map(|pending| {
            let pending = pending?;
            Ok(match stream.elements.find(&pending.id.key())? {
                Some(entry) => (Some(pending), entry_reply(&entry)?),
                None => (None, Reply::Array(vec![id_reply(pending.id), Reply::NilArray])),
            })
        });
        let delivered: Vec<_> = self.batch.add(key, entries)?.into_iter().flatten().collect();
        if delivered.is_empty() && consumer.is_some_and(|known| self.now_ms.abs_diff(known.seen_at_ms) < SEEN_INTERVAL_MS) {
            return Ok(());
        }
        db.check_element(self.consumer.len())?;
        touch_consumer(db, key, &group, self.consumer)?;
        update(db, key, Type::Stream, |stream| {
            delivered.into_iter().try_for_each(|mut pending| {
                pending.delivered_at_ms = self.now_ms;
                pending.deliveries = pending.deliveries.saturating_add(1);
                pending.save(stream)
            })
        })
    }
}
