//! Streams a JSON document of any size, for the formats that hold all records in one.

use std::{
    collections::BTreeMap,
    io::{self, Write},
};

use base64::{
    Engine, alphabet,
    engine::general_purpose::{GeneralPurpose, PAD},
};
use serde_json::Value;
use struson::{
    reader::{JsonReader, JsonReaderPosition, JsonStreamReader, ReaderError, ReaderSettings, SyntaxErrorKind, TransferError},
    writer::{JsonStreamWriter, JsonWriter},
};

use super::text::{NOT_UTF8, Text, read_error};
use crate::{
    error::{Error, Result},
    import::{
        record::{Invalid, Position},
        sink::Sink,
    },
};

pub type Tokens<'a> = JsonStreamReader<Text<'a>>;

/// The fields of an entry of another store, by their names in lower case.
pub type Fields = BTreeMap<String, Value>;

pub fn open(text: Text<'_>) -> Tokens<'_> {
    JsonStreamReader::new_custom(text, settings())
}

/// Opens text that may hold one document after another.
pub fn open_sequence(text: Text<'_>) -> Tokens<'_> {
    let settings = ReaderSettings {
        allow_multiple_top_level: true,
        ..settings()
    };
    JsonStreamReader::new_custom(text, settings)
}

fn settings() -> ReaderSettings {
    ReaderSettings {
        track_path: false,
        // Numbers are copied as text. The depth is above that of a valid value, so that only its record is refused.
        restrict_number_values: false,
        max_nesting_depth: Some(10_000),
        ..ReaderSettings::default()
    }
}

/// Returns the next value as compact JSON with all its digits, or `None` if it is longer than `max_bytes`.
pub fn next_value(tokens: &mut Tokens<'_>, max_bytes: usize) -> Result<Option<Vec<u8>>> {
    let mut buffer = BoundedBuffer {
        bytes: Vec::new(),
        max_bytes,
    };
    let mut writer = JsonStreamWriter::new(&mut buffer);
    tokens.transfer_to(&mut writer).map_err(|error| match error {
        TransferError::ReaderError(error) => error.into(),
        TransferError::WriterError(error) => Error::other(error),
    })?;
    writer.finish_document().map_err(Error::other)?;
    Ok(Some(buffer.bytes).filter(|bytes| bytes.len() <= max_bytes))
}

/// Returns `None` if the next value is not an integer.
pub fn next_integer(tokens: &mut Tokens<'_>) -> Result<Option<i128>> {
    let json = next_value(tokens, 64)?.unwrap_or_default();
    Ok(integer(&serde_json::from_slice(&json).unwrap_or_default()))
}

/// Also accepts a string, which is how etcd's HTTP gateway writes 64-bit numbers, and `3.0`.
pub fn integer(value: &Value) -> Option<i128> {
    value.to_string().trim_matches('"').trim_end_matches(".0").parse().ok()
}

/// Passes each element of an array to `each`, and returns their number.
pub fn each_element(
    tokens: &mut Tokens<'_>,
    sink: &mut Sink,
    mut each: impl FnMut(&mut Sink, Position, &[u8]) -> Result<()>,
) -> Result<u64> {
    let mut number = 0;
    tokens.begin_array()?;
    while tokens.has_next()? {
        number += 1;
        match next_value(tokens, sink.rules.max_entry_bytes())? {
            Some(json) => each(sink, Position::Entry(number), &json)?,
            None => sink.refuse(Position::Entry(number), Invalid::without_key(sink.rules.too_large()))?,
        }
    }
    tokens.end_array()?;
    Ok(number)
}

pub fn fields(json: &[u8]) -> std::result::Result<Fields, Invalid> {
    let fields: Fields = serde_json::from_slice(json).map_err(|_| Invalid::without_key("an entry must be a JSON object"))?;
    let length = fields.len();
    let fields: Fields = fields.into_iter().map(|(name, value)| (name.to_lowercase(), value)).collect();
    Some(fields)
        .filter(|fields| fields.len() == length)
        .ok_or_else(|| Invalid::without_key("a field occurs twice; remove one"))
}

/// Decodes as Go does, and so Consul: line breaks and unused bits are ignored.
pub fn decode_base64(text: &str) -> Option<Vec<u8>> {
    static ENGINE: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, PAD.with_decode_allow_trailing_bits(true));
    ENGINE.decode(text).or_else(|_| ENGINE.decode(text.replace(['\r', '\n'], ""))).ok()
}

/// Removes a field and decodes it. An absent field and `null` are empty.
pub fn take_base64(fields: &mut Fields, name: &str) -> std::result::Result<Vec<u8>, String> {
    let decoded = match fields.remove(name) {
        None | Some(Value::Null) => Some(Vec::new()),
        Some(value) => value.as_str().and_then(decode_base64),
    };
    decoded.ok_or_else(|| format!("the {name} is not base64; import the program's output unchanged"))
}

/// Reports the fields that are left and have no known meaning.
pub fn remark_unknown(fields: &Fields, known: &[&str], sink: &mut Sink) {
    for name in fields.keys().filter(|name| !known.contains(&name.as_str())) {
        sink.remark(&format!("the field {name:.60} is not imported"));
    }
}

/// Discards what is written after `max_bytes`.
struct BoundedBuffer {
    bytes: Vec<u8>,
    max_bytes: usize,
}

impl Write for BoundedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.bytes.len() <= self.max_bytes {
            self.bytes.extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl From<ReaderError> for Error {
    fn from(error: ReaderError) -> Self {
        let (cause, location) = match error {
            ReaderError::SyntaxError(error) => (Error::usage(describe(error.kind)), error.location),
            ReaderError::IoError { error, location } if error.kind() == io::ErrorKind::InvalidData => (Error::usage(NOT_UTF8), location),
            ReaderError::IoError { error, location } => (read_error(error), location),
            ReaderError::UnexpectedValueType {
                expected,
                actual,
                location,
            } => {
                let types = format!("{actual} instead of {expected}").to_lowercase();
                (Error::usage(format!("the JSON has the type {types}; check --from")), location)
            }
            error => return Error::usage(error),
        };
        cause.context(line_and_column(&location))
    }
}

fn line_and_column(location: &JsonReaderPosition) -> String {
    let (line, column) = location.line_pos.map_or((0, 0), |position| (position.line, position.column));
    format!("line {}, column {}", line + 1, column + 1)
}

fn describe(kind: SyntaxErrorKind) -> String {
    match kind {
        SyntaxErrorKind::IncompleteDocument => "the JSON is cut off; copy or export the file again".to_owned(),
        SyntaxErrorKind::TrailingData => "text follows the JSON document; remove it, or import each document by itself".to_owned(),
        SyntaxErrorKind::MalformedJson => {
            "this is not JSON; put text, NaN and Infinity in double quotes, and remove anything else".to_owned()
        }
        SyntaxErrorKind::CommentsNotEnabled => "JSON has no comments; remove this one".to_owned(),
        SyntaxErrorKind::TrailingCommaNotEnabled => "JSON has no comma after the last element; remove it".to_owned(),
        kind => {
            let words: String = kind
                .to_string()
                .chars()
                .flat_map(|letter| letter.is_uppercase().then_some(' ').into_iter().chain([letter]))
                .collect();
            format!("this is not valid JSON:{}", words.to_lowercase().replace("json", "JSON"))
        }
    }
}
