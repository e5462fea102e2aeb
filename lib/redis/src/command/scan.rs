//! KEYS and the SCAN family. A collection is one record, so a scan returns all of it at once.

use bytes::Bytes;

use super::arguments::{exactly, is, split};
use super::collection::{Collection, Hash, Set};
use crate::glob;
use crate::keyspace::{Error, Keyspace};
use crate::number::{format_double, parse, parse_integer};
use crate::reply::Reply;
use crate::value::SortedSet;

const MAX_PATTERN_BYTES: usize = 4096;
/// Limits the product of the lengths of a pattern and a member, because one match cannot be interrupted.
const MAX_MATCH_STEPS: usize = 1 << 26;
/// This many steps of a match cost about as much as visiting one element.
const STEPS_PER_ELEMENT: usize = 64;

struct Options<'a> {
    pattern: &'a [u8],
    count: usize,
    type_name: Option<&'a Bytes>,
}

impl<'a> Options<'a> {
    fn parse(arguments: &'a [Bytes], allowed: &[&str]) -> Result<Self, Error> {
        let mut options = Options {
            pattern: b"*",
            count: 10,
            type_name: None,
        };
        for option in arguments.chunks(2) {
            let [name, value] = exactly(option)?;
            match allowed.iter().copied().find(|known| is(name, known)) {
                Some("MATCH") => options.pattern = check_pattern(value)?,
                Some("TYPE") => options.type_name = Some(value),
                Some("COUNT") if parse_integer(value)? > 0 => options.count = parse(value).unwrap_or(usize::MAX),
                _ => return Err(Error::syntax()),
            }
        }
        Ok(options)
    }
}

fn check_pattern(pattern: &[u8]) -> Result<&[u8], Error> {
    if pattern.len() > MAX_PATTERN_BYTES {
        return Err(Error::new(format_args!(
            "the pattern exceeds {MAX_PATTERN_BYTES} bytes; shorten it"
        )));
    }
    Ok(pattern)
}

/// Accepts what `strtoul` does: an empty cursor is 0, and a negative one wraps around.
fn parse_cursor(text: &[u8]) -> Result<u64, Error> {
    let cursor = match text {
        [] => Some(0),
        [b'-', digits @ ..] => parse(digits).map(u64::wrapping_neg),
        digits => parse(digits),
    };
    cursor.ok_or_else(|| Error::new("invalid cursor"))
}

fn page(cursor: u64, items: Vec<Reply>) -> Reply {
    Reply::Array(vec![Reply::bulk(cursor.to_string()), Reply::Array(items)])
}

pub(super) fn keys(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [pattern] = exactly(arguments)?;
    let (_, keys) = db.scan(0, check_pattern(pattern)?, None)?;
    Ok(Reply::Array(keys.into_iter().map(|(key, _)| Reply::Bulk(key)).collect()))
}

pub(super) fn scan(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([cursor], options) = split(arguments)?;
    let (cursor, options) = (parse_cursor(cursor)?, Options::parse(options, &["MATCH", "COUNT", "TYPE"])?);
    let (next, mut keys) = db.scan(cursor, options.pattern, Some(options.count))?;
    keys.retain(|(_, value_type)| options.type_name.is_none_or(|name| is(name, value_type.name())));
    Ok(page(next, keys.into_iter().map(|(key, _)| Reply::Bulk(key)).collect()))
}

pub(super) fn hscan(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    scan_collection(db, arguments, |hash: &Hash| hash.clone(), |(field, value)| (field, Some(value)))
}

pub(super) fn sscan(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    scan_collection(db, arguments, |set: &Set| set.clone(), |member| (member, None))
}

pub(super) fn zscan(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let copy = |set: &SortedSet| Vec::from_iter(set.iter().map(|(member, score)| (member.clone(), score)));
    scan_collection(db, arguments, copy, |(member, score)| (member, Some(format_double(score).into())))
}

/// Iterates over a shallow copy, so that it can account for each match. `entry` returns a name and its value.
fn scan_collection<C: Collection, I: IntoIterator>(
    db: &mut dyn Keyspace,
    arguments: &[Bytes],
    copy: impl Fn(&C) -> I,
    entry: impl Fn(I::Item) -> (Bytes, Option<Bytes>),
) -> Result<Reply, Error> {
    let ([key, cursor], options) = split(arguments)?;
    parse_cursor(cursor)?;
    let mut items = Vec::new();
    if C::length(db, key)? > 0 {
        let pattern = Options::parse(options, &["MATCH", "COUNT"])?.pattern;
        for (name, value) in copy(C::read_all(db, key)?).into_iter().map(entry) {
            let steps = pattern.len().saturating_mul(name.len() + 1);
            if steps > MAX_MATCH_STEPS {
                return Err(Error::new("the pattern is too long for the members of this collection; shorten it"));
            }
            db.spend(steps.div_ceil(STEPS_PER_ELEMENT))?;
            if glob::matches(pattern, &name) {
                items.push(Reply::Bulk(name));
                items.extend(value.map(Reply::Bulk));
            }
        }
    }
    Ok(page(0, items))
}
