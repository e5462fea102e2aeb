//! Converts a value to the text of a `textarea`, and back.
//!
//! A `textarea` turns every line ending into a line feed. Unchanged lines get their own ending back, and new lines the most common one.

use std::time::{Duration, Instant};

use serde::Deserialize;
use similar::{Algorithm, DiffTag};

use crate::{
    console::view::json,
    error::{Error, Result},
    output::bytes,
};

const MAX_TEXT_BYTES: usize = 1 << 20;
const MAX_BINARY_BYTES: usize = 256 << 10;
const BYTES_PER_LINE: usize = 16;
/// After this time a diff is still correct, but no longer minimal.
pub const DIFF_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Encoding {
    Text,
    /// Text that was valid JSON when the editor opened.
    Json,
    Hex,
}

/// The white space between the tokens of JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    Indented,
    Compact,
}

/// The current state of a record.
pub struct Stored {
    pub value: ::bytes::Bytes,
    /// The length of the value, also if only the headers were read.
    pub size: u64,
    pub kind: String,
    pub revision: u64,
    /// In RFC 3339.
    pub expires_at: Option<String>,
}

impl Stored {
    /// Whether a member accepts only JSON for this kind.
    pub fn requires_json(&self) -> bool {
        matches!(self.kind.as_str(), "json" | "list")
    }
}

#[derive(Clone, Deserialize)]
pub struct Draft {
    pub text: String,
    pub encoding: Encoding,
    /// The revision that the editor opened. It stays text, because JavaScript rounds large numbers.
    pub revision: String,
    /// A later revision that the user has agreed to overwrite. Only the review sends it, so a return to the editor withdraws it.
    pub overwrites: Option<String>,
}

impl Encoding {
    pub fn name(self) -> &'static str {
        match self {
            Encoding::Text => "text",
            Encoding::Json => "json",
            Encoding::Hex => "hex",
        }
    }

    /// Returns a value as the editor shows it.
    pub fn encode(self, value: &[u8]) -> String {
        match self {
            Encoding::Text | Encoding::Json => String::from_utf8_lossy(value).replace("\r\n", "\n").replace('\r', "\n"),
            Encoding::Hex => {
                let line = |chunk: &[u8]| chunk.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ") + "\n";
                value.chunks(BYTES_PER_LINE).map(line).collect()
            }
        }
    }
}

impl Draft {
    pub fn of(item: &Stored) -> Result<Self> {
        // HTML cannot carry NUL.
        let (encoding, limit) = match str::from_utf8(&item.value).ok().filter(|text| !text.contains('\0')) {
            Some(text) if item.requires_json() || json::is_document(text) => (Encoding::Json, MAX_TEXT_BYTES),
            Some(_) => (Encoding::Text, MAX_TEXT_BYTES),
            None => (Encoding::Hex, MAX_BINARY_BYTES),
        };
        if item.value.len() > limit {
            let size = bytes(item.value.len() as u64);
            let limit = bytes(limit as u64);
            return Err(Error::usage(format!(
                "the value has {size}, and the editor takes {limit}; download it, and write it with `kubectl kv put -f`"
            )));
        }
        Ok(Draft {
            text: encoding.encode(&item.value),
            encoding,
            revision: item.revision.to_string(),
            overwrites: None,
        })
    }

    /// Changes only the white space between tokens. Fails if the text is not JSON, or becomes too long for the editor.
    pub fn with_layout(self, layout: Layout) -> Result<Self> {
        json::validate(&self.text)?;
        let mut text = self.text.strip_suffix(self.text.trim_start()).unwrap_or_default().to_owned();
        let is_indented = layout == Layout::Indented;
        for token in json::tokens(&self.text) {
            text.extend(std::iter::repeat_n(' ', if is_indented { token.spaces } else { 0 }));
            text.push_str(token.text);
            text.extend((is_indented && token.ends_line && !token.rest.is_empty()).then_some('\n'));
            if text.len() > MAX_TEXT_BYTES {
                let limit = bytes(MAX_TEXT_BYTES as u64);
                return Err(Error::usage(format!(
                    "the formatted value exceeds the editor's limit of {limit}; edit it as it is"
                )));
            }
        }
        text.push_str(self.text.strip_prefix(self.text.trim_end()).unwrap_or_default());
        Ok(Draft { text, ..self })
    }

    pub fn is_based_on(&self, item: &Stored) -> bool {
        self.revision == item.revision.to_string()
    }

    pub fn may_replace(&self, item: &Stored) -> bool {
        self.is_based_on(item) || self.overwrites == Some(item.revision.to_string())
    }

