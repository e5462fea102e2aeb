//! Parses the beginning of a JSON file, which may end anywhere, for the detection of its format.

use serde_json::{Map, Value};
use struson::reader::{JsonReader, ValueType};

use super::tokens::{self, Tokens};

/// The last character of a string that continues after the sample.
pub const CUT: char = '\u{FFFF}';
/// Above DynamoDB's 32 levels, each of which takes two in JSON.
const MAX_DEPTH: usize = 80;

/// Returns the top-level values up to the end of `head`, or up to a syntax error. Every number is 0.
pub fn documents(head: &[u8]) -> Vec<Value> {
    let text = format!("{}{CUT}\"", String::from_utf8_lossy(head));
    let mut tokens = tokens::open_sequence(Box::new(text.as_bytes()));
    let mut documents = Vec::new();
    loop {
        let mut document = None;
        let is_whole = read(&mut tokens, &mut document, 0).is_some();
        documents.extend(document);
        if !is_whole || !tokens.has_next().unwrap_or(false) {
            return documents;
        }
    }
}

/// Returns `None` at an error, and leaves in `value` what precedes the error.
fn read(tokens: &mut Tokens<'_>, value: &mut Option<Value>, depth: usize) -> Option<()> {
    match tokens.peek().ok()? {
        ValueType::Object if depth < MAX_DEPTH => {
            tokens.begin_object().ok()?;
            while tokens.has_next().ok()? {
                let name = tokens.next_name_owned().ok()?;
                let mut field = None;
                let result = read(tokens, &mut field, depth + 1);
                let field = field?;
                value.get_or_insert_with(|| Map::new().into()).as_object_mut()?.insert(name, field);
                result?;
            }
            value.get_or_insert_with(|| Map::new().into());
            tokens.end_object().ok()
        }
        ValueType::Array if depth < MAX_DEPTH => {
            let elements = value.insert(Value::Array(Vec::new())).as_array_mut()?;
            tokens.begin_array().ok()?;
            while tokens.has_next().ok()? {
                let mut element = None;
                let result = read(tokens, &mut element, depth + 1);
                elements.extend(element);
                result?;
            }
            tokens.end_array().ok()
        }
        ValueType::String => {
            // The sample may end within an escape sequence.
            *value = Some(CUT.to_string().into());
            tokens.next_string().ok().map(|text| *value = Some(text.into()))
        }
        ValueType::Boolean => tokens.next_bool().ok().map(|flag| *value = Some(flag.into())),
        other => {
            *value = Some(if other == ValueType::Number { 0.into() } else { Value::Null });
            tokens.skip_value().ok()
        }
    }
}

/// Returns the fields of an object, and none of another value.
pub fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Returns the first element of an array, or else the value itself.
pub fn first(value: &Value) -> &Value {
    value.get(0).unwrap_or(value)
}

/// Follows names that are joined by `.`, in any letter case, and through the first element of each array.
pub fn find<'a>(value: &'a Value, path: &str) -> Option<&'a Value> {
    path.split('.').try_fold(value, |value, wanted| {
        fields(first(value)).find_map(|(name, field)| name.eq_ignore_ascii_case(wanted).then_some(field))
    })
}

/// Whether the value is an object without other fields than `names`, which are in lower case.
pub fn has_only(value: &Value, names: &[&str]) -> bool {
    value.is_object() && fields(value).all(|(name, _)| names.contains(&name.to_lowercase().as_str()))
}
