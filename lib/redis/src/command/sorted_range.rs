//! Sorted set commands that select a range by rank, by score or by name.

use std::ops::Range;

use bytes::Bytes;

use super::arguments::{exactly, index_range, is, optional_count, split};
use super::collection::Collection;
use crate::keyspace::{Error, Keyspace};
use crate::number::{parse, parse_integer};
use crate::reply::Reply;
use crate::value::SortedSet;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Ascending,
    Descending,
}

impl Order {
    pub(super) fn apply<T>(self, mut items: impl DoubleEndedIterator<Item = T>) -> impl Iterator<Item = T> {
        std::iter::from_fn(move || {
            if self == Order::Ascending {
                items.next()
            } else {
                items.next_back()
            }
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Lex,
}

/// A position among member names.
#[derive(PartialEq, PartialOrd)]
enum LexBound<'a> {
    First,
    /// At a name (0), or just before (-1) or after it (1).
    Name(&'a [u8], i8),
    Last,
}

/// `inward` is 1 for a minimum and -1 for a maximum.
fn lex_bound(text: &[u8], inward: i8) -> Result<LexBound<'_>, Error> {
    match text {
        b"-" => Ok(LexBound::First),
        b"+" => Ok(LexBound::Last),
        [b'[', name @ ..] => Ok(LexBound::Name(name, 0)),
        [b'(', name @ ..] => Ok(LexBound::Name(name, inward)),
        _ => Err(Error::new("min or max not valid string range item")),
    }
}

/// Returns an inclusive sort key. Unlike a score, a bound may be empty, start with spaces, or overflow.
fn score_bound(text: &[u8], inward: i64) -> Result<i64, Error> {
    let (text, offset) = text.strip_prefix(b"(").map_or((text, 0), |rest| (rest, inward));
    let score = if text.is_empty() {
        Some(0.0)
    } else {
        parse::<f64>(text.trim_ascii_start())
    };
    match score {
        Some(score) if !score.is_nan() => Ok(SortedSet::sort_key(score) + offset),
        _ => Err(Error::new("min or max is not a float")),
    }
}

type Members = Vec<(Bytes, f64)>;

const UNLIMITED: Range<usize> = 0..usize::MAX;

fn window<'a>(members: impl DoubleEndedIterator<Item = (&'a Bytes, f64)>, order: Order, limit: Range<usize>) -> Members {
    let members = order.apply(members).skip(limit.start).take(limit.len());
    members.map(|(member, score)| (member.clone(), score)).collect()
}

/// Returns the members between two bounds, which are given in `order`. `limit` does not apply to ranks.
fn select(db: &mut dyn Keyspace, [key, from, to]: &[Bytes; 3], by: By, order: Order, limit: Range<usize>) -> Result<Members, Error> {
    let (min, max) = if order == Order::Ascending { (from, to) } else { (to, from) };
    match by {
        By::Rank => {
            let ranks = index_range(parse_integer(from)?, parse_integer(to)?, SortedSet::length(db, key)?);
            db.spend(ranks.end)?;
            Ok(window(SortedSet::read(db, key)?.iter(), order, ranks))
        }
        By::Score => {
            let keys = score_bound(min, 1)?..score_bound(max, -1)? + 1;
            // The cost is known only afterwards, and is at most one pass over the set.
            let mut visited = 0;
            let members = window(SortedSet::read(db, key)?.range(keys).inspect(|_| visited += 1), order, limit);
            db.spend(visited)?;
            Ok(members)
        }
        By::Lex => {
            let names = lex_bound(min, 1)?..=lex_bound(max, -1)?;
            let members = SortedSet::read_all(db, key)?.iter();
            let members = members.filter(|(member, _)| names.contains(&LexBound::Name(member, 0)));
            Ok(window(members, order, limit))
        }
    }
}

fn with_scores(members: Members) -> impl Iterator<Item = (Reply, Reply)> {
    members
        .into_iter()
        .map(|(member, score)| (Reply::Bulk(member), Reply::Double(score)))
}

fn remove_all(db: &mut dyn Keyspace, key: &[u8], members: &Members) -> Result<usize, Error> {
    if members.is_empty() {
        return Ok(0);
    }
    SortedSet::update(db, key, |set| members.iter().filter(|(member, _)| set.remove(member)).count())
}

/// ZRANGE, or one of its older forms, whose name implies `preset`.
pub(super) fn range(db: &mut dyn Keyspace, arguments: &[Bytes], preset: Option<(By, Order)>) -> Result<Reply, Error> {
    let (bounds, mut options) = split(arguments)?;
    let (mut by, mut order) = preset.unzip();
    let (mut has_scores, mut offset, mut count) = (false, 0, -1);
    while let Some(word) = options.split_off_first() {
        match options {
            [first, second, rest @ ..] if is(word, "LIMIT") => {
                (offset, count, options) = (parse_integer(first)?, parse_integer(second)?, rest)
            }
            _ if is(word, "WITHSCORES") => has_scores = true,
            _ if is(word, "REV") && order.is_none() => order = Some(Order::Descending),
            _ if is(word, "BYSCORE") && by.is_none() => by = Some(By::Score),
            _ if is(word, "BYLEX") && by.is_none() => by = Some(By::Lex),
            _ => return Err(Error::syntax()),
        }
    }
    let by = by.unwrap_or(By::Rank);
    if by == By::Rank && count != -1 {
        return Err(Error::new(
            "syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
        ));
    } else if by == By::Lex && has_scores {
        return Err(Error::new("syntax error, WITHSCORES not supported in combination with BYLEX"));
    }
    // A negative offset selects nothing, and a negative count everything.
    let [offset, count] = [offset, count].map(|number| usize::try_from(number).unwrap_or(usize::MAX));
    let order = order.unwrap_or(Order::Ascending);
    let members = with_scores(select(db, bounds, by, order, offset..offset.saturating_add(count))?);
    Ok(match has_scores {
        true => Reply::Pairs(members.collect()),
        false => Reply::Array(members.map(|(member, _)| member).collect()),
    })
}

pub(super) fn count(db: &mut dyn Keyspace, arguments: &[Bytes], by: By) -> Result<Reply, Error> {
    select(db, exactly(arguments)?, by, Order::Ascending, UNLIMITED).map(|members| Reply::count(members.len()))
}

pub(super) fn remove(db: &mut dyn Keyspace, arguments: &[Bytes], by: By) -> Result<Reply, Error> {
    let bounds @ [key, _, _] = exactly(arguments)?;
    let members = select(db, bounds, by, Order::Ascending, UNLIMITED)?;
    remove_all(db, key, &members).map(Reply::count)
}

pub(super) fn pop(db: &mut dyn Keyspace, arguments: &[Bytes], order: Order) -> Result<Reply, Error> {
    let ([key], count) = split(arguments)?;
    let count = optional_count(count)?;
    let length = count.unwrap_or(1).min(SortedSet::length(db, key)?);
    db.spend(length)?;
    let members = window(SortedSet::read(db, key)?.iter(), order, 0..length);
    remove_all(db, key, &members)?;
    Ok(match count {
        Some(_) => Reply::Pairs(with_scores(members).collect()),
        None => Reply::Array(with_scores(members).flat_map(<[Reply; 2]>::from).collect()),
    })
}
