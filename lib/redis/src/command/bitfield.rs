//! BITFIELD and BITFIELD_RO, which treat a string as an array of integers. Bit 0 is the highest bit of the first byte.

use std::ops::Range;

use bytes::Bytes;

use super::arguments::{is, split};
use super::bitmap::{is_set, parse_offset};
use super::spec::Access;
use super::string::{read_part, take};
use crate::event::Class;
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

    fn set(&self, string: &mut [u8], number: i64) {
        for (place, bit) in self.bits.clone().rev().enumerate() {
            let Some(byte) = string.get_mut(bit / 8) else { return };
            let mask = 0x80 >> (bit % 8);
            *byte = if (number >> place) & 1 == 1 { *byte | mask } else { *byte & !mask };
        }
    }

    /// Returns the number that an operation stores in the place of `old`, if any.
    fn new_number(&self, old: i64, operation: Operation) -> Option<i64> {
        let (number, overflow) = match operation {
            Operation::Get => return None,
            Operation::Increment(amount, overflow) => (i128::from(old) + i128::from(amount), overflow),
            // In Redis, a negative number overflows an unsigned field at the upper end.
            Operation::Set(new, overflow) if self.values.start == 0 => (new.cast_unsigned().into(), overflow),
            Operation::Set(new, overflow) => (new.into(), overflow),
        };
        match overflow {
            Overflow::Fail if !self.values.contains(&number) => None,
            Overflow::Saturate => Some(number.clamp(self.values.start, self.values.end - 1) as i64),
            Overflow::Wrap | Overflow::Fail => Some(self.wrap(number)),
        }
    }
}

impl Operation {
    fn reply(self, old: i64, new: Option<i64>) -> Reply {
        match (self, new) {
            (Operation::Get, _) | (Operation::Set(..), Some(_)) => Reply::Integer(old),
            (Operation::Increment(..), Some(new)) => Reply::Integer(new),
            (_, None) => Reply::Nil,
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
    let length = writes.map(|(field, _)| field.bits.end.div_ceil(8)).max().unwrap_or(0);
    if length > 0 && allowed == Access::Read {
        return Err(Error::new("BITFIELD_RO only supports the GET subcommand"));
    }
    let string = read_part(db, key)?.unwrap_or_default();
    let grows = length > string.len();

    // The operations before the first change only read. If that is all of them, the key is not written.
    let mut replies = Vec::new();
    for (field, operation) in &operations {
        db.spend(1)?;
        let old = field.get(&string);
        let new = field.new_number(old, *operation);
        if new.is_some_and(|new| grows || new != old) {
            break;
        }
        replies.push(operation.reply(old, new));
    }
    let is_changed = replies.len() < operations.len();
    if !is_changed && !grows {
        return Ok(Reply::Array(replies));
    }

    let mut string = take(db, key, string, length)?;
    for (field, operation) in operations.iter().skip(replies.len()) {
        db.spend(1)?;
        let old = field.get(&string);
        let new = field.new_number(old, *operation);
        if let Some(new) = new {
            field.set(&mut string, new);
        }
        replies.push(operation.reply(old, new));
    }
    db.set(key, Value::String(string.into()), Expiry::Keep)?;
    // If every write overflows, Redis extends the string without a notification.
    if is_changed {
        db.notify(Class::String, "setbit", key)?;
    }
    Ok(Reply::Array(replies))
}
