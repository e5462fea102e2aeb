//! Sorted set commands that name their members.

use bytes::Bytes;

use super::arguments::{exactly, flags, is, split, wrong_arity};
use super::collection::{read, update};
use crate::collection::End;
use crate::event::Class;
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_float;
use crate::reply::Reply;
use crate::tree::{Item, Layout};
use crate::value::Type::SortedSet;

pub(super) fn score(member: Option<Item>) -> Result<Reply, Error> {
    member.map_or(Ok(Reply::Nil), |member| member.score().map(Reply::Double))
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

    // All scores are parsed first, so that an invalid one changes nothing.
    let scores: Vec<f64> = pairs.iter().map(|[score, _]| parse_float(score)).collect::<Result<_, _>>()?;

    let mut count = 0;
    let mut last_score = Reply::Nil;
    let mut has_changed = false;
    for ([_, member], score) in pairs.iter().zip(scores) {
        db.spend(1)?;
        let stored = read(db, key, SortedSet)?.elements.find(member)?;
        let old = stored.as_ref().map(Item::score).transpose()?;
        let new = match old {
            Some(old) if incr => old + score,
            _ => score,
        };
        // XX skips a new member. NX, GT and LT can skip an existing one.
        if old.map_or(xx, |old| nx || (gt && new <= old) || (lt && new >= old)) {
            continue;
        }
        if new.is_nan() {
            return Err(Error::new("resulting score is not a number (NaN)"));
        }

        if old != Some(new) {
            let item = match &stored {
                Some(stored) => Item::scored(member, new).named_like(stored),
                None => db.check_element(member.len()).map(|()| Item::scored(member, new))?,
            };
            update(db, key, SortedSet, |set| set.put(&item))?;
            count += i64::from(ch || old.is_none());
            has_changed = true;
        }
        last_score = Reply::Double(new);
    }

    if has_changed {
        db.notify(Class::SortedSet, if incr { "zincr" } else { "zadd" }, key)?;
    }
    Ok(if incr { last_score } else { Reply::Integer(count) })
}

pub(super) fn zincrby(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, amount, member] = exactly(arguments)?.clone();
    zadd(db, &[key, "INCR".into(), amount, member])
}

pub(super) fn rank(db: &mut dyn Keyspace, arguments: &[Bytes], from: End) -> Result<Reply, Error> {
    let ([key, member], options) = split(arguments)?;
    let has_score = match options {
        [] => false,
        [word] if is(word, "WITHSCORE") => true,
        [_] => return Err(Error::syntax()),
        _ => return Err(Error::Reply(wrong_arity(if from == End::Head { "zrank" } else { "zrevrank" }))),
    };
    let set = read(db, key, SortedSet)?;
    let Some(member) = set.elements.find(member)? else {
        return Ok(if has_score { Reply::NilArray } else { Reply::Nil });
    };
    let rank = set.index.rank(&Layout::Scores.key(&member)?)?;
    let rank = Reply::count(if from == End::Head {
        rank
    } else {
        set.len().saturating_sub(rank + 1)
    });
    Ok(if has_score {
        Reply::Array(vec![rank, score(Some(member))?])
    } else {
        rank
    })
}