    /// Returns the value that replaces `original`.
    pub fn to_bytes(&self, original: &[u8]) -> Result<Vec<u8>> {
        match self.encoding {
            Encoding::Hex => parse_hex(&self.text),
            Encoding::Text | Encoding::Json => Ok(restore_line_endings(&String::from_utf8_lossy(original), &self.text).into_bytes()),
        }
    }
}

pub fn parse_hex(text: &str) -> Result<Vec<u8>> {
    let mut value = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let invalid = || {
            Error::usage(format!(
                "line {} of the value is not hex; write each byte as two digits, such as 0f",
                index + 1
            ))
        };
        for word in line.split_whitespace() {
            let digits = word.strip_prefix("0x").unwrap_or(word).chars().map(|digit| digit.to_digit(16));
            for pair in digits.collect::<Vec<_>>().chunks(2) {
                let [Some(high), Some(low)] = pair else { return Err(invalid()) };
                value.push((high * 16 + low) as u8);
            }
        }
    }
    Ok(value)
}

/// Splits text into lines and their endings. The last line has no ending, and may be empty.
fn split_lines(mut text: &str) -> (Vec<&str>, Vec<&str>) {
    let mut lines = Vec::new();
    let mut endings = Vec::new();
    while let Some(end) = text.find(['\r', '\n']) {
        let (line, rest) = text.split_at(end);
        let (ending, rest) = rest.split_at(if rest.starts_with("\r\n") { 2 } else { 1 });
        lines.push(line);
        endings.push(ending);
        text = rest;
    }
    lines.push(text);
    (lines, endings)
}

fn restore_line_endings(original: &str, edited: &str) -> String {
    let (old_lines, old_endings) = split_lines(original);
    let (new_lines, _) = split_lines(edited);
    let frequency = |ending: &&str| old_endings.iter().filter(|other| *other == ending).count();
    let common = ["\r", "\r\n", "\n"].into_iter().max_by_key(frequency).unwrap_or("\n");
    if frequency(&common) == old_endings.len() {
        return new_lines.join(common);
    }
    let mut text = String::with_capacity(edited.len());
    let deadline = Some(Instant::now() + DIFF_TIMEOUT);
    for operation in similar::capture_diff_slices_deadline(Algorithm::Myers, &old_lines, &new_lines, deadline) {
        let (tag, mut old_range, new_range) = operation.as_tag_tuple();
        if tag == DiffTag::Delete {
            continue;
        }
        for index in new_range {
            let line = new_lines.get(index).copied().unwrap_or_default();
            let ending = old_range.next().and_then(|old| old_endings.get(old)).copied().unwrap_or(common);
            text.push_str(line);
            if index + 1 < new_lines.len() {
                // CR and then LF would read as one ending, and the empty line between them would be lost.
                text.push_str(if ending == "\n" && text.ends_with('\r') { "\r" } else { ending });
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unchanged_draft_has_the_original_bytes() {
        for value in [
            &b""[..],
            b"\n",
            b"a\r\nb\r\n",
            b"a\rb\nc\r\n\r\rd",
            b"\xef\xbb\xbfa\n\r",
            b"\0\xff\r\n",
        ] {
            let item = Stored {
                value: value.to_vec().into(),
                size: value.len() as u64,
                kind: "bytes".to_owned(),
                revision: 1,
                expires_at: None,
            };
            assert_eq!(Draft::of(&item).unwrap().to_bytes(value).unwrap(), value);
        }
    }

    #[test]
    fn edit_keeps_the_ending_of_each_line() {
        for (original, edited, expected) in [
            ("a\r\nb\r\n", "a\nnew\nb\n", "a\r\nnew\r\nb\r\n"),
            ("a\r\nb\nc\r\nd", "a\nB\nc\nd\ne", "a\r\nB\nc\r\nd\r\ne"),
            ("a\nb\r\nc\n", "b\nc", "b\r\nc"),
            ("a", "a\nb", "a\nb"),
            ("a\rb\nc\n", "a\n\nb\nc\n", "a\r\rb\nc\n"),
        ] {
            assert_eq!(restore_line_endings(original, edited), expected);
        }
    }

    #[test]
    fn hex_takes_whole_bytes_only() {
        assert_eq!(parse_hex(" 00 Ff\r\n0xcafe ").unwrap(), [0, 255, 0xca, 0xfe]);
        for text in ["00\n0 0", "00\nzz", "00\n+1", "00\néé"] {
            assert!(parse_hex(text).unwrap_err().message.starts_with("line 2"), "{text}");
        }
    }
}
