//! JSON for line-based formats (NDJSON, server-sent events).

use std::io::{self, Write};

/// A writer that keeps JSON on one line. Each `write` must consist of whole UTF-8 characters.
///
/// CR and LF can only be white space between tokens, and become a space. U+0085, U+2028 and U+2029 can only be inside strings, and are
/// escaped: Python's `splitlines`, httpx and Java's `Scanner` split lines at them.
pub(crate) struct OneLine<W>(pub(crate) W);

impl<W: Write> Write for OneLine<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut rest = bytes;
        while let Some((before, replacement, after)) = split_at_break(rest) {
            self.0.write_all(before)?;
            self.0.write_all(replacement.as_bytes())?;
            rest = after;
        }
        self.0.write_all(rest)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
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
