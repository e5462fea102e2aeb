//! Converts between Unix milliseconds and RFC 3339 text.

use time::{OffsetDateTime, format_description::well_known::Rfc3339};

/// Formats a time as `2026-11-21T12:00:00.5Z`. A time after the year 9999 is formatted as its number.
pub(crate) fn format(unix_ms: u64) -> String {
    let datetime = OffsetDateTime::from_unix_timestamp_nanos(i128::from(unix_ms) * 1_000_000).ok();
    datetime
        .and_then(|datetime| datetime.format(&Rfc3339).ok())
        .unwrap_or_else(|| unix_ms.to_string())
}

/// Parses RFC 3339 or Unix milliseconds. Fractions of a millisecond are dropped, and a time before 1970 becomes 0.
pub(crate) fn parse(text: &str) -> Option<u64> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().ok();
    }
    // A query decodes an unescaped `+` to a space.
    let with_sign = || text.rsplit_once(' ').map(|(time, offset)| format!("{time}+{offset}"));
    let unix_ms = kvfleet_units::time::parse(text).or_else(|| kvfleet_units::time::parse(&with_sign()?))?;
    Some(unix_ms.try_into().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_round_trips() {
        for (unix_ms, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (1_795_262_400_000, "2026-11-21T12:00:00Z"),
            (1_795_262_400_250, "2026-11-21T12:00:00.25Z"),
            (951_827_696_789, "2000-02-29T12:34:56.789Z"),
        ] {
            assert_eq!(format(unix_ms), text);
            assert_eq!(parse(text), Some(unix_ms));
        }
        assert_eq!(parse("2026-11-21T14:00:00+02:00"), Some(1_795_262_400_000));
        assert_eq!(parse("1795262400000"), Some(1_795_262_400_000));
        assert_eq!(parse("1960-01-01T00:00:00Z"), Some(0));
        for bad in [
            "",
            "tomorrow",
            "2026-11-21",
            "2026-02-30T00:00:00Z",
            "2026-11-21T12:00:00",
            "-1",
            "1.5",
            "99999999999999999999",
        ] {
            assert_eq!(parse(bad), None, "{bad}");
        }
        assert_eq!(format(u64::MAX), u64::MAX.to_string());
    }

    #[test]
    fn common_variants_of_rfc_3339_are_accepted() {
        for text in [
            "2026-11-21T13:00:00 01:00",
            "2026-11-21 13:00:00+01:00",
            "2026-11-21 13:00:00.000000 01:00",
            "2026-11-21T13:00:00+0100",
            "2026-11-21T17:30:00 0530",
            "2026-11-21 13:00:00+01",
            "2026-11-21 13:00:00 +0100",
            "2026-11-21 13:00:00  0100",
            "2026-11-21 07:00:00 -0500",
            "2026-11-21T13:00:00,000000000+01:00",
            "2026-11-21T13:00+01:00",
            "2026-11-21T12:00Z",
            "2026-11-21t12:00:00z",
            "2026-11-21 12:00:00 UTC",
        ] {
            assert_eq!(parse(text), Some(1_795_262_400_000), "{text}");
        }
        for text in [
            "2026-11-21 12:00",
            "2026-11-21T12:00:00 ",
            "2026-11-21 12:00:00 PM",
            "2026-11-21 12:00:00 CET",
            "2026-11-21T12:00:00+1",
            "2026-11-21T12:00:00+01:",
            "2026-11-21T12:00:00+25:00",
            "2026-11-21T12:00:00 ü",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
