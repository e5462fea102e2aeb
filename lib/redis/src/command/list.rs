//! List commands.

use std::ops::Range;

use bytes::Bytes;

use super::arguments::{exactly, index_range, optional_count, parse_end, parse_limit, parse_timeout, split, wrong_arity};
use super::collection::{bounded, from_end, name, names, notify_removal, read, remove_in_steps, remove_ranks, update, update_each};
use crate::collection::{Collection, End};
use crate::event::Class;
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;
use crate::tree::Item;
use crate::value::Type::List;

/// Limits the separate ranges that one LREM removes.
const MAX_REMOVED_RANGES: usize = 500_000;

/// Returns `None` if the index is outside the list.
fn parse_index(argument: &[u8], length: usize) -> Result<Option<usize>, Error> {
    parse_integer(argument).map(|index| index_range(index, index, length).next())
}

/// Pops up to `count` elements.
pub(super) fn take(db: &mut dyn Keyspace, key: &[u8], end: End, count: usize) -> Result<Vec<Reply>, Error> {
    db.spend(count)?;
    let list = read(db, key, List)?;
    let ranks = list.ranks_at(end, count);
    let elements = names(from_end(end, list.elements.range(ranks.clone())))?;
    let removed = remove_ranks(db, key, List, ranks)?;
    notify_pop(db, key, end, removed).map(|()| elements)
}

fn notify_push(db: &mut dyn Keyspace, key: &[u8], end: End) -> Result<(), Error> {
    db.notify(Class::List, if end == End::Head { "lpush" } else { "rpush" }, key)
}

fn notify_pop(db: &mut dyn Keyspace, key: &[u8], end: End, removed: usize) -> Result<(), Error> {
    notify_removal(db, key, removed, Class::List, if end == End::Head { "lpop" } else { "rpop" })
}

/// Returns the ranks of an element among the first `limit` from one end.
fn occurrences<'a>(list: &'a Collection, element: &'a [u8], end: End, limit: usize) -> impl Iterator<Item = Result<usize, Error>> + 'a {
    let ranks = list.ranks_at(end, limit);
    let items = from_end(end, ranks.clone()).zip(from_end(end, list.elements.range(ranks)));
    items.filter_map(move |(rank, item)| item.and_then(|item| Ok((*item.name()? == *element).then_some(rank))).transpose())
}

fn new_element(db: &mut dyn Keyspace, element: &[u8]) -> Result<Item, Error> {
    db.check_element(element.len()).map(|()| Item::element(element))
}

pub(super) fn push(db: &mut dyn Keyspace, arguments: &[Bytes], end: End) -> Result<Reply, Error> {
    let ([key], elements) = split(arguments)?;
    let length = read(db, key, List)?.len();
    elements.iter().try_for_each(|element| db.check_element(element.len()))?;
    let added = update_each(db, key, List, elements, |list, element| {
        list.push(end, &Item::element(element)).map(|()| true)
    })?;
    notify_push(db, key, end)?;
    Ok(Reply::count(length + added))
}

pub(super) fn push_existing(db: &mut dyn Keyspace, arguments: &[Bytes], end: End) -> Result<Reply, Error> {
    let ([key], _) = split(arguments)?;
    match read(db, key, List)?.len() {
        0 => Ok(Reply::Integer(0)),
        _ => push(db, arguments, end),
    }
}

pub(super) fn pop(db: &mut dyn Keyspace, arguments: &[Bytes], end: End, command: &str) -> Result<Reply, Error> {
    let ([key], count @ ([] | [_])) = split(arguments)? else {
        return Err(Error::Reply(wrong_arity(command)));
    };
    match optional_count(count)? {
        None => Ok(take(db, key, end, 1)?.pop().unwrap_or(Reply::Nil)),
        Some(_) if read(db, key, List)?.is_empty() => Ok(Reply::NilArray),
        Some(count) => take(db, key, end, count).map(Reply::Array),
    }
}

pub(super) fn blocking_pop(db: &mut dyn Keyspace, arguments: &[Bytes], end: End) -> Result<Reply, Error> {
    let (timeout, keys) = arguments.split_last().ok_or_else(Error::syntax)?;
    parse_timeout(timeout)?;
    for key in keys {
        if let Some(element) = take(db, key, end, 1)?.pop() {
            return Ok(Reply::Array(vec![Reply::Bulk(key.clone()), element]));
        }
    }
    Ok(Reply::NilArray)
}

/// LMOVE and RPOPLPUSH, and their blocking forms. The number of arguments tells them apart.
pub(super) fn lmove(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([source, destination], rest) = split(arguments)?;
    let (from, to, timeout) = match rest {
        [from, to, timeout @ ..] => (parse_end(from, ["LEFT", "RIGHT"])?, parse_end(to, ["LEFT", "RIGHT"])?, timeout),
        timeout => (End::Tail, End::Head, timeout),
    };
    if let [timeout] = timeout {
        parse_timeout(timeout)?;
    }
    let list = read(db, source, List)?;
    let Some(element) = list.elements.get(list.ranks_at(from, 1).start)? else {
        return Ok(Reply::Nil);
    };
    db.hold(element.weight())?;
    // The push comes first: it can fail with WRONGTYPE, and a list that is moved onto itself must not become empty and lose its expiry.
    update(db, destination, List, |list| list.push(to, &element))?;
    update(db, source, List, |list| list.pop(from, 1))?;
    notify_push(db, destination, to)?;
    notify_pop(db, source, from, 1)?;
    name(&element)
}

