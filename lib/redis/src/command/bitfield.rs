//! BITFIELD and BITFIELD_RO, which treat a string as an array of integers. Bit 0 is the highest bit of the first byte.

use std::ops::Range;

use bytes::Bytes;

use super::arguments::{is, split};
use super::bitmap::{is_set, parse_offset};
use super::spec::Access;
use super::string::{overwrite, padded_copy, read};
use crate::keyspace::{Error, Expiry, Keyspace};
use crate::number::parse_integer;
use crate::reply::Reply;
use crate::value::Value;

struct Field {
    bits: Range<usize>,
    /// The numbers that fit.
    values: Range<i128>,
}

#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

#[derive(Clone, Copy)]
enum Operation {
    Get,
    Set(i64, Overflow),
    Increment(i64, Overflow),
}

impl Field {
    fn parse(encoding: &[u8], offset: &[u8]) -> Result<Field, Error> {
        let (width, minimum) = match encoding.split_first().map(|(sign, width)| (sign, parse_integer(width))) {
            Some((b'i', Ok(width @ 1..=64))) => (width, -1 << (width - 1)),
            Some((b'u', Ok(width @ 1..=63))) => (width, 0),
            _ => {
                return Err(Error::new(
                    "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
                ));
            }
        };
        let (offset, unit) = offset.strip_prefix(b"#").map_or((offset, 1), |index| (index, width));
        let start = parse_offset(offset, unit)?;
        Ok(Field {
            bits: start..start + width as usize,
            values: minimum..minimum + (1 << width),
        })
    }

    fn wrap(&self, number: i128) -> i64 {
        (self.values.start + (number - self.values.start).rem_euclid(1 << self.bits.len())) as i64
    }

    fn get(&self, string: &[u8]) -> i64 {
        self.wrap(
            self.bits
                .clone()
                .fold(0, |number, bit| number << 1 | i128::from(is_set(string, bit))),
        )
    }

    /// Returns the number that was stored.
    fn set(&self, string: &mut [u8], number: i128, overflow: Overflow) -> Option<i64> {
        let number = match overflow {
            Overflow::Fail if !self.values.contains(&number) => return None,
            Overflow::Saturate => number.clamp(self.values.start, self.values.end - 1) as i64,
            Overflow::Wrap | Overflow::Fail => self.wrap(number),
        };
        for (place, bit) in self.bits.clone().rev().enumerate() {
            let byte = string.get_mut(bit / 8)?;
            let mask = 0x80 >> (bit % 8);
            *byte = if (number >> place) & 1 == 1 { *byte | mask } else { *byte & !mask };
        }
        Some(number)
    }

    fn apply(&self, string: &mut [u8], operation: Operation) -> Option<i64> {
        let old = self.get(string);
        match operation {
            Operation::Get => Some(old),
            Operation::Increment(amount, overflow) => self.set(string, i128::from(old) + i128::from(amount), overflow),
            // In Redis, a negative number overflows an unsigned field at the upper end.
            Operation::Set(new, overflow) if self.values.start == 0 => self.set(string, new.cast_unsigned().into(), overflow).map(|_| old),
            Operation::Set(new, overflow) => self.set(string, new.into(), overflow).map(|_| old),
        }
    }
}

fn parse_operations(mut words: &[Bytes]) -> Result<Vec<(Field, Operation)>, Error> {
    let mut operations = Vec::new();
    let mut overflow = Overflow::Wrap;
    loop {
        words = match words {
            [] => return Ok(operations),
            [word, mode, rest @ ..] if is(word, "OVERFLOW") => {
                let modes = [("WRAP", Overflow::Wrap), ("SAT", Overflow::Saturate), ("FAIL", Overflow::Fail)];
                let found = modes.into_iter().find(|(name, _)| is(mode, name));
                (_, overflow) = found.ok_or_else(|| Error::new("Invalid OVERFLOW type specified"))?;
                rest
            }
            [word, encoding, offset, rest @ ..] if is(word, "GET") => {
                operations.push((Field::parse(encoding, offset)?, Operation::Get));
                rest
            }
            [word, encoding, offset, number, rest @ ..] if is(word, "SET") || is(word, "INCRBY") => {
                let operation = if is(word, "SET") { Operation::Set } else { Operation::Increment };
                operations.push((Field::parse(encoding, offset)?, operation(parse_integer(number)?, overflow)));
                rest
            }
            _ => return Err(Error::syntax()),
        };
    }
}

pub(super) fn bitfield(db: &mut dyn Keyspace, arguments: &[Bytes], allowed: Access) -> Result<Reply, Error> {
    let ([key], words) = split(arguments)?;
    db.spend(words.len())?;
    let operations = parse_operations(words)?;
    let writes = operations.iter().filter(|(_, operation)| !matches!(operation, Operation::Get));
    let Some(length) = writes.map(|(field, _)| field.bits.end.div_ceil(8)).max() else {
        let string = read(db, key)?.unwrap_or_default();
        return Ok(Reply::Array(
            operations.iter().map(|(field, _)| Reply::Integer(field.get(&string))).collect(),
        ));
    };
    if allowed == Access::Read {
        return Err(Error::new("BITFIELD_RO only supports the GET subcommand"));
    }
    let old = read(db, key)?.unwrap_or_default();
    let mut string = padded_copy(db, &old, length)?;
    let has_grown = string.len() > old.len();
    let mut is_changed = false;
    let mut replies = Vec::new();
    for (field, operation) in operations {
        db.spend(1)?;
        let before = field.get(&string);
        let result = field.apply(&mut string, operation);
        let has_written = result.is_some() && !matches!(operation, Operation::Get);
        is_changed |= has_written && (has_grown || field.get(&string) != before);
        replies.push(result.map_or(Reply::Nil, Reply::Integer));
    }
    if is_changed {
        overwrite(db, key, string, "setbit")?;
    } else if has_grown {
        // If every write overflows, Redis extends the string without a notification.
        db.set(key, Value::String(string.into()), Expiry::Keep)?;
    }
    Ok(Reply::Array(replies))
}
