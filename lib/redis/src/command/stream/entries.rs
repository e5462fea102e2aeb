//! XADD, XDEL, XRANGE, XREVRANGE and XSETID.

use bytes::Bytes;

use super::ids::{invalid_id, parse_count, parse_distinct_ids, parse_end, parse_id, parse_start};
use super::replies::{entry_reply, existing, id_reply};
use super::trim::Trim;
use crate::collection::End;
use crate::command::arguments::{exactly, is, split, wrong_arity};
use crate::command::collection::{bounded_array, from_end, read, update};
use crate::event::Class;
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;
use crate::stream::{MAX_ENTRY_FIELDS, Metadata, StreamId, entry, entry_ranks, newest_id};
use crate::value::Type;

#[derive(Clone, Copy, PartialEq)]
enum NewId {
    Automatic,
    InMillisecond(u64),
    Exact(StreamId),
}

impl NewId {
    fn parse(word: &[u8]) -> Result<NewId, Error> {
        match word {
            b"*" => Ok(NewId::Automatic),
            [ms @ .., b'-', b'*'] if ms.contains(&b'-') => Err(invalid_id()),
            [ms @ .., b'-', b'*'] => Ok(NewId::InMillisecond(parse_id(ms)?.ms)),
            _ => parse_id(word).map(NewId::Exact),
        }
    }

    fn after(self, last: StreamId, now_ms: u64) -> Result<StreamId, Error> {
        let Some(lowest) = last.successor() else {
            return Err(Error::new(
                "The stream has exhausted the last possible ID, unable to add more items",
            ));
        };
        match self {
            NewId::Automatic => Ok(lowest.max(StreamId { ms: now_ms, sequence: 0 })),
            NewId::InMillisecond(ms) if ms >= lowest.ms => Ok(lowest.max(StreamId { ms, sequence: 0 })),
            NewId::Exact(id) if id >= lowest => Ok(id),
            _ => Err(Error::new(
                "The ID specified in XADD is equal or smaller than the target stream top item",
            )),
        }
    }
}

pub fn xadd(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], options) = split(arguments)?;
    let mut trim = Trim::default();
    let mut must_exist = false;
    let mut words = trim.parse(options)?;
    // NOMKSTREAM may appear between the options for trimming.
    while let [word, rest @ ..] = words
        && is(word, "NOMKSTREAM")
    {
        must_exist = true;
        words = trim.parse(rest)?;
    }

    let id = words.split_off_first().map(|word| NewId::parse(word)).transpose()?;
    trim.validate()?;
    let has_pairs = !words.is_empty() && words.len().is_multiple_of(2);
    let id = match id {
        Some(id) if has_pairs => id,
        _ => return Err(Error::Reply(wrong_arity("xadd"))),
    };
    if id == NewId::Exact(StreamId::MIN) {
        return Err(Error::new("The ID specified in XADD must be greater than 0-0"));
    }
    if words.len() > 2 * MAX_ENTRY_FIELDS {
        return Err(Error::new(format_args!(
            "an entry may have at most {MAX_ENTRY_FIELDS} fields; split it into several"
        )));
    }

    if must_exist && db.info(key)?.is_none() {
        return Ok(Reply::Nil);
    }
    let mut metadata = Metadata::load(read(db, key, Type::Stream)?)?;
    metadata.last_id = id.after(metadata.last_id, db.now_ms())?;
    metadata.entries_added = metadata.entries_added.saturating_add(1);
    db.check_element(words.iter().map(Bytes::len).sum())?;

    let trimmed = update(db, key, Type::Stream, |stream| {
        stream.put(&entry(metadata.last_id, words))?;
        metadata.save(stream)?;
        let count = trim.count(stream)?;
        stream.remove_range(0..count)?;
        Ok(count)
    })?;

    db.notify(Class::Stream, "xadd", key)?;
    if trimmed > 0 {
        db.notify(Class::Stream, "xtrim", key)?;
    }
    Ok(id_reply(metadata.last_id))
}

pub fn xdel(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], ids) = split(arguments)?;
    if db.info(key)?.is_none() {
        return Ok(Reply::Integer(0));
    }
    db.spend(ids.len())?;
    let stream = read(db, key, Type::Stream)?;
    let mut found = Vec::new();
    for id in parse_distinct_ids(ids)? {
        found.extend(stream.elements.find(&id.key())?.map(|_| id));
    }
    let Some(highest) = found.last() else {
        return Ok(Reply::Integer(0));
    };
    update(db, key, Type::Stream, |stream| {
        let mut metadata = Metadata::load(stream)?;
        metadata.max_deleted_id = metadata.max_deleted_id.max(*highest);
        metadata.save(stream)?;
        found.iter().try_for_each(|id| stream.elements.remove(&id.key()).map(drop))
    })?;
    db.notify(Class::Stream, "xdel", key)?;
    Ok(Reply::count(found.len()))
}

/// XRANGE starts at the head, and XREVRANGE at the tail.
pub fn xrange(db: &mut dyn Keyspace, arguments: &[Bytes], from: End) -> Result<Reply, Error> {
    let ([key, first, last], options) = split(arguments)?;
    let ids = match from {
        End::Head => parse_start(first)?..=parse_end(last)?,
        End::Tail => parse_start(last)?..=parse_end(first)?,
    };
    let count = options.chunks(2).try_fold(usize::MAX, |_, option| match option {
        [name, count] if is(name, "COUNT") => parse_count(count),
        _ => Err(Error::syntax()),
    })?;
    let is_nil = count == 0 && db.info(key)?.is_some();
    let stream = read(db, key, Type::Stream)?;
    let entries = stream.elements.range(entry_ranks(stream, &ids)?).map(|entry| entry_reply(&entry?));
    if is_nil {
        Ok(Reply::NilArray)
    } else {
        bounded_array(from_end(from, entries).take(count))
    }
}

pub fn xsetid(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let too_small = |what, bound| {
        Err(Error::new(format_args!(
            "The {what} specified in XSETID is smaller than the {bound}"
        )))
    };

    let ([key, id], options) = split(arguments)?;
    let last_id = parse_id(id)?;
    let mut entries_added = None;
    let mut max_deleted_id = None;
    for option in options.chunks(2) {
        match exactly(option)? {
            [name, count] if is(name, "ENTRIESADDED") => match parse_integer(count)? {
                ..0 => return Err(Error::new("entries_added must be positive")),
                count => entries_added = Some(count),
            },
            [name, id] if is(name, "MAXDELETEDID") => match parse_id(id)? {
                id if id > last_id => return too_small("ID", "provided max_deleted_entry_id"),
                id => max_deleted_id = (id != StreamId::MIN).then_some(id),
            },
            _ => return Err(Error::syntax()),
        }
    }

    let stream = existing(db, key)?;
    if last_id < newest_id(stream)? {
        return too_small("ID", "target stream top item");
    }
    if entries_added.is_some_and(|count| count < stream.len() as i64) {
        return too_small("entries_added", "target stream length");
    }

    let old = Metadata::load(stream)?;
    let new = Metadata {
        last_id,
        entries_added: entries_added.unwrap_or(old.entries_added),
        max_deleted_id: max_deleted_id.unwrap_or(old.max_deleted_id),
        ..old
    };
    update(db, key, Type::Stream, |stream| new.save(stream))?;
    db.notify(Class::Stream, "xsetid", key).map(|()| Reply::OK)
}
