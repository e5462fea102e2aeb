//! Reads whole numbers as spreadsheets and JSON libraries write them: `1.800E+03`, `1,8E+03`, `1.8e3` or `1800.0`.

/// Returns `None` for a fraction, a negative number and an overflow. No digit is rounded.
pub fn whole(text: &str) -> Option<u64> {
    let (mantissa, exponent, separators) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, exponent.parse::<i16>().ok()?, &['.', ','][..]),
        // Without an exponent, a comma may separate thousands.
        None => (text, 0, &['.'][..]),
    };
    let (integer, fraction) = mantissa.split_once(separators).unwrap_or((mantissa, ""));
    let digits = format!("{integer}{fraction}");
    if integer.is_empty() || mantissa.ends_with(separators) || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let significant = digits.trim_end_matches('0');
    if significant.is_empty() {
        return Some(0);
    }
    let zeros = integer.len().checked_add_signed(exponent.into())?.checked_sub(significant.len())?;
    significant
        .parse::<u64>()
        .ok()?
        .checked_mul(10_u64.checked_pow(zeros.try_into().ok()?)?)
}

/// Rewrites a whole number as digits, and leaves any other text unchanged.
pub fn plain(text: &str) -> String {
    whole(text).map_or_else(|| text.to_owned(), |number| number.to_string())
}
