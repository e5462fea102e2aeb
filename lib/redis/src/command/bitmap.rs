//! Commands that treat a string as an array of bits. Bit 0 is the highest bit of the first byte.

use std::ops::Range;

use bytes::Bytes;

use super::arguments::{exactly, is, split};
use super::string::{BYTES_PER_ELEMENT, clamped_range, overwrite, read, read_part, replace, take};
use crate::event::Class;
use crate::keyspace::{Access, Error, Expiry, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;

/// Parses an offset that counts in steps of `unit` bits.
pub(super) fn parse_offset(text: &[u8], unit: i64) -> Result<usize, Error> {
    let bit = parse_integer(text)
        .ok()
        .and_then(|offset| u32::try_from(offset.checked_mul(unit)?).ok());
    Ok(bit.ok_or_else(|| Error::new("bit offset is not an integer or out of range"))? as usize)
}

/// Bits beyond the end are clear.
pub(super) fn is_set(string: &[u8], bit: usize) -> bool {
    string.get(bit / 8).is_some_and(|byte| byte & (0x80 >> (bit % 8)) != 0)
}

pub(super) fn getbit(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, offset] = exactly(arguments)?;
    let bit = parse_offset(offset, 1)?;
    Ok(Reply::flag(is_set(&read_part(db, key)?.unwrap_or_default(), bit)))
}

pub(super) fn setbit(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let [key, offset, value] = exactly(arguments)?;
    let bit = parse_offset(offset, 1)?;
    let Ok(value @ 0..=1) = parse_integer(value) else {
        return Err(Error::new("bit is not an integer or out of range"));
    };
    let old = read_part(db, key)?.unwrap_or_default();
    let previous = i64::from(is_set(&old, bit));
    if previous != value || bit / 8 >= old.len() {
        let mut string = take(db, key, old, bit / 8 + 1)?;
        if previous != value
            && let Some(byte) = string.get_mut(bit / 8)
        {
            *byte ^= 0x80 >> (bit % 8);
        }
        overwrite(db, key, string, "setbit")?;
    }
    Ok(Reply::Integer(previous))
}

/// Parses the optional `BYTE` or `BIT` after a range, and returns its number of bits.
fn parse_unit(word: Option<&Bytes>) -> Result<usize, Error> {
    match word {
        Some(word) if is(word, "BIT") => Ok(1),
        Some(word) if !is(word, "BYTE") => Err(Error::syntax()),
        _ => Ok(8),
    }
}

fn bit_range(string: &[u8], start: i64, stop: i64, unit: usize) -> Range<usize> {
    let range = clamped_range(start, stop, string.len() * 8 / unit);
    range.start * unit..range.end * unit
}

/// Splits a range into the bits before the first whole byte, words of 64 bits, and the bits after them.
fn align(string: &[u8], bits: Range<usize>) -> (Range<usize>, &[[u8; 8]], Range<usize>) {
    let start = bits.start.next_multiple_of(8).min(bits.end);
    let (words, _) = string.get(start / 8..bits.end / 8).unwrap_or_default().as_chunks();
    (bits.start..start, words, start + words.len() * 64..bits.end)
}

pub(super) fn bitcount(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key], range) = split(arguments)?;
    let Some(string) = read_part(db, key)? else {
        return Ok(Reply::Integer(0));
    };
    let bits = match range {
        [] => 0..string.len() * 8,
        [start, stop] | [start, stop, _] => match (parse_integer(start)?, parse_integer(stop)?) {
            (start, stop) if start < 0 && start > stop => 0..0,
            (start, stop) => bit_range(&string, start, stop, parse_unit(range.get(2))?),
        },
        _ => return Err(Error::syntax()),
    };
    let (head, words, tail) = align(&string, bits);
    db.spend(size_of_val(words) / BYTES_PER_ELEMENT)?;
    let in_words: u32 = words.iter().map(|word| u64::from_ne_bytes(*word).count_ones()).sum();
    Ok(Reply::count(
        in_words as usize + head.chain(tail).filter(|bit| is_set(&string, *bit)).count(),
    ))
}

pub(super) fn bitpos(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([key, value], range) = split(arguments)?;
    let (wanted, skipped_byte) = match parse_integer(value)? {
        0 => (false, 0xff),
        1 => (true, 0),
        _ => return Err(Error::new("The bit argument must be 1 or 0.")),
    };
    let Some(string) = read_part(db, key)? else {
        return Ok(Reply::Integer(if wanted { -1 } else { 0 }));
    };
    if range.len() > 3 {
        return Err(Error::syntax());
    }
    let start = range.first().map_or(Ok(0), |start| parse_integer(start))?;
    let unit = parse_unit(range.get(2))?;
    let stop = range.get(1).map(|stop| parse_integer(stop)).transpose()?;
    let bits = bit_range(&string, start, stop.unwrap_or(-1), unit);
    // A range without an end includes the clear bit after the string.
    let end = bits.end + usize::from(stop.is_none() && !bits.is_empty());
    let (head, words, _) = align(&string, bits);
    db.spend(size_of_val(words) / BYTES_PER_ELEMENT)?;
    let rest = head.end + 64 * words.iter().take_while(|word| **word == [skipped_byte; 8]).count()..end;
    let found = head.chain(rest).find(|bit| is_set(&string, *bit) == wanted);
    Ok(found.map_or(Reply::Integer(-1), Reply::count))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operator {
    And,
    Or,
    Xor,
    Not,
}

impl Operator {
    fn parse(word: &[u8]) -> Result<Operator, Error> {
        let names = [
            ("AND", Operator::And),
            ("OR", Operator::Or),
            ("XOR", Operator::Xor),
            ("NOT", Operator::Not),
        ];
        let found = names.into_iter().find_map(|(name, operator)| is(word, name).then_some(operator));
        found.ok_or_else(Error::syntax)
    }

    /// `result` is at least as long as `source`, whose missing bytes are 0.
    fn apply(self, result: &mut [u8], source: &[u8]) {
        let (common, rest) = result.split_at_mut(source.len());
        let pairs = common.iter_mut().zip(source);
        match self {
            Operator::And => {
                pairs.for_each(|(byte, other)| *byte &= other);
                rest.fill(0);
            }
            Operator::Or => pairs.for_each(|(byte, other)| *byte |= other),
            Operator::Xor => pairs.for_each(|(byte, other)| *byte ^= other),
            Operator::Not => pairs.for_each(|(byte, other)| *byte = !other),
        }
    }
}

pub(super) fn bitop(db: &mut dyn Keyspace, arguments: &[Bytes]) -> Result<Reply, Error> {
    let ([operator, destination], keys) = split(arguments)?;
    let operator = Operator::parse(operator)?;
    if operator == Operator::Not && keys.len() > 1 {
        return Err(Error::new("BITOP NOT must be called with a single source key."));
    }
    db.require(Access::Read);
    let mut length = 0;
    for key in keys {
        db.spend(1)?;
        length = read(db, key)?.map_or(length, |source| source.len().max(length));
    }
    db.hold(length)?;
    let mut result = vec![if operator == Operator::And { 0xff } else { 0 }; length];
    for key in keys {
        db.spend(length / BYTES_PER_ELEMENT)?;
        operator.apply(&mut result, &read(db, key)?.unwrap_or_default());
    }
    db.require(Access::Write);
    if length > 0 {
        replace(db, destination, result.into(), Expiry::Default)?;
    } else if db.delete(destination)? {
        db.notify(Class::Generic, "del", destination)?;
    }
    Ok(Reply::count(length))
}
