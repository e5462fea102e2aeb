//! Parses and formats numbers as Redis does.

use crate::error::Error;

/// The decimal places of the result of INCRBYFLOAT.
const PLACES: u32 = 17;
const MAX_FLOAT_BYTES: usize = 5 << 10;

/// Parses an integer in canonical form: no plus sign, spaces or leading zeros.
pub fn parse_integer(text: &[u8]) -> Result<i64, Error> {
    let is_canonical = text.len() <= 20 && matches!(text, [b'0'] | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    let number = is_canonical.then(|| parse(text)).flatten();
    number.ok_or_else(|| Error::new("value is not an integer or out of range"))
}

/// Parses a decimal number or an infinity. Rejects NaN, and numbers that overflow or that underflow to zero.
pub fn parse_float(text: &[u8]) -> Result<f64, Error> {
    let mut mantissa = text.iter().take_while(|byte| !matches!(byte, b'e' | b'E'));
    let number = (text.len() < MAX_FLOAT_BYTES).then(|| parse::<f64>(text)).flatten();
    number
        .filter(|number| !number.is_nan())
        .filter(|number| (number.is_finite() && *number != 0.0) || !mantissa.any(|byte| matches!(byte, b'1'..=b'9')))
        .ok_or_else(|| Error::new("value is not a valid float"))
}

pub fn parse<T: std::str::FromStr>(text: &[u8]) -> Option<T> {
    str::from_utf8(text).ok()?.parse().ok()
}

/// Formats a number like `%.17g` in C.
pub fn format_double(number: f64) -> String {
    if number.fract() == 0.0 && number.abs() < 1e15 {
        return number.to_string();
    }
    let scientific = format!("{number:.16e}");
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return scientific.to_ascii_lowercase();
    };
    match exponent.parse::<isize>().unwrap_or_default() {
        exponent @ -4..17 => trim_fraction(&format!("{number:.*}", exponent.abs_diff(16))).to_owned(),
        exponent => format!("{}e{exponent:+03}", trim_fraction(mantissa)),
    }
}

pub fn add_integers(left: i64, right: i64) -> Result<i64, Error> {
    left.checked_add(right)
        .ok_or_else(|| Error::new("increment or decrement would overflow"))
}

/// Adds two numbers for INCRBYFLOAT and HINCRBYFLOAT.
///
/// Redis uses `long double`, in which 0.1 + 0.2 prints as 0.3. Decimal arithmetic gives that result too, and covers sums up to 10^21.
pub fn add_floats(left: &[u8], right: &[u8]) -> Result<String, Error> {
    let approximate = parse_float(left)? + parse_float(right)?;
    if !approximate.is_finite() {
        return Err(Error::new("increment would produce NaN or Infinity"));
    }
    let Some(sum) = fixed_point(left).and_then(|left| left.checked_add(fixed_point(right)?)) else {
        return Ok(approximate.to_string());
    };
    let sign = if sum < 0 { "-" } else { "" };
    let units = sum.unsigned_abs();
    let one = 10_u128.pow(PLACES);
    Ok(trim_fraction(&format!("{sign}{}.{:02$}", units / one, units % one, PLACES as usize)).to_owned())
}

/// Converts a valid float to the nearest multiple of 10^-[`PLACES`]. Returns `None` on overflow.
fn fixed_point(text: &[u8]) -> Option<i128> {
    let text = str::from_utf8(text).ok()?;
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
    let shift = i32::from(exponent.parse::<i16>().ok()?) + PLACES as i32 - i32::try_from(fraction.len()).ok()?;
    match 10_i128.checked_pow(shift.unsigned_abs()) {
        scale if shift >= 0 => digits.checked_mul(scale?),
        Some(scale) => Some(digits.checked_add(digits.signum() * (scale / 2))? / scale),
        None => Some(0),
    }
}

pub fn trim_fraction(text: &str) -> &str {
    if text.contains('.') {
        text.trim_end_matches('0').trim_end_matches('.')
    } else {
        text
    }
}
