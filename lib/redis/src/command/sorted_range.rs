//! Sorted set commands that select a range by rank, by score or by name.

use std::ops::Range;

use bytes::Bytes;

use super::arguments::{exactly, index_range, is, optional_count, parse_timeout, split};
use super::collection::{from_end, name_bytes, named_values, names, notify_removal, read, remove_in_steps, remove_names, remove_ranks};
use super::sorted_set::score;
use super::store::Stored;
use crate::collection::End;
use crate::event::Class;
use crate::keyspace::{Access, Error, Keyspace};
use crate::number::{parse, parse_integer};
use crate::reply::Reply;
use crate::tree::{Tree, score_key, score_order};
use crate::value::Type::SortedSet;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum By {
    Rank,
    Score,
    Lex,
}

/// Returns the first name after a bound, or `None` for the end. A name after `skipping` is itself before the bound.
fn lex_bound(text: &[u8], skipping: u8) -> Result<Option<Vec<u8>>, Error> {
    match text {
        b"-" => Ok(Some(Vec::new())),
        b"+" => Ok(None),
        [bracket, name @ ..] if *bracket == skipping => Ok(Some([name, &[0]].concat())),
        [b'[' | b'(', name @ ..] => Ok(Some(name.to_vec())),
        _ => Err(Error::new("min or max not valid string range item")),
    }
}

/// Returns an inclusive [`score_order`]. Unlike a score, a bound may be empty, start with spaces, or overflow.
fn score_bound(text: &[u8], inward: i64) -> Result<i64, Error> {
    let (text, offset) = text.strip_prefix(b"(").map_or((text, 0), |rest| (rest, inward));
    let score = if text.is_empty() {
        Some(0.0)
    } else {
        parse::<f64>(text.trim_ascii_start())
    };
    match score {
        Some(score) if !score.is_nan() => Ok(score_order(score) + offset),
        _ => Err(Error::new("min or max is not a float")),
    }
}

/// Returns the tree that has the order `by`, and the ascending ranks between two bounds, which are given from the end `order`.
fn select<'a>(db: &'a mut dyn Keyspace, [key, from, to]: &[Bytes; 3], by: By, order: End) -> Result<(&'a Tree, Range<usize>), Error> {
    let (min, max) = if order == End::Head { (from, to) } else { (to, from) };
    let bounds = match by {
        By::Rank => {
            let from = parse_integer(from)?;
            let to = parse_integer(to)?;
            let set = read(db, key, SortedSet)?;
            return Ok((&set.index, window(0..set.len(), order, index_range(from, to, set.len()))));
        }
        By::Score => [score_bound(min, 1)?, score_bound(max, -1)? + 1].map(|bound| Some(score_key(bound, b""))),
        By::Lex => [lex_bound(min, b'(')?, lex_bound(max, b'[')?],
    };
    let set = read(db, key, SortedSet)?;
    let tree = if by == By::Lex { &set.elements } else { &set.index };
    let [start, end] = bounds.map(|bound| bound.map_or(Ok(tree.len()), |key| tree.rank(&key)));
    Ok((tree, start?..end?))
}

/// Returns the part of `ranks` whose distance from one end is within `limit`.
pub(super) fn window(ranks: Range<usize>, from: End, limit: Range<usize>) -> Range<usize> {
    let [near, far] = [limit.start, limit.end].map(|distance| distance.min(ranks.len()));
    match from {
        End::Head => ranks.start + near..ranks.start + far,
        End::Tail => ranks.end - far..ranks.end - near,
    }
}

/// The members that the arguments of ZRANGE select.
struct Selection {
    tree: Tree,
    ranks: Range<usize>,
    order: End,
    has_scores: bool,
}

