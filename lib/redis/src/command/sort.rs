//! SORT and SORT_RO. Text is compared by its bytes, as Redis does in the C locale.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::Bytes;

use super::arguments::{is, split};
use super::collection::{check_reply_bytes, from_end, read_any};
use super::ordering;
use super::sorted_range::window;
use super::store::Stored;
use crate::collection::End;
use crate::event::Class;
use crate::keyspace::{Access, Error, Keyspace};
use crate::number::{parse_float, parse_integer};
use crate::reply::Reply;
use crate::tree::{Item, Tree, score_order};
use crate::value::{Type, Value};

/// With a LIMIT, the rows beyond it are dropped once there are at least this many.
const MIN_DROPPED_ROWS: usize = 1_024;

struct Options<'a> {
    by: Option<&'a Bytes>,
    keeps_order: bool,
    is_alphabetic: bool,
    from: End,
    limit: Range<usize>,
    get: Vec<&'a [u8]>,
    store: Option<&'a Bytes>,
}

/// The value that decides the position of an element.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Weight {
    /// A [`score_order`]. Elements with equal numbers are in the order of their bytes.
    Number(i64),
    Text(Option<Box<[u8]>>),
}

struct Row {
    weight: Weight,
    element: Box<[u8]>,
    rank: usize,
}

impl Row {
    fn memory(&self) -> usize {
        let text = if let Weight::Text(Some(text)) = &self.weight {
            text.len()
        } else {
            0
        };
        size_of::<Row>() + self.element.len() + text
    }
}

impl<'a> Options<'a> {
    fn parse(mut words: &'a [Bytes], access: Access) -> Result<Self, Error> {
        let mut options = Options {
            by: None,
            keeps_order: false,
            is_alphabetic: false,
            from: End::Head,
            limit: 0..usize::MAX,
            get: Vec::new(),
            store: None,
        };

        while let Some(word) = words.split_off_first() {
            match words {
                _ if is(word, "ASC") => options.from = End::Head,
                _ if is(word, "DESC") => options.from = End::Tail,
                _ if is(word, "ALPHA") => options.is_alphabetic = true,
                [offset, count, rest @ ..] if is(word, "LIMIT") => {
                    let offset = usize::try_from(parse_integer(offset)?).unwrap_or(0);
                    let count = usize::try_from(parse_integer(count)?).unwrap_or(usize::MAX);
                    options.limit = offset..offset.saturating_add(count);
                    words = rest;
                }
                [key, rest @ ..] if is(word, "STORE") && access != Access::Read => {
                    options.store = Some(key);
                    words = rest;
                }
                [pattern, rest @ ..] if is(word, "BY") => {
                    options.keeps_order |= !pattern.contains(&b'*');
                    options.by = Some(pattern);
                    words = rest;
                }
                [pattern, rest @ ..] if is(word, "GET") => {
                    options.get.push(pattern);
                    words = rest;
                }
                _ => return Err(Error::syntax()),
            }
        }

        // The pattern `#` returns the element itself.
        if options.get.is_empty() {
            options.get.push(b"#");
        }
        Ok(options)
    }

    fn weight(&self, db: &mut dyn Keyspace, element: &[u8]) -> Result<Weight, Error> {
        Ok(match (self.by, self.is_alphabetic) {
            (None, true) => Weight::Number(0),
            (None, false) => Weight::Number(number(element)?),
            (Some(pattern), true) => Weight::Text(look_up(db, pattern, element)?.map(|text| text.as_ref().into())),
            (Some(pattern), false) => Weight::Number(number(&look_up(db, pattern, element)?.unwrap_or_default())?),
        })
    }

    fn compare(&self, left: &Row, right: &Row) -> Ordering {
        let order = left.weight.cmp(&right.weight).then_with(|| match left.weight {
            Weight::Number(_) => left.element.cmp(&right.element),
            Weight::Text(_) => Ordering::Equal,
        });
        let order = if self.from == End::Head { order } else { order.reverse() };
        order.then(left.rank.cmp(&right.rank))
    }

