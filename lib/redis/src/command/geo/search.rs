//! Finds the members within an area, and returns or stores them.

use std::collections::BinaryHeap;

use bytes::Bytes;

use super::query::{Order, Query, Syntax};
use super::text::{distance_reply, point_reply};
use crate::command::collection::{bounded, read};
use crate::command::store::Stored;
use crate::event::Class;
use crate::geo::{Area, position};
use crate::keyspace::{Access, Error, Keyspace};
use crate::reply::Reply;
use crate::tree::{Item, Tree, score_key, score_order};
use crate::value::Type::SortedSet;

const MEMBERS_PER_CHECKPOINT: usize = 64;

/// Ordered as in the reply.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Match {
    sort_key: i64,
    /// Keeps members at equal distances in the order in which they were found.
    sequence: usize,
    /// A copy, so that a match does not keep a page in memory.
    name: Vec<u8>,
    score_bits: u64,
    metres_bits: u64,
}

impl Match {
    fn memory(&self) -> usize {
        size_of::<Match>() + self.name.len()
    }

    fn score(&self) -> f64 {
        f64::from_bits(self.score_bits)
    }

    fn distance(&self, query: &Query) -> f64 {
        f64::from_bits(self.metres_bits) / query.unit
    }

    fn into_reply(self, query: &Query) -> Reply {
        if !query.has_details() {
            return Reply::bulk(self.name);
        }
        let distance = query.with_distance.then(|| distance_reply(self.distance(query)));
        let score = query.with_score.then(|| Reply::Integer(self.score() as i64));
        let point = query.with_position.then(|| point_reply(position(self.score())));
        Reply::Array(
            [Reply::bulk(self.name)]
                .into_iter()
                .chain(distance)
                .chain(score)
                .chain(point)
                .collect(),
        )
    }
}

/// Reads the cells that cover the area, and keeps only the best `COUNT` matches.
fn find(db: &mut dyn Keyspace, by_score: &Tree, area: Area, query: &Query) -> Result<BinaryHeap<Match>, Error> {
    let count = query.count.unwrap_or(usize::MAX);
    let rank = |score| by_score.rank(&score_key(score_order(score), b""));
    let cells = area
        .score_ranges()
        .into_iter()
        .map(|scores| Ok(rank(scores.start)?..rank(scores.end)?));
    let cells = cells.collect::<Result<Vec<_>, Error>>()?;
    let mut best = BinaryHeap::new();
    // The memory of dropped matches, which is already accounted for.
    let mut spare_bytes = 0;
    for (sequence, member) in cells.into_iter().flat_map(|ranks| by_score.range(ranks)).enumerate() {
        if sequence.is_multiple_of(MEMBERS_PER_CHECKPOINT) {
            db.spend(MEMBERS_PER_CHECKPOINT)?;
        }
        let member = member?;
        let score = member.score()?;
        let Some(metres) = area.distance_within(position(score)) else {
            continue;
        };
        let found = Match {
            sort_key: match query.order {
                None => 0,
                Some(Order::NearestFirst) => score_order(metres),
                Some(Order::FarthestFirst) => -score_order(metres),
            },
            sequence,
            name: member.name()?.into_owned(),
            score_bits: score.to_bits(),
            metres_bits: metres.to_bits(),
        };
        db.hold(found.memory().saturating_sub(spare_bytes))?;
        spare_bytes = spare_bytes.saturating_sub(found.memory());
        best.push(found);
        if best.len() > count {
            spare_bytes += best.pop().map_or(0, |worst| worst.memory());
        } else if query.any && best.len() == count {
            break;
        }
    }
    Ok(best)
}

pub(crate) fn search(db: &mut dyn Keyspace, arguments: &[Bytes], syntax: Syntax) -> Result<Reply, Error> {
    let (source, event) = match syntax {
        Syntax::SearchStore => (arguments.get(1), "geosearchstore"),
        _ => (arguments.first(), "georadiusstore"),
    };
    db.require(Access::Read);
    let set = read(db, source.ok_or_else(Error::syntax)?, SortedSet)?.clone();
    let (area, query) = Query::parse(db, arguments, syntax, &set.elements)?;
    let mut matches = find(db, &set.index, area, &query)?;
    let Some(destination) = query.destination else {
        // Unlike a sort, emptying the heap lets other tenants run.
        let worst_first = std::iter::from_fn(|| matches.pop());
        let mut replies = bounded(worst_first.map(|found| db.spend(1).map(|()| found.into_reply(&query))))?;
        replies.reverse();
        return Ok(Reply::Array(replies));
    };
    let mut result = Stored::new(SortedSet);
    for found in matches {
        let score = if query.stores_distance {
            found.distance(&query)
        } else {
            found.score()
        };
        result.add(db, Item::scored(&found.name, score))?;
    }
    result.finish(db, destination, Class::SortedSet, event)
}
