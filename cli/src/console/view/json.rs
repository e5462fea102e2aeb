//! Validates and lays out JSON. It is split into tokens and never converted, so digits, escapes and the order of fields stay as written.

use serde::de::IgnoredAny;

use crate::error::{Error, Result};

const MAX_INDENT: usize = 32;

/// A token, and its place in the indented document.
pub struct Token<'a> {
    pub text: &'a str,
    /// The number of spaces before it.
    pub spaces: usize,
    pub ends_line: bool,
    /// The input from the next token on.
    pub rest: &'a str,
}

/// Whether the text is a valid object or array.
pub fn is_document(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[']) && validate(text).is_ok()
}

/// The error has the line and the column in characters. The script moves the caret there.
pub fn validate(text: &str) -> Result<()> {
    let Err(error) = serde_json::from_str::<IgnoredAny>(text) else {
        return Ok(());
    };
    let number = error.line();
    let message = error.to_string();
    let line = text.lines().nth(number.saturating_sub(1)).unwrap_or_default();
    let column = line.char_indices().take_while(|(index, _)| *index < error.column()).count().max(1);
    let cause = message.split(" at line ").next().unwrap_or_default();
    Err(Error::usage(format!(
        "the value is not valid JSON: {cause}; correct line {number}, column {column}"
    )))
}

/// Splits valid JSON, or the start of it.
pub fn tokens(text: &str) -> impl Iterator<Item = Token<'_>> {
    let mut rest = text.trim_start();
    let mut depth = 0_usize;
    let mut next_spaces = 0;
    std::iter::from_fn(move || {
        let (text, after) = (!rest.is_empty()).then(|| split_token(rest))?;
        rest = after.trim_start();
        let opens = matches!(text, "{" | "[");
        let is_last = rest.starts_with(['}', ']']);
        depth = (depth + usize::from(opens)).saturating_sub(usize::from(is_last));
        let spaces = next_spaces;
        // An empty object or array stays on one line.
        let ends_line = text == "," || opens != is_last || rest.is_empty();
        next_spaces = if ends_line {
            2 * depth.min(MAX_INDENT)
        } else {
            usize::from(text == ":")
        };
        Some(Token {
            text,
            spaces,
            ends_line,
            rest,
        })
    })
}

/// Splits off the first token of text that starts with one. A string may lack its end.
fn split_token(text: &str) -> (&str, &str) {
    let end = if text.starts_with('"') {
        let mut is_escaped = false;
        let closing = text.bytes().skip(1).position(|byte| {
            let is_closing = byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            is_closing
        });
        closing.map(|position| position + 2)
    } else {
        text.find(|character| "{}[],: \t\r\n".contains(character)).map(|end| end.max(1))
    };
    text.split_at(end.unwrap_or(text.len()))
}
