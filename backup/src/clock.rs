//! Unix milliseconds and their RFC 3339 form.

use std::time::{SystemTime, UNIX_EPOCH};

use time::{OffsetDateTime, format_description::well_known::Rfc3339};

pub fn now_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}

/// Formats a time in UTC, with three decimals or none. A time beyond the year 9999 is shown as its number.
pub fn format(time_ms: u64) -> String {
    let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(time_ms / 1_000) * 1_000_000_000).ok();
    match (time.and_then(|time| time.format(&Rfc3339).ok()), time_ms % 1_000) {
        (None, _) => time_ms.to_string(),
        (Some(text), 0) => text,
        (Some(text), millis) => text.replace('Z', &format!(".{millis:03}Z")),
    }
}

/// Describes a shard's time, given the lead of the agent's clock over it.
pub fn describe_offset(offset_ms: i64) -> String {
    let direction = if offset_ms > 0 { "behind" } else { "ahead of" };
    format!("{} s {direction} the agent's clock", (offset_ms.unsigned_abs() + 500) / 1_000)
}

/// Parses the RFC 3339 of a stored record. Returns `None` if it is malformed or before 1970.
pub fn parse(text: &str) -> Option<u64> {
    let time = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    u64::try_from(time.unix_timestamp_nanos().div_euclid(1_000_000)).ok()
}

/// Parses a time with its zone, or Unix seconds or milliseconds.
pub fn parse_typed(text: &str) -> Option<u64> {
    kvfleet_units::time::parse_or_unix(text)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typed_time_needs_a_zone() {
        let expected = parse("2026-12-01T09:30:00Z").unwrap();
        let seconds = (expected / 1_000).to_string();
        let forms = [
            "2026-12-01t09:30z",
            "2026-12-01 09:30:00 UTC",
            "2026-12-01T10:30:00+0100",
            "2026-12-01 04:30:00.000 -05",
        ];
        for text in forms
            .into_iter()
            .chain([seconds.as_str(), &expected.to_string(), &format(expected)])
        {
            assert_eq!(parse_typed(text), Some(expected), "{text}");
        }
        for text in [
            "2026-12-01 09:30:00",
            "2026-12-01",
            "20261201",
            "0",
            "2026-12-01 09:30 CET",
            "2026-12-01 09:30 UTC+1",
        ] {
            assert_eq!(parse_typed(text), None, "{text}");
        }
        assert_eq!(format(expected + 90), "2026-12-01T09:30:00.090Z");
    }
}
