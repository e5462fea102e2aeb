//! Points in time, in ISO 8601 and in the variants that `date`, databases and languages print.

use jiff::{civil, fmt::temporal::Pieces};

/// Returns Unix milliseconds, rounded down. A time without a zone is ambiguous, and gives `None`.
#[must_use]
pub fn parse(text: &str) -> Option<i64> {
    let text = text.trim().to_ascii_uppercase();
    let (date, rest) = text.split_once(['T', ' ', '_'])?;
    let rest = rest.trim_start();
    let (clock, zone) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && !matches!(c, ':' | '.' | ','))?);
    let clock = clock.get(.."12:00:00.000".len()).unwrap_or(clock);
    let text = match zone.replace(char::is_whitespace, "").replace("GMT", "UTC").as_str() {
        "UTC" | "+0000UTC" => format!("{date}T{clock}Z"),
        zone if zone.starts_with(['Z', '+', '-']) => format!("{date}T{clock}{zone}"),
        // This includes `UTC+1`, because POSIX and common usage give it opposite signs.
        _ => return None,
    };
    // A `Timestamp` cannot hold the last day of the year 9999, which is a usual way to say never.
    let pieces = Pieces::parse(&text).ok()?;
    let offset = Some(pieces.to_numeric_offset()?.seconds()).filter(|seconds| seconds.abs() < 24 * 3_600)?;
    let local = pieces
        .date()
        .to_datetime(pieces.time()?)
        .duration_since(civil::date(1970, 1, 1).into());
    Some(i64::try_from(local.as_millis()).ok()? - i64::from(offset) * 1_000)
}

/// Like [`parse`], and also accepts Unix seconds with 10 digits, or milliseconds with 13.
#[must_use]
pub fn parse_or_unix(text: &str) -> Option<i64> {
    let Ok(number) = text.strip_prefix('@').unwrap_or(text).parse::<i64>() else {
        return parse(text);
    };
    match number.checked_ilog10()? + 1 {
        10 => Some(number * 1_000),
        13 => Some(number),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_needs_an_unambiguous_zone() {
        for text in [
            "2026-12-01 09:30 GMT",
            "20261201T103000+01",
            "2026-12-01T10:30:00.0009999999+01:00[Europe/Paris]",
            "@1796117400",
        ] {
            assert_eq!(parse_or_unix(text), Some(1_796_117_400_000), "{text}");
        }
        assert_eq!(parse("9999-12-31T23:59:59Z"), Some(253_402_300_799_000));
        for text in [
            "2026-12-01 09:30",
            "2026-12-01 09:30 15",
            "2026-12-01 09:30 +0100 UTC",
            "1796117400",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
