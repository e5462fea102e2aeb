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
    let parse_rfc3339 = |text: &str| OffsetDateTime::parse(text, &Rfc3339).ok();
    let datetime = parse_rfc3339(text).or_else(|| parse_rfc3339(&to_rfc3339(text)?))?;
    Some(u64::try_from(datetime.unix_timestamp_nanos() / 1_000_000).unwrap_or(0))
}

/// Rewrites the variants that `date`, databases and languages print: no seconds, a decimal comma, a space before the zone, `UTC`, `+0100`
/// and `+01`. A query decodes an unescaped `+` to a space, so an offset behind a space is positive. A time without a zone is ambiguous: `None`.
fn to_rfc3339(text: &str) -> Option<String> {
    let (date, rest) = text.split_at_checked("2030-01-31".len())?;
    let rest = rest.strip_prefix(['T', 't', ' '])?;
    let (clock, zone) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && !matches!(c, ':' | '.' | ','))?);
    let seconds = if clock.len() == "12:00".len() { ":00" } else { "" };
    let zone = zone.trim_start_matches(' ');
    let offset = if ["Z", "UTC", "GMT"].iter().any(|name| name.eq_ignore_ascii_case(zone)) {
        "Z".to_owned()
    } else {
        let (sign, digits) = match zone.strip_prefix('-') {
            Some(digits) => ('-', digits),
            None => ('+', zone.strip_prefix('+').unwrap_or(zone)),
        };
        match digits.split_at_checked(2)? {
            (hours, "") => format!("{sign}{hours}:00"),
            (hours, minutes) => format!("{sign}{hours}:{}", minutes.strip_prefix(':').unwrap_or(minutes)),
        }
    };
    Some(format!("{date}T{}{seconds}{offset}", clock.replace(',', ".")))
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
