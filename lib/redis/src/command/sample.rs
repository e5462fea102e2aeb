//! Picks random elements of a hash, set or sorted set.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::arguments::{is, split};
use super::collection::{MemberReply, check_reply_bytes, named_values, names, read};
use crate::keyspace::{Error, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;
use crate::value::Type;

/// Picks up to `count` different ranks below `length`, with Floyd's sampling algorithm.
pub(super) fn distinct_ranks(db: &mut dyn Keyspace, length: usize, count: usize) -> Result<BTreeSet<usize>, Error> {
    check_reply_bytes(count.min(length) * size_of::<Reply>())?;
    let mut picked = BTreeSet::new();
    for last in length.saturating_sub(count)..length {
        db.spend(1)?;
        if !picked.insert(db.random() as usize % (last + 1)) {
            picked.insert(last);
        }
    }
    Ok(picked)
}

/// SRANDMEMBER, HRANDFIELD and ZRANDMEMBER. `values` has the option that adds the value of each element.
pub(super) fn random(
    db: &mut dyn Keyspace,
    arguments: &[Bytes],
    value_type: Type,
    values: Option<(&str, MemberReply)>,
) -> Result<Reply, Error> {
    let ([key], options) = split(arguments)?;
    let count = match options {
        [] => 1,
        [_, _, ..] if values.is_none() => return Err(Error::syntax()),
        [count, ..] => parse_integer(count)?,
    };
    let value = match (options, values) {
        _ if count == i64::MIN => {
            return Err(Error::new(format_args!(
                "value is out of range, value must between -{0} and {0}",
                i64::MAX
            )));
        }
        ([] | [_], _) => None,
        ([_, word], Some((option, value))) if is(word, option) => Some(value),
        _ => return Err(Error::syntax()),
    };
    if value.is_some() && count.abs() > i64::MAX / 2 {
        return Err(Error::new("value is out of range"));
    }
    let elements = read(db, key, value_type)?.elements.clone();
    let distinct = distinct_ranks(db, elements.len(), count.max(0) as usize)?;
    // A negative count allows repetitions.
    let ranks = distinct.into_iter().map(Some).chain((count..0).map(|_| None));
    let items = ranks.map_while(|rank| {
        let rank = rank.unwrap_or_else(|| db.random() as usize % elements.len().max(1));
        db.spend(1).and_then(|()| elements.get(rank)).transpose()
    });
    match value {
        Some(value) => named_values(items, value).map(Reply::Pairs),
        None if options.is_empty() => Ok(names(items)?.pop().unwrap_or(Reply::Nil)),
        None => names(items).map(Reply::Array),
    }
}
