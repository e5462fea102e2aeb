//! Unions, intersections and differences of sets and sorted sets. They read their inputs in order, so only the result takes memory.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::iter::Peekable;

use crate::collection::Collection;
use crate::keyspace::{Error, Keyspace};
use crate::tree::{Item, Tree};
use crate::value::Type;

/// The memory of an input and its iterator.
pub(super) const INPUT_BYTES: usize = 512;
/// A search for one member costs about as much as reading this many in order.
const SEARCH_COST: usize = 4;
/// Limit on the other inputs that a filter reads in order, because each keeps a page in memory.
const MAX_READERS: usize = 2;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Union,
    Intersection,
    Difference,
}

#[derive(Clone, Copy)]
pub(super) enum Aggregate {
    Sum,
    Min,
    Max,
}

pub(super) struct Input {
    members: Tree,
    has_scores: bool,
    pub(super) weight: f64,
}

pub(super) struct Combination {
    operator: Operator,
    pub(super) inputs: Vec<Input>,
    pub(super) aggregate: Aggregate,
    /// Ends an intersection after this many members.
    pub(super) limit: usize,
}

/// Takes a member of the result, as one of the inputs has it, and its score.
type Sink<'a> = &'a mut dyn FnMut(&mut dyn Keyspace, Item, f64) -> Result<(), Error>;

/// An infinity times zero, and the sum of both infinities, count as zero.
fn defined(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// Passes the members before `name`, and takes the one that has it.
fn skip_to(
    db: &mut dyn Keyspace,
    members: &mut Peekable<impl Iterator<Item = Result<Item, Error>>>,
    name: &[u8],
) -> Result<Option<Item>, Error> {
    while let Some(Ok(member)) = members.peek() {
        match member.name()?.as_ref().cmp(name) {
            Ordering::Less => db.spend(1)?,
            Ordering::Equal => break,
            Ordering::Greater => return Ok(None),
        }
        members.next();
    }
    members.next().transpose()
}

impl Aggregate {
    fn apply(self, total: f64, score: f64) -> f64 {
        match self {
            Aggregate::Sum => defined(total + score),
            Aggregate::Min if score < total => score,
            Aggregate::Max if score > total => score,
            Aggregate::Min | Aggregate::Max => total,
        }
    }
}

impl Input {
    pub(super) fn new(set: &Collection) -> Self {
        Input {
            members: set.elements.clone(),
            has_scores: set.value_type() == Type::SortedSet,
            weight: 1.0,
        }
    }

    fn score(&self, member: &Item) -> Result<f64, Error> {
        Ok(self.weight * if self.has_scores { member.score()? } else { 1.0 })
    }
}

impl Combination {
    pub(super) fn new(operator: Operator, inputs: Vec<Input>) -> Self {
        Combination {
            operator,
            inputs,
            aggregate: Aggregate::Sum,
            limit: usize::MAX,
        }
    }

    pub(super) fn count(self, db: &mut dyn Keyspace) -> Result<usize, Error> {
        let mut count = 0;
        self.run(db, &mut |_, _, _| {
            count += 1;
            Ok(())
        })?;
        Ok(count)
    }

    /// Passes on the members in the order of their names.
    pub(super) fn run(mut self, db: &mut dyn Keyspace, sink: Sink) -> Result<(), Error> {
        // Redis adds the scores in this order too, so the sums are rounded in the same way.
        if self.operator != Operator::Difference {
            self.inputs.sort_by_key(|input| input.members.len());
        }
        match self.operator {
            Operator::Union => self.merge(db, sink),
            Operator::Intersection | Operator::Difference => self.filter_first(db, sink),
        }
    }

    fn merge(&self, db: &mut dyn Keyspace, sink: Sink) -> Result<(), Error> {
        let mut readers = Vec::new();
        let mut next_names = BinaryHeap::new();
        for (index, input) in self.inputs.iter().enumerate() {
            db.spend(1)?;
            let mut members = input.members.iter();
            let first = members.next().transpose()?;
            if let Some(first) = &first {
                db.hold(first.weight())?;
                next_names.push(Reverse((first.name()?.into_owned(), index)));
            }
            readers.push((input, members, first, 0));
        }
        let mut total = None;
        while let Some(Reverse((name, index))) = next_names.pop()
            && let Some((input, members, head, held)) = readers.get_mut(index)
            && let Some(member) = std::mem::replace(head, members.next().transpose()?)
        {
            db.spend(1)?;
            if let Some(head) = head {
                db.hold(head.weight().saturating_sub(*held))?;
                *held = head.weight().max(*held);
                next_names.push(Reverse((head.name()?.into_owned(), index)));
            }
            let score = defined(input.score(&member)?);
            let score = total.take().map_or(score, |total| self.aggregate.apply(total, score));
            match next_names.peek() {
                Some(Reverse((next, _))) if *next == name => total = Some(score),
                _ => sink(db, member, score)?,
            }
        }
        Ok(())
    }

    fn filter_first(&self, db: &mut dyn Keyspace, sink: Sink) -> Result<(), Error> {
        let (first, others) = self.inputs.split_first().ok_or_else(Error::syntax)?;
        let max_length = SEARCH_COST * first.members.len().min(self.limit);
        let mut readers: Vec<_> = others
            .iter()
            .take(MAX_READERS)
            .map(|other| (other.members.len() <= max_length).then(|| other.members.iter().peekable()))
            .collect();
        let mut count = 0;
        'members: for member in first.members.iter() {
            db.spend(1)?;
            let member = member?;
            let name = member.name()?;
            let mut total = defined(first.score(&member)?);
            for (index, other) in others.iter().enumerate() {
                db.spend(1)?;
                let found = match readers.get_mut(index) {
                    Some(Some(reader)) => skip_to(db, reader, &name)?,
                    _ => other.members.find(&name)?,
                };
                match (self.operator, found) {
                    (Operator::Intersection, Some(found)) => total = self.aggregate.apply(total, other.score(&found)?),
                    (Operator::Difference, None) => {}
                    _ => continue 'members,
                }
            }
            sink(db, member, total)?;
            count += 1;
            if count == self.limit {
                break;
            }
        }
        Ok(())
    }
}
