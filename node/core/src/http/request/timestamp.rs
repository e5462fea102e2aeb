//! Parses the client's timestamp of a write into Unix milliseconds. The state machine decides whether it is too far ahead or stale, using
//! one clock for all members.

use std::ops::Range;

use super::{query::Query, reject};
use crate::protocol::{json, problem::Failure, time};

const FORMAT_HINT: &str = "write a time in RFC 3339 (2026-01-31T12:00:00.25Z) or as a number (Unix milliseconds, not seconds)";
const SECONDS_HINT: &str = "the time is before 1974 (a number is Unix milliseconds, not seconds); multiply it by 1000, or write RFC 3339";

/// Unix seconds of the years 1973 to 5138. Smaller numbers are accepted, because clients may use them as a logical clock.
const UNIX_SECONDS: Range<u64> = 100_000_000..100_000_000_000;

/// Parses a timestamp; the error is the remedy. RFC 3339, which exports use, may name any time.
pub(in crate::http) fn parse(text: &str) -> Result<u64, &'static str> {
    if text.parse::<u64>().is_ok_and(|number| UNIX_SECONDS.contains(&number)) {
        return Err(SECONDS_HINT);
    }
    time::parse(text).ok_or(FORMAT_HINT)
}

pub(in crate::http) fn from_query(query: &mut Query) -> Result<Option<u64>, Failure> {
    let text = query.take("timestamp")?;
    text.map(|text| parse(&text).map_err(|detail| reject::parameter("timestamp", detail)))
        .transpose()
}

/// Parses the `timestamp` field of the operation at `pointer`. `text` is unquoted.
pub(super) fn from_field(text: Option<&str>, pointer: &str) -> Result<Option<u64>, Failure> {
    text.map(|text| parse(text).map_err(|detail| json::invalid(&format!("{pointer}/timestamp"), detail)))
        .transpose()
}
