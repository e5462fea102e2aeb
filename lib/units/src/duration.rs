//! Parses and formats durations: `75ms`, `1h30m`, `1.5h`, `7d`, `1w2d12h`.
//!
//! A duration is a sum of unsigned decimal numbers with units. Weeks and days come first, once each, which lets the CEL rules of the custom
//! resources parse the same syntax. A day is 24 hours. Months and years have no fixed length and are rejected.

use std::time::Duration;

use crate::{UnitError, decimal::Decimal};

const MALFORMED: &str = "is not a duration: write numbers with the units w, d, h, m, s or ms, largest first, such as 500ms, 1.5h or 1d12h";
const TOO_LONG: &str = "is too long a duration: write at most 87600h";

const NANOS_PER_MILLI: u64 = 1_000_000;
/// In milliseconds.
const LEADING_UNITS: [(&str, u64); 2] = [("w", 604_800_000), ("d", 86_400_000)];
/// In milliseconds. `ms` must be tried before `m`.
const UNITS: [(&str, u64); 4] = [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000)];

/// Parses a duration.
///
/// # Errors
/// Fails if `text` is malformed, or if the milliseconds overflow 64 bits.
pub fn parse(text: &str) -> Result<Duration, UnitError> {
    milliseconds(text).map(Duration::from_millis)
}

/// Like [`milliseconds`], for a TTL: a number without a unit is seconds.
pub fn ttl_milliseconds(text: &str) -> Result<u64, UnitError> {
    let is_bare = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    if is_bare {
        milliseconds(&format!("{text}s"))
    } else {
        milliseconds(text)
    }
}

/// Like [`parse`], but returns milliseconds, rounded down. A non-zero duration is at least 1 ms, because zero often means "never".
pub fn milliseconds(text: &str) -> Result<u64, UnitError> {
    let error = |problem| UnitError {
        text: text.to_owned(),
        problem,
    };
    let malformed = || error(MALFORMED);
    let too_long = || error(TOO_LONG);
    let mut rest = text;
    let mut leading = LEADING_UNITS.iter();
    let mut nanos = 0_u128;
    let mut has_remainder = false;
    loop {
        let (number, tail) = Decimal::split(rest).ok_or_else(malformed)?;
        let strip = |(unit, factor): &(&str, u64)| Some((*factor, tail.strip_prefix(unit)?));
        // The search consumes `leading`, so weeks and days are rejected after a smaller unit.
        let unit = leading.find_map(strip).or_else(|| UNITS.iter().find_map(strip));
        let (factor, after) = unit.ok_or_else(malformed)?;
        let part = number.times(factor * NANOS_PER_MILLI).ok_or_else(too_long)?;
        nanos = nanos.checked_add(part.floor).ok_or_else(too_long)?;
        has_remainder |= part.has_remainder;
        rest = after;
        if rest.is_empty() {
            let millis = u64::try_from(nanos / u128::from(NANOS_PER_MILLI)).map_err(|_| too_long())?;
            return Ok(millis.max(u64::from(nanos > 0 || has_remainder)));
        }
    }
}

/// Formats milliseconds with the largest of `h`, `m`, `s` and `ms` that divides them: 90000 is `90s`.
#[must_use]
pub fn format(millis: u64) -> String {
    let exact = UNITS.iter().rfind(|(_, factor)| millis.is_multiple_of(*factor));
    let (unit, factor) = exact.unwrap_or(&("ms", 1));
    format!("{}{unit}", millis / factor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_add_up() {
        for (text, milliseconds) in [
            ("75ms", 75),
            ("0s", 0),
            ("30s", 30_000),
            ("5m", 300_000),
            ("24h", 86_400_000),
            ("1h30m", 5_400_000),
            ("1m1ms", 60_001),
            ("1s1s", 2_000),
            ("87600h", 315_360_000_000),
            ("30m1h", 5_400_000),
            ("7d", 604_800_000),
            ("1w", 604_800_000),
            ("1w2d12h30m", 822_600_000),
            ("1.5h", 5_400_000),
            ("0.5d", 43_200_000),
            (".25s", 250),
            ("1.001s", 1_001),
            ("90.0s", 90_000),
            ("0.0s", 0),
            ("0.5ms0.5ms1ms", 2),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(milliseconds)), "{text}");
        }
    }

    #[test]
    fn malformed_duration_is_rejected_and_quoted() {
        for text in [
            "", "5", "s", "ms", "1y", "1M", "1.s", "1..5s", "1,5s", "1.5", "1h1d", "1d1w", "1d1d", "-1s", "+1s", "1 s", "1S", "1h30", "h1",
            "1us", "1sm", "٣s",
        ] {
            let error = parse(text).unwrap_err();
            assert_eq!(error.problem(), MALFORMED, "{text}");
            assert!(error.to_string().starts_with(&format!("`{text}` is not a duration")));
        }
    }

    #[test]
    fn overflow_is_reported_as_too_long() {
        for text in ["99999999999999999999s", "18446744073709551615h", "18446744073709551615ms1ms"] {
            assert_eq!(parse(text).unwrap_err().problem(), TOO_LONG, "{text}");
        }
    }

    #[test]
    fn parts_of_a_millisecond_round_down_but_never_to_zero() {
        assert_eq!(milliseconds("0.30000000000000004s"), Ok(300));
        assert_eq!(milliseconds("1.9999ms"), Ok(1));
        assert_eq!(milliseconds("0.0001s"), Ok(1));
        assert_eq!(milliseconds(&format!("0.{}1s", "0".repeat(60))), Ok(1));
    }

    #[test]
    fn format_uses_largest_exact_unit_up_to_hours() {
        for (millis, formatted) in [
            (75, "75ms"),
            (1_500, "1500ms"),
            (90_000, "90s"),
            (120_000, "2m"),
            (604_800_000, "168h"),
        ] {
            assert_eq!(format(millis), formatted);
            assert_eq!(milliseconds(formatted), Ok(millis));
        }
    }
}
