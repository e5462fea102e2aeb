//! Shows a value as text, JSON or hex.

use maud::{Html, html};

use super::{json, units};
use crate::{
    console::route::ValueFormat,
    output::{escape, escape_json},
};

const MAX_TEXT_BYTES: usize = 64 << 10;
const MAX_HEX_BYTES: usize = 16 << 10;
const MAX_LINES: usize = 2_000;
const BYTES_PER_ROW: usize = 16;

/// Returns the formats that can show a value, with the best one last.
pub fn formats(value: &[u8]) -> Vec<ValueFormat> {
    let Ok(text) = str::from_utf8(value) else {
        return vec![ValueFormat::Hex];
    };
    if text.contains('\0') {
        vec![ValueFormat::Text, ValueFormat::Hex]
    } else if json::is_document(text) {
        vec![ValueFormat::Hex, ValueFormat::Text, ValueFormat::Json]
    } else {
        vec![ValueFormat::Hex, ValueFormat::Text]
    }
}

/// Shows the start of a long value, and says so. `format` must be one of [`formats`].
pub fn render(value: &[u8], format: ValueFormat) -> Html {
    let text = str::from_utf8(value).unwrap_or_default();
    let text = text.get(..text.floor_char_boundary(MAX_TEXT_BYTES)).unwrap_or_default();
    let (lines, shown) = match format {
        ValueFormat::Text => text_lines(text),
        ValueFormat::Json => json_lines(text),
        ValueFormat::Hex => hex_lines(value),
    };
    html! {
        .code.(format.label().to_lowercase()) #value tabindex="0" role="group" aria-label="Value" {
            @for line in lines { div { (line) } }
        }
        @if shown < value.len() {
            p.footnote {
                "Showing the first " (units::size(shown as u64)) " of " (units::size(value.len() as u64)) ". Download it to see the rest."
            }
        }
    }
}

/// Returns the lines, and the number of bytes that they cover.
fn text_lines(text: &str) -> (Vec<Html>, usize) {
    let lines = || text.split_inclusive('\n').take(MAX_LINES);
    let render = |line: &str| {
        let parts = line.strip_suffix('\n').unwrap_or(line).split_inclusive(['\r', '\t']);
        html! { @for part in parts {
            (escape(part.trim_end_matches(['\r', '\t'])))
            @if part.ends_with('\t') { "\t" } @else if part.ends_with('\r') { span.control { "\\r" } }
        } }
    };
    (lines().map(render).collect(), lines().map(str::len).sum())
}

fn hex_lines(value: &[u8]) -> (Vec<Html>, usize) {
    let shown = value.get(..MAX_HEX_BYTES).unwrap_or(value);
    let render = |(row, bytes): (usize, &[u8])| {
        let half = |half: &[u8]| half.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().join(" ");
        let digits = bytes.chunks(BYTES_PER_ROW / 2).map(half).collect::<Vec<_>>().join("  ");
        let printable = |byte: &u8| if (b' '..=b'~').contains(byte) { char::from(*byte) } else { '·' };
        html! {
            span.offset { (format!("{:06x}", row * BYTES_PER_ROW)) }
            span { (format!("{digits:48}")) }
            span.ascii { (bytes.iter().map(printable).collect::<String>()) }
        }
    };
    (shown.chunks(BYTES_PER_ROW).enumerate().map(render).collect(), shown.len())
}

fn json_lines(text: &str) -> (Vec<Html>, usize) {
    let mut lines = Vec::new();
    let mut line = Vec::new();
    for token in json::tokens(text) {
        let class = match token.text.as_bytes().first() {
            Some(b'"') if token.rest.starts_with(':') => Some("name"),
            Some(b'"') => Some("string"),
            Some(b'-' | b'0'..=b'9') => Some("digits"),
            Some(b'a'..=b'z') => Some("literal"),
            _ => None,
        };
        line.push(html! { (" ".repeat(token.spaces)) @match class {
            Some(class) => span class=(class) { (escape_json(token.text)) },
            None => (token.text),
        } });
        if token.ends_line {
            lines.push(html! { @for part in line.drain(..) { (part) } });
        }
        if lines.len() == MAX_LINES {
            return (lines, text.len() - token.rest.len());
        }
    }
    (lines, text.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_indented_with_its_tokens_unchanged() {
        let (lines, shown) = json_lines(r#" {"a\\":[12345678901234567890.10, {}],"<b>":"\",", "c":null} "#);
        let without_tags = |line: &Html| {
            line.clone()
                .into_string()
                .split(['<', '>'])
                .step_by(2)
                .collect::<String>()
                .replace("&quot;", "'")
        };
        let expected = [
            "{",
            r"  'a\\': [",
            "    12345678901234567890.10,",
            "    {}",
            "  ],",
            r"  '&lt;b&gt;': '\',',",
            "  'c': null",
            "}",
        ];
        assert_eq!(lines.iter().map(without_tags).collect::<Vec<_>>(), expected);
        assert_eq!(shown, 61);
    }

    #[test]
    fn long_value_is_cut_with_a_note() {
        let value = format!("[\"{}\"]", "é".repeat(MAX_TEXT_BYTES));
        for format in formats(value.as_bytes()) {
            assert!(
                render(value.as_bytes(), format).into_string().contains("Showing the first"),
                "{format:?}"
            );
        }
        assert!(!render(b"[1]\n", ValueFormat::Json).into_string().contains("Showing the first"));
    }
}
