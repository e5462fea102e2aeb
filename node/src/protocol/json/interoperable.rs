//! Detects JSON that is grammatical, and so can be stored, but that strict parsers reject.

/// Nesting that leaves space for a page around the value within the 128 levels of `serde_json` and jq.
const MAX_DEPTH: usize = 120;
/// Digits up to which a number without an exponent fits a double.
const SAFE_DIGITS: usize = 308;

/// Whether valid JSON is free of unpaired surrogate escapes, numbers beyond the range of a double, and very deep nesting.
///
/// It runs for every JSON value of a page, so it scans the bytes once and allocates nothing.
pub(crate) fn is_interoperable(json: &str) -> bool {
    scan(json.as_bytes()).is_some()
}

fn scan(mut rest: &[u8]) -> Option<()> {
    let mut depth = 0_usize;
    while let Some((first, after)) = rest.split_first() {
        rest = match first {
            b'"' => skip_string(after)?,
            b'0'..=b'9' => skip_number(rest)?,
            b'[' | b'{' if depth == MAX_DEPTH => return None,
            b'[' | b'{' => {
                depth += 1;
                after
            }
            b']' | b'}' => {
                depth = depth.saturating_sub(1);
                after
            }
            _ => after,
        };
    }
    Some(())
}

/// Returns the text after the closing quote, or `None` if the string has an unpaired surrogate.
fn skip_string(mut rest: &[u8]) -> Option<&[u8]> {
    loop {
        rest = rest.get(rest.iter().position(|byte| matches!(byte, b'"' | b'\\'))?..)?;
        let length = match escaped_unit(rest) {
            Some(0xd800..0xdc00) if matches!(escaped_unit(rest.get(6..)?), Some(0xdc00..0xe000)) => 12,
            Some(0xd800..0xe000) => return None,
            None if rest.starts_with(b"\"") => return rest.get(1..),
            _ => 2,
        };
        rest = rest.get(length..)?;
    }
}

/// The UTF-16 code unit of a leading `\uXXXX`.
fn escaped_unit(text: &[u8]) -> Option<u16> {
    let digits = text.strip_prefix(b"\\u")?.get(..4)?;
    u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}

/// Returns the text after a leading number, or `None` if the number overflows a double.
fn skip_number(text: &[u8]) -> Option<&[u8]> {
    let end = text
        .iter()
        .position(|byte| !matches!(byte, b'0'..=b'9' | b'.' | b'e' | b'E' | b'+' | b'-'));
    let (number, rest) = text.split_at_checked(end.unwrap_or(text.len()))?;
    let is_small = number.len() <= SAFE_DIGITS && !number.iter().any(u8::is_ascii_alphabetic);
    (is_small || std::str::from_utf8(number).ok()?.parse::<f64>().ok()?.is_finite()).then_some(rest)
}
