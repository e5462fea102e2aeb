//! Embeds JSON in responses. Keeps it on one line for NDJSON and server-sent events, and detects JSON that is grammatical, and so can be
//! stored, but that strict parsers reject.

use serde::Serialize;

use crate::protocol::sink::Sink;

/// A sink that keeps JSON on one line. Each `put` must consist of whole UTF-8 characters.
///
/// CR and LF can only be white space between tokens, and become a space. U+0085, U+2028 and U+2029 can only be inside strings, and are
/// escaped: Python's `splitlines`, httpx and Java's `Scanner` split lines at them.
pub struct OneLine<S>(pub(crate) S);

impl<S: Sink> Sink for OneLine<S> {
    fn put(&mut self, bytes: &[u8]) {
        let mut rest = bytes;
        while let Some((before, replacement, after)) = split_at_break(rest) {
            self.0.put(before);
            self.0.put(replacement.as_bytes());
            rest = after;
        }
        self.0.put(rest);
    }

    /// Base64 has no line breaks.
    fn put_base64(&mut self, bytes: &[u8]) {
        self.0.put_base64(bytes);
    }
}

/// Encodes a value as one line, with its line feed.
pub fn to_line(value: &impl Serialize) -> Vec<u8> {
    let mut line = Vec::new();
    OneLine(&mut line).put_json(value);
    line.push(b'\n');
    line
}

/// Whether a parser gets exactly these bytes back when they are a member's value on a line. It drops surrounding white space.
pub fn embeds_verbatim(json: &[u8]) -> bool {
    json.trim_ascii().len() == json.len() && split_at_break(json).is_none()
}

/// The text before the first line break, the replacement of the break, and the text after it.
fn split_at_break(json: &[u8]) -> Option<(&[u8], &'static str, &[u8])> {
    let mut candidates = json
        .iter()
        .enumerate()
        .filter(|(_, byte)| matches!(byte, b'\n' | b'\r' | 0xc2 | 0xe2));
    candidates.find_map(|(offset, _)| {
        let (before, rest) = json.split_at_checked(offset)?;
        match rest {
            [b'\n' | b'\r', after @ ..] => Some((before, " ", after)),
            [0xc2, 0x85, after @ ..] => Some((before, "\\u0085", after)),
            [0xe2, 0x80, 0xa8, after @ ..] => Some((before, "\\u2028", after)),
            [0xe2, 0x80, 0xa9, after @ ..] => Some((before, "\\u2029", after)),
            _ => None,
        }
    })
}

/// Nesting that leaves space for a page around the value within the 128 levels of `serde_json` and jq.
const MAX_DEPTH: usize = 120;
/// Digits up to which a number without an exponent fits a double.
const SAFE_DIGITS: usize = 308;

/// Whether valid JSON is free of unpaired surrogate escapes, numbers beyond the range of a double, and very deep nesting.
///
/// It runs for every JSON value of a page, so it scans the bytes once and allocates nothing.
pub fn is_interoperable(json: &str) -> bool {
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