    /// Returns the rows up to the end of the limit, in order.
    fn sorted(&self, db: &mut dyn Keyspace, elements: &Tree) -> Result<Vec<Row>, Error> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        let mut held = 0;
        let kept = self.limit.end;
        let order = |left: &Row, right: &Row| self.compare(left, right);
        for (rank, item) in elements.iter().enumerate() {
            db.spend(1)?;
            let element: Box<[u8]> = item?.name()?.into();
            let weight = self.weight(db, &element)?;
            let row = Row { weight, element, rank };
            bytes += row.memory();
            db.hold(bytes.saturating_sub(held))?;
            held = held.max(bytes);
            rows.push(row);
            if rows.len().saturating_sub(kept) >= kept.max(MIN_DROPPED_ROWS) {
                rows.select_nth_unstable_by(kept, order);
                bytes -= rows.drain(kept..).map(|row| row.memory()).sum::<usize>();
            }
        }
        ordering::sort(db, &mut rows, order)?;
        rows.truncate(kept);
        Ok(rows)
    }
}

/// Unlike a score, a weight may be empty, start with spaces, or end at a NUL.
fn number(text: &[u8]) -> Result<i64, Error> {
    match text.split(|byte| *byte == 0).next() {
        None | Some([]) => Ok(0),
        Some(text) => parse_float(text.trim_ascii_start())
            .map(score_order)
            .map_err(|_| Error::new("One or more scores can't be converted into double")),
    }
}

/// Returns the element for `#`, the string `a*b`, or the field `a*b->field` of a hash, with the element in the place of the star.
fn look_up(db: &mut dyn Keyspace, pattern: &[u8], element: &[u8]) -> Result<Option<Bytes>, Error> {
    let mut parts = pattern.splitn(2, |byte| *byte == b'*');
    let prefix = parts.next().unwrap_or_default();
    let Some(rest) = parts.next() else {
        return Ok((pattern == b"#").then(|| Bytes::copy_from_slice(element)));
    };
    let (suffix, field) = rest.split_at(rest.windows(3).position(|text| text.starts_with(b"->")).unwrap_or(rest.len()));
    Ok(match (db.get(&[prefix, element, suffix].concat())?, field.get(2..)) {
        (Some(Value::String(text)), None) => Some(text.clone()),
        (Some(Value::Counter(number)), None) => Some(number.to_string().into()),
        (Some(Value::Collection(hash)), Some(field)) if hash.value_type() == Type::Hash => match hash.elements.find(field)? {
            Some(found) => Some(found.text()?.into_owned().into()),
            None => None,
        },
        _ => None,
    })
}

/// STORE is an error if `access` is [`Access::Read`].
pub(super) fn sort(db: &mut dyn Keyspace, arguments: &[Bytes], access: Access) -> Result<Reply, Error> {
    let ([key], options) = split(arguments)?;
    let options = Options::parse(options, access)?;
    db.require(Access::Read);
    let elements = read_any(db, key, &[Type::List, Type::Set, Type::SortedSet])?.ranked().clone();
    let mut replies = Vec::new();
    let mut bytes = 0;
    let mut list = Stored::new(Type::List);
    let mut output = |db: &mut dyn Keyspace, element: &[u8]| {
        options.get.iter().try_for_each(|pattern| {
            db.spend(1)?;
            let value = look_up(db, pattern, element)?;
            if options.store.is_some() {
                return list.add(db, Item::element(&value.unwrap_or_default()));
            }
            let reply = Reply::optional(value);
            bytes += reply.size();
            replies.push(reply);
            check_reply_bytes(bytes)
        })
    };
    if options.keeps_order {
        let ranks = window(0..elements.len(), options.from, options.limit.clone());
        from_end(options.from, elements.range(ranks)).try_for_each(|item| output(db, &item?.name()?))?;
    } else {
        let rows = options.sorted(db, &elements)?;
        rows.into_iter()
            .skip(options.limit.start)
            .try_for_each(|row| output(db, &row.element))?;
    }
    match options.store {
        Some(destination) => list.finish(db, destination, Class::List, "sortstore"),
        None => Ok(Reply::Array(replies)),
    }
}
