//! Set commands.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::arguments::{exactly, optional_count, split};
use super::collection::{check_reply_bytes, name_bytes, names, read, remove_names, skip_until, update, update_each};
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;
use crate::tree::{Item, Tree};
use crate::value::Type::Set;

fn bulks(members: impl IntoIterator<Item = Bytes>) -> Vec<Reply> {
    members.into_iter().map(Reply::Bulk).collect()
}

pub(super) fn sadd(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], members) = split(arguments)?;
    let members = skip_until(read(db, key, Set)?, members, Option::is_none)?;
    members.iter().try_for_each(|member| db.check_element(member.len()))?;
    let added = update_each(db, key, Set, members, |set, member| {
        Ok(set.elements.find(member)?.is_none() && set.put(&Item::element(member))?.is_none())
    });
    added.map(Reply::count)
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
    }
    if is_new {
        update(db, destination, Set, |set| set.put(&item))?;
    }
    Ok(Reply::Integer(1))
}

/// Picks up to `count` different members, with Floyd's sampling algorithm.
fn sample(db: &mut dyn Keyspace, key: &[u8], count: usize) -> Result<Vec<Bytes>, Error> {
    let set = read(db, key, Set)?.elements.clone();
    check_reply_bytes(count.min(set.len()) * size_of::<Reply>())?;
    let mut picked = BTreeSet::new();
    for last in set.len().saturating_sub(count)..set.len() {
        db.spend(1)?;
        if !picked.insert(db.random() as usize % (last + 1)) {
            picked.insert(last);
        }
    }
    name_bytes(picked.into_iter().filter_map(|rank| set.get(rank).transpose()))
}

pub(super) fn spop(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], count) = split(arguments)?;
    let count = optional_count(count)?;
    let mut members = sample(db, key, count.unwrap_or(1))?;
    remove_names(db, key, Set, &members)?;
    Ok(match count {
        Some(_) => Reply::Set(bulks(members)),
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
        count @ 0.. => Ok(Reply::Array(bulks(sample(db, key, count as usize)?))),
        // A negative count allows repetitions.
        count => {
            let set = read(db, key, Set)?.elements.clone();
            let pick = |_| {
                db.spend(1)
                    .and_then(|()| set.get(db.random() as usize % set.len().max(1)))
                    .transpose()
            };
            names((count..0).map_while(pick)).map(Reply::Array)
        }
    }
}

fn read_sets(db: &mut dyn Keyspace, keys: &[Bytes]) -> Result<Vec<Tree>, Error> {
    keys.iter().map(|key| Ok(read(db, key, Set)?.elements.clone())).collect()
}

pub(super) fn sunion(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let mut union = BTreeSet::new();
    let mut bytes = 0;
    for member in read_sets(db, arguments)?.iter().flat_map(Tree::iter) {
        db.spend(1)?;
        let member = Bytes::from(member?.name()?.into_owned());
        let size = size_of::<Reply>() + member.len();
        bytes += if union.insert(member) { size } else { 0 };
        check_reply_bytes(bytes)?;
    }
    Ok(Reply::Set(bulks(union)))
}

pub(super) fn sinter(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let mut sets = read_sets(db, arguments)?;
    sets.sort_by_key(Tree::len);
    filter_first(db, &sets, Option::is_some)
}

pub(super) fn sdiff(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let sets = read_sets(db, arguments)?;
    filter_first(db, &sets, Option::is_none)
}

/// Returns the members of the first set for which `keep` accepts the lookup in each other set.
fn filter_first(db: &mut dyn Keyspace, sets: &[Tree], keep: fn(&Option<Item>) -> bool) -> Result<Reply, Error> {
    let (first, others) = sets.split_first().ok_or_else(Error::syntax)?;
    let mut filter = |member: Item| {
        for set in others {
            db.spend(1)?;
            if !keep(&set.find(&member.name()?)?) {
                return Ok(None);
            }
        }
        Ok(Some(member))
    };
    names(first.iter().filter_map(|member| member.and_then(&mut filter).transpose())).map(Reply::Set)
}