/// WITHSCORES is an error unless `access` is [`Access::Read`].
fn selection(db: &mut dyn Keyspace, arguments: &[Bytes], preset: Option<(By, End)>, access: Access) -> Result<Selection, Error> {
    let (bounds, mut options) = split(arguments)?;
    let (mut by, mut order) = preset.unzip();
    let mut has_scores = false;
    let mut offset = 0;
    let mut count = -1;
    while let Some(word) = options.split_off_first() {
        match options {
            [first, second, rest @ ..] if is(word, "LIMIT") => {
                offset = parse_integer(first)?;
                count = parse_integer(second)?;
                options = rest;
            }
            _ if is(word, "WITHSCORES") && access == Access::Read => has_scores = true,
            _ if is(word, "REV") && order.is_none() => order = Some(End::Tail),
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
    let order = order.unwrap_or(End::Head);
    let (tree, mut ranks) = select(db, bounds, by, order)?;
    if by != By::Rank {
        ranks = window(ranks, order, offset..offset.saturating_add(count));
    }
    let tree = tree.clone();
    Ok(Selection {
        tree,
        ranks,
        order,
        has_scores,
    })
}

/// ZRANGE, or one of its older forms, whose name implies `preset`.
pub(super) fn range(db: &mut dyn Keyspace, arguments: &[Bytes], preset: Option<(By, End)>) -> Result<Reply, Error> {
    let selected = selection(db, arguments, preset, Access::Read)?;
    let members = from_end(selected.order, selected.tree.range(selected.ranks));
    if selected.has_scores {
        named_values(members, score).map(Reply::Pairs)
    } else {
        names(members).map(Reply::Array)
    }
}

pub(super) fn zrangestore(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([destination], rest) = split(arguments)?;
    db.require(Access::Read);
    let Selection { tree, ranks, .. } = selection(db, rest, None, Access::Write)?;
    let mut result = Stored::new(SortedSet);
    tree.range(ranks).try_for_each(|member| result.add(db, member?))?;
    result.finish(db, destination, Class::SortedSet, "zrangestore")
}

pub(super) fn count(db: &mut dyn Keyspace, arguments: &[Bytes], by: By) -> Result<Reply, Error> {
    select(db, exactly(arguments)?, by, End::Head).map(|(_, ranks)| Reply::count(ranks.len()))
}

pub(super) fn remove(db: &mut dyn Keyspace, arguments: &[Bytes], by: By) -> Result<Reply, Error> {
    let bounds @ [key, start, stop] = exactly(arguments)?;
    let (_, ranks) = select(db, bounds, by, End::Head)?;
    let set = read(db, key, SortedSet)?;
    let removed = match by {
        // Unless they count from opposite ends, ranks select other members after a step.
        By::Rank if start.starts_with(b"-") || !stop.starts_with(b"-") => remove_ranks(db, key, SortedSet, ranks),
        // The ranks by name are those by score only if all scores are equal.
        By::Lex if score(set.index.get(0)?)? != score(set.index.get(set.len().saturating_sub(1))?)? => {
            let members = name_bytes(set.elements.range(ranks))?;
            remove_names(db, key, SortedSet, &members)
        }
        By::Rank | By::Score | By::Lex => remove_in_steps(db, key, SortedSet, ranks),
    }?;
    let event = match by {
        By::Rank => "zremrangebyrank",
        By::Score => "zremrangebyscore",
        By::Lex => "zremrangebylex",
    };
    notify_removal(db, key, removed, Class::SortedSet, event).map(|()| Reply::count(removed))
}

/// Pops up to `count` members, with their scores.
pub(super) fn take(db: &mut dyn Keyspace, key: &[u8], end: End, count: usize) -> Result<Vec<(Reply, Reply)>, Error> {
    db.spend(count)?;
    let set = read(db, key, SortedSet)?;
    let ranks = set.ranks_at(end, count);
    let members = named_values(from_end(end, set.index.range(ranks.clone())), score)?;
    let removed = remove_ranks(db, key, SortedSet, ranks)?;
    let event = if end == End::Head { "zpopmin" } else { "zpopmax" };
    notify_removal(db, key, removed, Class::SortedSet, event).map(|()| members)
}

pub(super) fn pop(db: &mut dyn Keyspace, arguments: &[Bytes], end: End) -> Result<Reply, Error> {
    let ([key], count) = split(arguments)?;
    let count = optional_count(count)?;
    let members = take(db, key, end, count.unwrap_or(1))?;
    Ok(match count {
        Some(_) => Reply::Pairs(members),
        None => Reply::Array(members.into_iter().flat_map(<[Reply; 2]>::from).collect()),
    })
}

pub(super) fn blocking_pop(db: &mut dyn Keyspace, arguments: &[Bytes], end: End) -> Result<Reply, Error> {
    let (timeout, keys) = arguments.split_last().ok_or_else(Error::syntax)?;
    parse_timeout(timeout)?;
    for key in keys {
        if let Some((member, score)) = take(db, key, end, 1)?.pop() {
            return Ok(Reply::Array(vec![Reply::Bulk(key.clone()), member, score]));
        }
    }
    Ok(Reply::NilArray)
}
