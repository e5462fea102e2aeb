//! Set commands.

use bytes::Bytes;

use super::arguments::{exactly, is, optional_count, parse_limit, parse_positive, split};
use super::collection::{check_reply_bytes, name, name_bytes, names, notify_removal, read, remove_names, skip_until, update, update_each};
use super::combination::{Combination, INPUT_BYTES, Input, Operator};
use super::sample::distinct_ranks;
use super::store::Stored;
use crate::event::Class;
use crate::keyspace::{Access, Error, Keyspace};
use crate::reply::Reply;
use crate::tree::Item;
use crate::value::Type::Set;

pub(super) fn sadd(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], members) = split(arguments)?;
    let members = skip_until(read(db, key, Set)?, members, Option::is_none)?;
    members.iter().try_for_each(|member| db.check_element(member.len()))?;
    let added = update_each(db, key, Set, members, |set, member| {
        Ok(set.elements.find(member)?.is_none() && set.put(&Item::element(member))?.is_none())
    })?;
    if added > 0 {
        db.notify(Class::Set, "sadd", key)?;
    }
    Ok(Reply::count(added))
}

pub(super) fn smembers(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    names(read(db, key, Set)?.elements.iter()).map(Reply::Set)
}

pub(super) fn smove(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [source, destination, member] = exactly(arguments)?;
    if read(db, source, Set)?.is_empty() {
        return Ok(Reply::Integer(0));
    }
    let is_new = read(db, destination, Set)?.elements.find(member)?.is_none();
    let Some(item) = read(db, source, Set)?.elements.find(member)? else {
        return Ok(Reply::Integer(0));
    };
    if source != destination {
        update(db, source, Set, |set| set.remove(member))?;
        notify_removal(db, source, 1, Class::Set, "srem")?;
    }
    if is_new {
        update(db, destination, Set, |set| set.put(&item))?;
        db.notify(Class::Set, "sadd", destination)?;
    }
    Ok(Reply::Integer(1))
}

pub(super) fn spop(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], count) = split(arguments)?;
    let count = optional_count(count)?;
    let length = read(db, key, Set)?.len();
    let ranks = distinct_ranks(db, length, count.unwrap_or(1))?;
    let set = read(db, key, Set)?;
    let mut members = name_bytes(ranks.into_iter().filter_map(|rank| set.elements.get(rank).transpose()))?;
    remove_names(db, key, Set, &members)?;
    notify_removal(db, key, members.len(), Class::Set, "spop")?;
    Ok(match count {
        Some(_) => Reply::Set(members.into_iter().map(Reply::Bulk).collect()),
        None => Reply::optional(members.pop()),
    })
}

fn combination(db: &mut dyn Keyspace, keys: &[Bytes], operator: Operator) -> Result<Combination, Error> {
    db.require(Access::Read);
    db.hold(keys.len() * INPUT_BYTES)?;
    let inputs = keys.iter().map(|key| read(db, key, Set).map(Input::new));
    Ok(Combination::new(operator, inputs.collect::<Result<_, _>>()?))
}

/// SUNION, SINTER and SDIFF.
pub(super) fn combine(db: &mut dyn Keyspace, arguments: &[Bytes], operator: Operator) -> Result<Reply, Error> {
    let mut members = Vec::new();
    let mut bytes = 0;
    combination(db, arguments, operator)?.run(db, &mut |_, member, _| {
        let name = name(&member)?;
        bytes += name.size();
        members.push(name);
        check_reply_bytes(bytes)
    })?;
    Ok(Reply::Set(members))
}

pub(super) fn store(db: &mut dyn Keyspace, arguments: &[Bytes], operator: Operator, command: &'static str) -> Result<Reply, Error> {
    let ([destination], keys) = split(arguments)?;
    let mut result = Stored::new(Set);
    combination(db, keys, operator)?.run(db, &mut |db, member, _| result.add(db, member))?;
    result.finish(db, destination, Class::Set, command)
}

pub(super) fn sintercard(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([count], rest) = split(arguments)?;
    let keys = rest.split_at_checked(parse_positive(count, "numkeys")?);
    let (keys, options) = keys.ok_or_else(|| Error::new("Number of keys can't be greater than number of args"))?;
    let limit = options.chunks(2).try_fold(usize::MAX, |_, option| match option {
        [word, limit] if is(word, "LIMIT") => parse_limit(limit, "LIMIT"),
        _ => Err(Error::syntax()),
    })?;
    let mut intersection = combination(db, keys, Operator::Intersection)?;
    intersection.limit = limit;
    intersection.count(db).map(Reply::count)
}
