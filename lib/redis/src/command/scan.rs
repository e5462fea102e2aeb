//! KEYS and the SCAN family. A scan returns all of a flat collection at once.

use bytes::Bytes;

use super::arguments::{exactly, is, split};
use super::collection::read;
use crate::glob;
use crate::keyspace::{Error, Keyspace};
use crate::number::{format_double, parse, parse_integer};
use crate::reply::Reply;
use crate::tree::separator;
use crate::value::Type;

/// Limits the product of the lengths of a pattern and a member, because one match cannot be interrupted.
const MAX_MATCH_STEPS: usize = 1 << 26;
/// This many steps of a match cost about as much as visiting one element.
const STEPS_PER_ELEMENT: usize = 64;
/// A scan of a paged collection ends its reply after visiting this much, whatever its count.
const MAX_VISITED_BYTES: usize = 4 << 20;

struct Options<'a> {
    pattern: &'a [u8],
    count: usize,
    type_name: Option<&'a Bytes>,
    has_values: bool,
}

impl<'a> Options<'a> {
    fn parse(mut arguments: &'a [Bytes], allowed: &[&str]) -> Result<Self, Error> {
        let mut options = Options {
            pattern: b"*",
            count: 10,
            type_name: None,
            has_values: true,
        };
        while let Some(name) = arguments.split_off_first() {
            if is(name, "NOVALUES") {
                if !allowed.contains(&"NOVALUES") {
                    return Err(Error::new("NOVALUES option can only be used in HSCAN"));
                }
                options.has_values = false;
                continue;
            }
            let value = arguments.split_off_first().ok_or_else(Error::syntax)?;
            match allowed.iter().copied().find(|known| is(name, known)) {
                Some("MATCH") => options.pattern = glob::check_pattern(value)?,
                Some("TYPE") => options.type_name = Some(value),
                Some("COUNT") if parse_integer(value)? > 0 => options.count = parse(value).unwrap_or(usize::MAX),
                _ => return Err(Error::syntax()),
            }
        }
        Ok(options)
    }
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
    let (_, keys) = db.scan(0, glob::check_pattern(pattern)?, None)?;
    Ok(Reply::Array(keys.into_iter().map(|(key, _)| Reply::Bulk(key)).collect()))
}

pub(super) fn scan(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([cursor], options) = split(arguments)?;
    let cursor = parse_cursor(cursor)?;
    let options = Options::parse(options, &["MATCH", "COUNT", "TYPE"])?;
    let (next, mut keys) = db.scan(cursor, options.pattern, Some(options.count))?;
    keys.retain(|(_, value_type)| options.type_name.is_none_or(|name| is(name, value_type.name())));
    Ok(page(next, keys.into_iter().map(|(key, _)| Reply::Bulk(key)).collect()))
}

/// HSCAN, SSCAN and ZSCAN.
pub(super) fn scan_collection(db: &mut dyn Keyspace, arguments: &[Bytes], value_type: Type) -> Result<Reply, Error> {
    let ([key, cursor], options) = split(arguments)?;
    let cursor = parse_cursor(cursor)?;
    let collection = read(db, key, value_type)?.clone();
    let mut replies = Vec::new();
    if collection.is_empty() {
        return Ok(page(0, replies));
    }

    let allowed: &[&str] = if value_type == Type::Hash {
        &["MATCH", "COUNT", "NOVALUES"]
    } else {
        &["MATCH", "COUNT"]
    };
    let Options {
        pattern,
        count,
        has_values,
        ..
    } = Options::parse(options, allowed)?;

    // A large collection is read in the order of its names, so that a cursor can resume at a name. A scan that has a cursor continues
    // with it, although the collection may have shrunk. Any other scan returns everything at once.
    let position = match cursor {
        0 => None,
        _ if collection.is_paged() => Some(db.resume_cursor(cursor)?),
        // Redis accepts any cursor for a small collection.
        _ => db.resume_cursor(cursor).ok(),
    };
    let is_in_parts = position.is_some() || (collection.is_paged() && !db.is_handled_whole(&collection));
    let tree = if is_in_parts { &collection.elements } else { collection.ranked() };
    let start = position.map_or(Ok(0), |position| tree.rank(&position))?;

    let mut previous = Bytes::new();
    let mut visited_bytes = 0;
    for (visited, item) in tree.range(start..tree.len()).enumerate() {
        let item = item?;
        let name = Bytes::from(item.name()?.into_owned());
        if is_in_parts && (visited >= count || visited_bytes >= MAX_VISITED_BYTES) {
            return Ok(page(db.open_cursor(separator(&previous, &name))?, replies));
        }
        visited_bytes += item.weight() + size_of::<Reply>();
        let steps = pattern.len().saturating_mul(name.len() + 1);
        if steps > MAX_MATCH_STEPS {
            return Err(Error::new("the pattern is too long for the members of this collection; shorten it"));
        }
        db.spend(steps.div_ceil(STEPS_PER_ELEMENT))?;
        if glob::matches(pattern, &name) {
            replies.push(Reply::Bulk(name.clone()));
            match value_type {
                Type::Hash if has_values => replies.push(Reply::bulk(item.text()?.into_owned())),
                Type::SortedSet => replies.push(Reply::bulk(format_double(item.score()?))),
                _ => {}
            }
        }
        previous = name;
    }
    Ok(page(0, replies))
}
