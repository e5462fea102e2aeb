//! Parsers for the kinds of argument that several commands take.

use std::borrow::Cow;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use crate::collection::End;
use crate::keyspace::Error;
use crate::number::{parse_float, parse_integer};

/// The most bytes of its arguments that an error quotes.
pub(super) const MAX_QUOTED_BYTES: usize = 128;

/// Splits off the first `N` arguments, which the command's arity guarantees.
pub(super) fn split<const N: usize>(arguments: &[Bytes]) -> Result<(&[Bytes; N], &[Bytes]), Error> {
    arguments.split_first_chunk().ok_or_else(Error::syntax)
}

pub(super) fn exactly<const N: usize>(arguments: &[Bytes]) -> Result<&[Bytes; N], Error> {
    arguments.try_into().map_err(|_| Error::syntax())
}

pub(super) fn pairs<'a>(arguments: &'a [Bytes], command: &str) -> Result<&'a [[Bytes; 2]], Error> {
    match arguments.as_chunks() {
        (pairs, []) => Ok(pairs),
        _ => Err(Error::Reply(wrong_arity(command))),
    }
}

pub(super) fn wrong_arity(command: &str) -> String {
    format!("ERR wrong number of arguments for '{command}' command")
}

pub(super) fn is(argument: &[u8], keyword: &str) -> bool {
    argument.eq_ignore_ascii_case(keyword.as_bytes())
}

/// Reports which of the flags `names` the arguments start with, and returns the remaining arguments.
pub(super) fn flags<'a, const N: usize>(arguments: &'a [Bytes], names: [&str; N]) -> ([bool; N], &'a [Bytes]) {
    let count = arguments.iter().take_while(|word| names.iter().any(|name| is(word, name))).count();
    let (given, rest) = arguments.split_at(count);
    (names.map(|name| given.iter().any(|word| is(word, name))), rest)
}

/// The start of an argument, for an error message. It ends at a NUL, as in Redis.
pub(super) fn excerpt(argument: &[u8], max_bytes: usize) -> Cow<'_, str> {
    let length = argument.iter().take(max_bytes).take_while(|byte| **byte != 0).count();
    String::from_utf8_lossy(argument.split_at(length).0)
}

/// Parses the optional last argument of a pop.
pub(super) fn optional_count(arguments: &[Bytes]) -> Result<Option<usize>, Error> {
    if arguments.is_empty() {
        return Ok(None);
    }
    let [count] = exactly(arguments)?;
    let count = parse_integer(count).ok().and_then(|count| count.try_into().ok());
    count.map(Some).ok_or_else(|| Error::new("value is out of range, must be positive"))
}

pub(super) fn parse_positive(argument: &[u8], name: &str) -> Result<usize, Error> {
    match parse_integer(argument) {
        Ok(number @ 1..) => Ok(number as usize),
        _ => Err(Error::new(format_args!("{name} should be greater than 0"))),
    }
}

/// Parses the value of an option for which 0 means no limit.
pub(super) fn parse_limit(argument: &[u8], option: &str) -> Result<usize, Error> {
    match parse_integer(argument) {
        Ok(0) => Ok(usize::MAX),
        Ok(limit @ 1..) => Ok(limit as usize),
        _ => Err(Error::new(format_args!("{option} can't be negative"))),
    }
}

pub(super) fn parse_end(argument: &[u8], [head, tail]: [&str; 2]) -> Result<End, Error> {
    match argument {
        _ if is(argument, head) => Ok(End::Head),
        _ if is(argument, tail) => Ok(End::Tail),
        _ => Err(Error::syntax()),
    }
}

/// Converts inclusive indexes, which count from the end if negative, to a range within `0..length`.
pub(super) fn index_range(start: i64, stop: i64, length: usize) -> Range<usize> {
    let length = length as i64;
    let absolute = |index: i64| if index < 0 { index + length } else { index };
    let start = absolute(start).max(0);
    let stop = absolute(stop).min(length - 1);
    if start > stop { 0..0 } else { start as usize..stop as usize + 1 }
}

/// Parses the seconds of a blocking pop. Zero means no timeout.
pub(super) fn parse_timeout(argument: &[u8]) -> Result<Option<Duration>, Error> {
    let seconds = parse_float(argument).map_err(|_| Error::new("timeout is not a float or out of range"))?;
    match (seconds * 1000.0).ceil() as i64 {
        ..0 => Err(Error::new("timeout is negative")),
        0 => Ok(None),
        i64::MAX => Err(Error::new("timeout is out of range")),
        milliseconds => Ok(Some(Duration::from_millis(milliseconds.unsigned_abs()))),
    }
}

/// The four ways to state an expiry.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TimeFormat {
    Seconds,
    Millis,
    UnixSeconds,
    UnixMillis,
}

impl TimeFormat {
    /// Returns the length of the unit and the time that 0 stands for, both in milliseconds.
    pub(super) fn scale(self, now_ms: u64) -> (i64, i64) {
        match self {
            TimeFormat::Seconds => (1000, now_ms.cast_signed()),
            TimeFormat::Millis => (1, now_ms.cast_signed()),
            TimeFormat::UnixSeconds => (1000, 0),
            TimeFormat::UnixMillis => (1, 0),
        }
    }

    /// Converts an argument of at least `minimum` to Unix milliseconds. Times before 1970 become 0.
    pub(super) fn parse(self, argument: &[u8], minimum: i64, now_ms: u64, command: &str) -> Result<u64, Error> {
        let amount = parse_integer(argument)?;
        let (unit, origin) = self.scale(now_ms);
        match amount.checked_mul(unit).and_then(|offset| offset.checked_add(origin)) {
            Some(at_ms) if amount >= minimum => Ok(at_ms.try_into().unwrap_or(0)),
            _ => Err(Error::new(format_args!("invalid expire time in '{command}' command"))),
        }
    }
}
