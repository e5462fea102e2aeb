//! Parses and formats Kubernetes quantities of bytes: `16Ki`, `1.5Gi`, `1e9`, `1048576`.
//!
//! A fraction needs a unit, and is rounded up to a whole byte as in Kubernetes. Signs and the milli suffix are rejected.

use crate::{UnitError, decimal::Decimal};

const MALFORMED: &str = "is not a quantity: write a whole number of bytes, or a number with a unit, such as 65536, 64Ki, 500M or 1.5Gi";
const TOO_LARGE: &str = "is too large: a quantity is at most 15Ei";

/// Parses a quantity into bytes.
///
/// # Errors
/// Fails unless `text` is a non-negative quantity that fits in 64 bits.
pub fn parse(text: &str) -> Result<u64, UnitError> {
    let error = |problem| UnitError {
        text: text.to_owned(),
        problem,
    };
    let malformed = || error(MALFORMED);
    let too_large = || error(TOO_LARGE);
    let (number, unit) = Decimal::split(text).ok_or_else(malformed)?;
    let factor: u64 = match unit {
        "" if number.has_fraction() => return Err(malformed()),
        "" => 1,
        "k" => 1_000,
        "M" => 1_000_000,
        "G" => 1_000_000_000,
        "T" => 1_000_000_000_000,
        "P" => 1_000_000_000_000_000,
        "E" => 1_000_000_000_000_000_000,
        "Ki" => 1 << 10,
        "Mi" => 1 << 20,
        "Gi" => 1 << 30,
        "Ti" => 1 << 40,
        "Pi" => 1 << 50,
        "Ei" => 1 << 60,
        exponent => {
            let power = exponent
                .strip_prefix(['e', 'E'])
                .map(|power| power.strip_prefix('+').unwrap_or(power))
                .filter(|power| !power.is_empty() && power.chars().all(|c| c.is_ascii_digit()))
                .ok_or_else(malformed)?;
            let power = power.parse().map_err(|_| too_large())?;
            10_u64.checked_pow(power).ok_or_else(too_large)?
        }
    };
    let scaled = number.times(factor).ok_or_else(too_large)?;
    u64::try_from(scaled.floor.saturating_add(u128::from(scaled.has_remainder))).map_err(|_| too_large())
}

/// Formats bytes with the largest binary unit that divides them: 1073741824 is `1Gi`.
#[must_use]
pub fn format(bytes: u64) -> String {
    let units = [(60, "Ei"), (50, "Pi"), (40, "Ti"), (30, "Gi"), (20, "Mi"), (10, "Ki")];
    match units.iter().find(|(shift, _)| bytes != 0 && bytes.trailing_zeros() >= *shift) {
        Some((shift, unit)) => format!("{}{unit}", bytes >> shift),
        None => bytes.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_unit_has_its_factor() {
        for (text, bytes) in [
            ("0", 0),
            ("1048576", 1_048_576),
            ("16Ki", 16_384),
            ("64Mi", 67_108_864),
            ("10Gi", 10_737_418_240),
            ("2Ti", 2_199_023_255_552),
            ("1Pi", 1 << 50),
            ("15Ei", 15 << 60),
            ("1k", 1_000),
            ("5M", 5_000_000),
            ("2G", 2_000_000_000),
            ("3T", 3_000_000_000_000),
            ("1P", 1_000_000_000_000_000),
            ("18E", 18_000_000_000_000_000_000),
            ("12e6", 12_000_000),
            ("1E3", 1_000),
            ("1e+06", 1_000_000),
            ("1.5Gi", 1_610_612_736),
            ("0.5Mi", 524_288),
            (".5k", 500),
            ("2.5e3", 2_500),
            ("1.1G", 1_100_000_000),
            ("1.1Gi", 1_181_116_007),
            ("0.0001k", 1),
        ] {
            assert_eq!(parse(text), Ok(bytes), "{text}");
        }
    }

    #[test]
    fn malformed_quantity_is_rejected_and_quoted() {
        for text in [
            "", "Gi", "-1", "+1", "1.5", "1.Gi", "1,5Gi", "1.2.3Gi", "1 Gi", "1ki", "10gi", "10KB", "10Kii", "500m", "1e", "1e-3", "0x10",
            "１Gi",
        ] {
            let error = parse(text).unwrap_err();
            assert_eq!(error.problem(), MALFORMED, "{text}");
            assert!(error.to_string().starts_with(&format!("`{text}` is not a quantity")));
        }
    }

    #[test]
    fn overflow_is_reported_as_too_large() {
        for text in ["16Ei", "99999999999999999999", "1e20", "1e4294967296", "19E"] {
            assert_eq!(parse(text).unwrap_err().problem(), TOO_LARGE, "{text}");
        }
    }

    #[test]
    fn format_uses_largest_exact_unit() {
        for (bytes, formatted) in [
            (0, "0"),
            (1, "1"),
            (1_000, "1000"),
            (1 << 10, "1Ki"),
            (1536, "1536"),
            (3 << 29, "1536Mi"),
            (1 << 60, "1Ei"),
        ] {
            assert_eq!(format(bytes), formatted);
            assert_eq!(parse(formatted), Ok(bytes));
        }
    }
}
