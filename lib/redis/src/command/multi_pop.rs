//! LMPOP and ZMPOP, and their blocking forms: several elements from the first key that has any.

use bytes::Bytes;

use super::arguments::{is, parse_end, parse_positive, parse_timeout, split};
use super::{list, sorted_range};
use crate::collection::End;
use crate::keyspace::{Error, Keyspace};
use crate::reply::Reply;
use crate::value::Type;

/// Takes the arguments from the number of keys on. Returns the keys, the end and the count.
pub(super) fn parse(arguments: &[Bytes], value_type: Type) -> Result<(&[Bytes], End, usize), Error> {
    let ([count], rest) = split(arguments)?;
    let (keys, rest) = rest.split_at_checked(parse_positive(count, "numkeys")?).ok_or_else(Error::syntax)?;
    let ([end], options) = split(rest)?;
    let end = parse_end(
        end,
        if value_type == Type::List {
            ["LEFT", "RIGHT"]
        } else {
            ["MIN", "MAX"]
        },
    )?;
    let (count, unknown) = match options {
        [word, count, rest @ ..] if is(word, "COUNT") => (parse_positive(count, "count")?, rest),
        rest => (1, rest),
    };
    unknown.is_empty().then_some((keys, end, count)).ok_or_else(Error::syntax)
}

pub(super) fn pop(db: &mut dyn Keyspace, arguments: &[Bytes], value_type: Type) -> Result<Reply, Error> {
    let (keys, end, count) = parse(arguments, value_type)?;
    for key in keys {
        let elements = if value_type == Type::List {
            list::take(db, key, end, count)?
        } else {
            let members = sorted_range::take(db, key, end, count)?.into_iter();
            members.map(|(name, score)| Reply::Array(vec![name, score])).collect()
        };
        if !elements.is_empty() {
            return Ok(Reply::Array(vec![Reply::Bulk(key.clone()), Reply::Array(elements)]));
        }
    }
    Ok(Reply::NilArray)
}

pub(super) fn blocking_pop(db: &mut dyn Keyspace, arguments: &[Bytes], value_type: Type) -> Result<Reply, Error> {
    let ([timeout], rest) = split(arguments)?;
    parse(rest, value_type)?;
    parse_timeout(timeout)?;
    pop(db, rest, value_type)
}
