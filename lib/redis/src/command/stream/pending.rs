//! XACK and XPENDING.

use std::ops::RangeInclusive;

use bytes::Bytes;

use super::ids::{parse_count, parse_distinct_ids, parse_end, parse_start};
use super::replies::{id_reply, no_key_or_group};
use crate::collection::Collection;
use crate::command::arguments::{is, split};
use crate::command::collection::{bounded, read, update};
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;
use crate::stream::{Consumer, Group, StreamId};
use crate::value::Type;

pub fn xack(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key, group], ids) = split(arguments)?;
    db.spend(ids.len())?;
    let stream = read(db, key, Type::Stream)?;
    let Some(group) = Group::find(stream, group)? else {
        return Ok(Reply::Integer(0));
    };
    let mut found = Vec::new();
    for id in parse_distinct_ids(ids)? {
        found.extend(group.pending().find(stream, id)?);
    }
    if !found.is_empty() {
        update(db, key, Type::Stream, |stream| {
            found.iter().try_for_each(|pending| pending.remove(stream))
        })?;
    }
    Ok(Reply::count(found.len()))
}

struct Filter<'a> {
    min_idle_ms: i64,
    count: usize,
    ids: RangeInclusive<StreamId>,
    consumer: Option<&'a Bytes>,
}

impl<'a> Filter<'a> {
    fn parse(words: &'a [Bytes]) -> Result<Self, Error> {
        let (min_idle_ms, words) = match words {
            _ if !(3..=6).contains(&words.len()) => return Err(Error::syntax()),
            [name, idle, rest @ ..] if is(name, "IDLE") => (parse_integer(idle)?, rest),
            _ => (0, words),
        };
        let ([start, end, count], rest) = split(words)?;
        Ok(Filter {
            min_idle_ms,
            count: parse_count(count)?,
            ids: parse_start(start)?..=parse_end(end)?,
            consumer: rest.first(),
        })
    }
}

pub fn xpending(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key, group], words) = split(arguments)?;
    let filter = (!words.is_empty()).then(|| Filter::parse(words)).transpose()?;
    let now_ms = db.now_ms();
    let stream = read(db, key, Type::Stream)?;
    let group = Group::find(stream, group)?.ok_or_else(|| no_key_or_group(key, group, ""))?;
    match filter {
        Some(filter) => list(stream, &group, filter, now_ms).map(Reply::Array),
        None => summary(stream, &group).map(Reply::Array),
    }
}

fn list(stream: &Collection, group: &Group, filter: Filter, now_ms: u64) -> Result<Vec<Reply>, Error> {
    let list = match filter.consumer {
        None => group.pending(),
        Some(name) if let Some(consumer) = group.consumer(stream, name)? => consumer.pending(),
        Some(_) => return Ok(Vec::new()),
    };
    let in_range = list.range(stream, filter.ids)?;
    let idle = in_range.filter(|pending| !matches!(pending, Ok(pending) if pending.idle_ms(now_ms) < filter.min_idle_ms));
    bounded(idle.take(filter.count).map(|pending| {
        let pending = pending?;
        Ok(Reply::Array(vec![
            id_reply(pending.id),
            Reply::Bulk(Consumer::name_of(stream, pending.consumer)?),
            Reply::Integer(pending.idle_ms(now_ms)),
            Reply::Integer(pending.deliveries),
        ]))
    }))
}

fn summary(stream: &Collection, group: &Group) -> Result<Vec<Reply>, Error> {
    let mut all = group.pending().range(stream, StreamId::ALL)?;
    let total = Reply::count(all.len());
    let Some(first) = all.next().transpose()? else {
        return Ok(vec![total, Reply::Nil, Reply::Nil, Reply::NilArray]);
    };
    let last = all.next_back().transpose()?.unwrap_or(first);
    let describe = |consumer: Consumer| {
        let count = consumer.pending().count(stream)?;
        Ok((count > 0).then(|| Reply::Array(vec![Reply::Bulk(consumer.name), Reply::bulk(count.to_string())])))
    };
    let consumers = bounded(
        group
            .consumers(stream)?
            .filter_map(|consumer| consumer.and_then(describe).transpose()),
    )?;
    Ok(vec![total, id_reply(first.id), id_reply(last.id), Reply::Array(consumers)])
}
