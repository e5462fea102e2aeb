//! ZUNION, ZINTER and ZDIFF, and their forms that store or count the result.

use bytes::Bytes;

use super::arguments::{is, parse_limit, split};
use super::collection::{check_reply_bytes, read_any};
use super::combination::{Aggregate, Combination, INPUT_BYTES, Input, Operator};
use super::ordering;
use super::store::Stored;
use crate::event::Class;
use crate::keyspace::{Access, Error, Keyspace};
use crate::number::{parse_float, parse_integer};
use crate::reply::Reply;
use crate::tree::{Item, score_order};
use crate::value::Type::{Set, SortedSet};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Output {
    Members,
    Scores,
    Key,
    Count,
}

/// Takes the arguments from the number of keys on. WITHSCORES changes `output`.
fn parse(db: &mut dyn Keyspace, arguments: &[Bytes], operator: Operator, output: &mut Output, command: &str) -> Result<Combination, Error> {
    let ([count], rest) = split(arguments)?;
    let count @ 1.. = usize::try_from(parse_integer(count)?).unwrap_or(0) else {
        return Err(Error::new(format_args!("at least 1 input key is needed for '{command}' command")));
    };
    let (keys, mut options) = rest.split_at_checked(count).ok_or_else(Error::syntax)?;
    db.require(Access::Read);
    db.hold(count * INPUT_BYTES)?;
    let inputs = keys.iter().map(|key| read_any(db, key, &[SortedSet, Set]).map(Input::new));
    let mut combination = Combination::new(operator, inputs.collect::<Result<_, _>>()?);
    let combines_scores = operator != Operator::Difference && *output != Output::Count;
    while let Some(word) = options.split_off_first() {
        if combines_scores && is(word, "WEIGHTS") {
            for (input, weight) in combination
                .inputs
                .iter_mut()
                .zip(options.split_off(..count).ok_or_else(Error::syntax)?)
            {
                input.weight = parse_float(weight).map_err(|_| Error::new("weight value is not a float"))?;
            }
        } else if combines_scores && is(word, "AGGREGATE") {
            combination.aggregate = match options.split_off_first() {
                Some(name) if is(name, "SUM") => Aggregate::Sum,
                Some(name) if is(name, "MIN") => Aggregate::Min,
                Some(name) if is(name, "MAX") => Aggregate::Max,
                _ => return Err(Error::syntax()),
            };
        } else if matches!(output, Output::Members | Output::Scores) && is(word, "WITHSCORES") {
            *output = Output::Scores;
        } else if *output == Output::Count && is(word, "LIMIT") {
            combination.limit = parse_limit(options.split_off_first().ok_or_else(Error::syntax)?, "LIMIT")?;
        } else {
            return Err(Error::syntax());
        }
    }
    Ok(combination)
}

pub(super) fn members(db: &mut dyn Keyspace, arguments: &[Bytes], operator: Operator, command: &str) -> Result<Reply, Error> {
    let mut output = Output::Members;
    let combination = parse(db, arguments, operator, &mut output, command)?;
    let mut members = Vec::new();
    let mut bytes = 0;
    combination.run(db, &mut |_, member, score| {
        let name = member.name()?.into_owned();
        bytes += name.len() + size_of::<Reply>() * if output == Output::Scores { 2 } else { 1 };
        members.push((score, name));
        check_reply_bytes(bytes)
    })?;
    ordering::sort(db, &mut members, |left, right| {
        (score_order(left.0), &left.1).cmp(&(score_order(right.0), &right.1))
    })?;
    let pairs = members.into_iter().map(|(score, name)| (Reply::bulk(name), Reply::Double(score)));
    Ok(match output {
        Output::Scores => Reply::Pairs(pairs.collect()),
        _ => Reply::Array(pairs.map(|(name, _)| name).collect()),
    })
}

pub(super) fn store(db: &mut dyn Keyspace, arguments: &[Bytes], operator: Operator, command: &'static str) -> Result<Reply, Error> {
    let ([destination], rest) = split(arguments)?;
    let mut result = Stored::new(SortedSet);
    parse(db, rest, operator, &mut Output::Key, command)?.run(db, &mut |db, member, score| {
        result.add(db, Item::scored(&member.name()?, score).named_like(&member))
    })?;
    result.finish(db, destination, Class::SortedSet, command)
}

pub(super) fn zintercard(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let combination = parse(db, arguments, Operator::Intersection, &mut Output::Count, "zintercard")?;
    combination.count(db).map(Reply::count)
}
