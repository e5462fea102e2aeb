//! JSON for line-based formats (NDJSON, server-sent events).

use serde::Serialize;

use crate::protocol::sink::Sink;

/// A sink that keeps JSON on one line. Each `put` must consist of whole UTF-8 characters.
///
/// CR and LF can only be white space between tokens, and become a space. U+0085, U+2028 and U+2029 can only be inside strings, and are
/// escaped: Python's `splitlines`, httpx and Java's `Scanner` split lines at them.
pub(crate) struct OneLine<S>(pub(crate) S);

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
pub(crate) fn to_line(value: &impl Serialize) -> Vec<u8> {
    let mut line = Vec::new();
    OneLine(&mut line).put_json(value);
    line.push(b'\n');
    line
}

/// Whether a parser gets exactly these bytes back when they are a member's value on a line. It drops surrounding white space.
pub(crate) fn embeds_verbatim(json: &[u8]) -> bool {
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
