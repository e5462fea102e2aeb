//! Sorted set commands that name their members.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::arguments::{exactly, flags, split};
use super::collection::{Collection, remove_members};
use super::sorted_range::Order;
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_float;
use crate::reply::Reply;
use crate::value::SortedSet;

pub(super) fn score(set: &SortedSet, member: &[u8]) -> Reply {
    set.score(member).map_or(Reply::Nil, Reply::Double)
}

pub(super) fn zadd(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], rest) = split(arguments)?;
    let ([nx, xx, gt, lt, ch, incr], rest) = flags(rest, ["NX", "XX", "GT", "LT", "CH", "INCR"]);
    let (pairs @ [_, ..], []) = rest.as_chunks() else {
        return Err(Error::syntax());
    };
    if nx && xx {
        return Err(Error::new("XX and NX options at the same time are not compatible"));
    } else if (nx && (gt || lt)) || (gt && lt) {
        return Err(Error::new("GT, LT, and/or NX options at the same time are not compatible"));
    } else if incr && pairs.len() > 1 {
        return Err(Error::new("INCR option supports a single increment-element pair"));
    }
    let scores: Vec<f64> = pairs.iter().map(|[score, _]| parse_float(score)).collect::<Result<_, _>>()?;
    db.spend(pairs.len())?;
    let set = SortedSet::read(db, key)?;
    let (mut changes, mut count, mut last_score) = (BTreeMap::new(), 0, Reply::Nil);
    for ([_, member], score) in pairs.iter().zip(scores) {
        let old = changes.get(member).copied().or_else(|| set.score(member));
        let new = old.filter(|_| incr).map_or(score, |old| old + score);
        if old.map_or(xx, |old| nx || (gt && new <= old) || (lt && new >= old)) {
            continue;
        }
        if new.is_nan() {
            return Err(Error::new("resulting score is not a number (NaN)"));
        }
        if old != Some(new) {
            changes.insert(member.clone(), new);
            count += i64::from(ch || old.is_none());
        }
        last_score = Reply::Double(new);
    }
    if !changes.is_empty() {
        SortedSet::update(db, key, |set| {
            changes.into_iter().for_each(|(member, score)| set.insert(member, score))
        })?;
    }
    Ok(if incr { last_score } else { Reply::Integer(count) })
}

pub(super) fn zincrby(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, amount, member] = exactly(arguments)?.clone();
    zadd(db, &[key, "INCR".into(), amount, member])
}

pub(super) fn zrem(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    remove_members(
        db,
        arguments,
        |set: &SortedSet, member| set.score(member).is_some(),
        SortedSet::remove,
    )
}

pub(super) fn rank(db: &mut dyn Keyspace, arguments: &[Bytes], order: Order) -> Result<Reply, Error> {
    let [key, member] = exactly(arguments)?;
    let mut members = order.apply(SortedSet::read_all(db, key)?.iter());
    Ok(members.position(|(other, _)| other == member).map_or(Reply::Nil, Reply::count))
}
