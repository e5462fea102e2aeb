//! List commands.

use bytes::Bytes;

use super::arguments::{exactly, index_range, is, optional_count, parse_timeout, split, wrong_arity};
use super::collection::{Collection, bulks};
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;
use crate::value::{End, List};

fn parse_end(argument: &[u8], [head, tail]: [&str; 2]) -> Result<End, Error> {
    match argument {
        _ if is(argument, head) => Ok(End::Head),
        _ if is(argument, tail) => Ok(End::Tail),
        _ => Err(Error::syntax()),
    }
}

/// Returns `None` if the index is outside the list.
fn parse_index(argument: &[u8], length: usize) -> Result<Option<usize>, Error> {
    parse_integer(argument).map(|index| index_range(index, index, length).next())
}

/// Pops up to `count` elements.
fn take(db: &mut dyn Keyspace, key: &[u8], end: End, count: usize) -> Result<Vec<Reply>, Error> {
    let count = count.min(List::length(db, key)?);
    db.spend(count.max(1))?;
    if count == 0 {
        return Ok(Vec::new());
    }
    List::update(db, key, |list| (0..count).map(|_| Reply::optional(list.pop(end))).collect())
}

pub(super) fn push(db: &mut dyn Keyspace, arguments: &[Bytes], end: End) -> Result<Reply, Error> {
    let ([key], elements) = split(arguments)?;
    db.spend(elements.len())?;
    List::update(db, key, |list| {
        elements.iter().for_each(|element| list.push(end, element.clone()));
        Reply::count(list.len())
    })
}

pub(super) fn push_existing(db: &mut dyn Keyspace, arguments: &[Bytes], end: End) -> Result<Reply, Error> {
    let ([key], _) = split(arguments)?;
    match List::length(db, key)? {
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
        Some(_) if List::length(db, key)? == 0 => Ok(Reply::NilArray),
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
    let elements = List::read(db, source)?.elements();
    let element = if from == End::Head { elements.front() } else { elements.back() };
    let Some(element) = element.cloned() else { return Ok(Reply::Nil) };
    // The push comes first: it can fail with WRONGTYPE, and a list that is moved onto itself must not become empty and lose its expiry.
    List::update(db, destination, |list| list.push(to, element.clone()))?;
    List::update(db, source, |list| list.pop(from))?;
    Ok(Reply::Bulk(element))
}

pub(super) fn lindex(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, index] = exactly(arguments)?;
    let elements = List::read(db, key)?.elements();
    if elements.is_empty() {
        return Ok(Reply::Nil);
    }
    let index = parse_index(index, elements.len())?;
    Ok(Reply::optional(index.and_then(|index| elements.get(index).cloned())))
}

pub(super) fn lrange(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, start, stop] = exactly(arguments)?;
    let range = index_range(parse_integer(start)?, parse_integer(stop)?, List::length(db, key)?);
    db.spend(range.len())?;
    let elements = List::read(db, key)?.elements();
    Ok(Reply::Array(bulks(elements.iter().skip(range.start).take(range.len()))))
}

pub(super) fn lset(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, index, element] = exactly(arguments)?;
    let index = match List::length(db, key)? {
        0 => return Err(Error::new("no such key")),
        length => parse_index(index, length)?.ok_or_else(|| Error::new("index out of range"))?,
    };
    List::update(db, key, |list| list.rewrite().get_mut(index).map(|slot| slot.clone_from(element)))?;
    Ok(Reply::OK)
}

pub(super) fn linsert(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, side, pivot, element] = exactly(arguments)?;
    let offset = usize::from(parse_end(side, ["BEFORE", "AFTER"])? == End::Tail);
    let elements = List::read_all(db, key)?.elements();
    let Some(index) = elements.iter().position(|candidate| candidate == pivot) else {
        return Ok(Reply::Integer(if elements.is_empty() { 0 } else { -1 }));
    };
    List::update(db, key, |list| {
        list.rewrite().insert(index + offset, element.clone());
        Reply::count(list.len())
    })
}

pub(super) fn lrem(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, count, element] = exactly(arguments)?;
    let count = parse_integer(count)?;
    let elements = List::read_all(db, key)?.elements();
    let matches = elements.iter().filter(|candidate| *candidate == element).count();
    // The occurrences to remove, numbered from the head.
    let removed = match count {
        1.. => index_range(0, count - 1, matches),
        _ => index_range(count, -1, matches),
    };
    if !removed.is_empty() {
        let mut occurrences = 0..;
        let keep = |candidate: &Bytes| candidate != element || occurrences.next().is_some_and(|number| !removed.contains(&number));
        List::update(db, key, |list| list.rewrite().retain(keep))?;
    }
    Ok(Reply::count(removed.len()))
}

pub(super) fn ltrim(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, start, stop] = exactly(arguments)?;
    let (start, stop, length) = (parse_integer(start)?, parse_integer(stop)?, List::length(db, key)?);
    let kept = index_range(start, stop, length);
    take(db, key, End::Head, kept.start)?;
    take(db, key, End::Tail, length - kept.end)?;
    Ok(Reply::OK)
}
