//! Set commands.

use bytes::Bytes;

use super::arguments::{exactly, optional_count, split};
use super::collection::{Collection, Set, bounded_array, bulks, remove_members};
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;

pub(super) fn contains(set: &Set, member: &[u8]) -> Reply {
    Reply::flag(set.contains(member))
}

pub(super) fn sadd(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], members) = split(arguments)?;
    db.spend(members.len())?;
    let set = Set::read(db, key)?;
    if members.iter().all(|member| set.contains(member)) {
        return Ok(Reply::Integer(0));
    }
    Set::update(db, key, |set| {
        Reply::count(members.iter().filter(|&member| set.insert(member.clone())).count())
    })
}

pub(super) fn srem(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    remove_members(db, arguments, Set::contains, Set::remove)
}

pub(super) fn smembers(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key] = exactly(arguments)?;
    Ok(Reply::Set(bulks(Set::read_all(db, key)?)))
}

pub(super) fn smove(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [source, destination, member] = exactly(arguments)?;
    if Set::length(db, source)? == 0 {
        return Ok(Reply::Integer(0));
    }
    let is_new = !Set::read(db, destination)?.contains(member);
    let exists = Set::read(db, source)?.contains(member);
    if exists && source != destination {
        Set::update(db, source, |set| set.remove(member))?;
        if is_new {
            Set::update(db, destination, |set| set.insert(member.clone()))?;
        }
    }
    Ok(Reply::flag(exists))
}

/// Picks up to `count` different members, with Floyd's sampling algorithm.
fn sample(db: &mut dyn Keyspace, key: &[u8], count: usize) -> Result<Vec<Bytes>, Error> {
    let length = Set::read_all(db, key)?.len();
    let mut picked = std::collections::BTreeSet::new();
    for last in length.saturating_sub(count)..length {
        if !picked.insert(db.random() as usize % (last + 1)) {
            picked.insert(last);
        }
    }
    let mut members = Set::read(db, key)?.iter().enumerate();
    let found = picked.into_iter().filter_map(|pick| members.find(|(index, _)| *index == pick));
    Ok(found.map(|(_, member)| member.clone()).collect())
}

pub(super) fn spop(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], count) = split(arguments)?;
    let count = optional_count(count)?;
    let mut members = sample(db, key, count.unwrap_or(1))?;
    if !members.is_empty() {
        Set::update(db, key, |set| members.retain(|member| set.remove(member)))?;
    }
    Ok(match count {
        Some(_) => Reply::Set(bulks(&members)),
        None => Reply::optional(members.pop()),
    })
}

pub(super) fn srandmember(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    if let [key] = arguments {
        return Ok(Reply::optional(sample(db, key, 1)?.pop()));
    }
    let [key, count] = exactly(arguments)?;
    match parse_integer(count)? {
        i64::MIN => Err(Error::new(format_args!(
            "value is out of range, value must between -{0} and {0}",
            i64::MAX
        ))),
        count @ 0.. => Ok(Reply::Array(bulks(&sample(db, key, count as usize)?))),
        // A negative count allows repetitions.
        count => {
            let members = bulks(Set::read_all(db, key)?);
            bounded_array((count..0).map_while(|_| {
                let member = members.get((db.random() as usize).checked_rem(members.len())?)?;
                Some(db.spend(1).map(|()| member.clone()))
            }))
        }
    }
}

pub(super) fn sunion(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    combine(db, arguments, |result, set| result.extend(set.iter().cloned()))
}

pub(super) fn sinter(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    combine(db, arguments, |result, set| result.retain(|member| set.contains(member)))
}

pub(super) fn sdiff(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    combine(db, arguments, |result, set| result.retain(|member| !set.contains(member)))
}

fn combine(db: &mut dyn Keyspace, arguments: &[Bytes], merge: fn(&mut Set, &Set)) -> Result<Reply, Error> {
    let ([first], others) = split(arguments)?;
    let mut result = Set::read_all(db, first)?.clone();
    for key in others {
        db.spend(1 + result.len())?;
        merge(&mut result, Set::read_all(db, key)?);
    }
    Ok(Reply::Set(bulks(&result)))
}