pub(super) fn lindex(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, index] = exactly(arguments)?;
    let list = read(db, key, List)?;
    if list.is_empty() {
        return Ok(Reply::Nil);
    }
    let element = parse_index(index, list.len())?.map_or(Ok(None), |index| list.elements.get(index))?;
    element.as_ref().map_or(Ok(Reply::Nil), name)
}

pub(super) fn lrange(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, start, stop] = exactly(arguments)?;
    let start = parse_integer(start)?;
    let stop = parse_integer(stop)?;
    let list = read(db, key, List)?;
    names(list.elements.range(index_range(start, stop, list.len()))).map(Reply::Array)
}

pub(super) fn lset(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, index, element] = exactly(arguments)?;
    let index = match read(db, key, List)?.len() {
        0 => return Err(Error::new("no such key")),
        length => parse_index(index, length)?.ok_or_else(|| Error::new("index out of range"))?,
    };
    let element = new_element(db, element)?;
    update(db, key, List, |list| list.elements.replace(index, &element))?;
    db.notify(Class::List, "lset", key)?;
    Ok(Reply::OK)
}

pub(super) fn linsert(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, side, pivot, element] = exactly(arguments)?;
    let offset = usize::from(parse_end(side, ["BEFORE", "AFTER"])? == End::Tail);
    let list = read(db, key, List)?;
    let Some(index) = occurrences(list, pivot, End::Head, usize::MAX).next().transpose()? else {
        return Ok(Reply::Integer(if list.is_empty() { 0 } else { -1 }));
    };
    let element = new_element(db, element)?;
    let length = update(db, key, List, |list| {
        list.elements.insert(index + offset, &element).map(|()| list.len())
    })?;
    db.notify(Class::List, "linsert", key)?;
    Ok(Reply::count(length))
}

/// A negative number counts from the tail, and 0 means all.
fn direction(count: i64) -> (End, usize) {
    let end = if count < 0 { End::Tail } else { End::Head };
    (end, if count == 0 { usize::MAX } else { count.unsigned_abs() as usize })
}

pub(super) fn lpos(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key, element], options) = split(arguments)?;
    let mut rank = 1;
    let mut count = None;
    let mut compared = usize::MAX;
    for option in options.chunks(2) {
        let [option, value] = exactly(option)?;
        match option.to_ascii_uppercase().as_slice() {
            b"RANK" => rank = parse_integer(value)?,
            b"COUNT" => count = Some(parse_limit(value, "COUNT")?),
            b"MAXLEN" => compared = parse_limit(value, "MAXLEN")?,
            _ => return Err(Error::syntax()),
        }
        if rank == 0 {
            return Err(Error::new(
                "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list",
            ));
        }
    }
    let (end, rank) = direction(rank);
    let mut found = occurrences(read(db, key, List)?, element, end, compared);
    found.by_ref().take(rank - 1).try_for_each(|skipped| skipped.map(drop))?;
    let mut ranks = bounded(found.take(count.unwrap_or(1)).map(|rank| rank.map(Reply::count)))?;
    Ok(if count.is_some() {
        Reply::Array(ranks)
    } else {
        ranks.pop().unwrap_or(Reply::Nil)
    })
}

pub(super) fn lrem(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, count, element] = exactly(arguments)?;
    let (end, count) = direction(parse_integer(count)?);
    let mut ranges = Vec::<Range<usize>>::new();
    for rank in occurrences(read(db, key, List)?, element, end, usize::MAX).take(count) {
        match (rank?, ranges.len(), ranges.last_mut()) {
            (rank, _, Some(last)) if last.end == rank => last.end += 1,
            (rank, _, Some(last)) if last.start == rank + 1 => last.start = rank,
            (rank, ..MAX_REMOVED_RANGES, _) => ranges.push(rank..rank + 1),
            _ => {
                return Err(Error::new(format_args!(
                    "LREM may remove at most {MAX_REMOVED_RANGES} elements; give it a count"
                )));
            }
        }
    }
    // A removal changes the ranks after it.
    if end == End::Head {
        ranges.reverse();
    }
    update_each(db, key, List, &ranges, |list, ranks| {
        list.remove_range(ranks.clone()).map(|()| true)
    })?;
    let removed = ranges.iter().map(Range::len).sum();
    notify_removal(db, key, removed, Class::List, "lrem")?;
    Ok(Reply::count(removed))
}

pub(super) fn ltrim(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, start, stop] = exactly(arguments)?;
    let start = parse_integer(start)?;
    let stop = parse_integer(stop)?;
    let length = read(db, key, List)?.len();
    let kept = index_range(start, stop, length);
    // A trim to a length removes the rest of its range when it runs again.
    if (start == 0 && stop >= 0) || (start < 0 && stop == -1) {
        remove_in_steps(db, key, List, if start == 0 { kept.end..length } else { 0..kept.start })?;
    } else if kept.len() < length {
        update(db, key, List, |list| {
            if list.rebuild_with([kept.clone(), 0..0])? {
                Ok(())
            } else {
                [kept.end..length, 0..kept.start]
                    .into_iter()
                    .try_for_each(|ranks| list.elements.remove_range(ranks))
            }
        })?;
    }
    // Redis sends the event for every existing list, also if it keeps all elements.
    notify_removal(db, key, length, Class::List, "ltrim")?;
    Ok(Reply::OK)
}
