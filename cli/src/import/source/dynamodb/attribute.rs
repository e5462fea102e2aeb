//! Converts DynamoDB's typed attribute values, such as `{"N":"1"}`, to plain JSON.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Value, value::RawValue};

use crate::import::source::sample::fields;
use crate::import::source::tokens::decode_base64;

pub type Item<'a> = BTreeMap<&'a str, Attribute<'a>>;

#[derive(Serialize)]
#[serde(untagged)]
pub enum Attribute<'a> {
    Null,
    Bool(bool),
    String(&'a str),
    /// Keeps all 38 digits.
    Number(Box<RawValue>),
    /// Base64.
    Binary(&'a str),
    Set(Vec<Attribute<'a>>),
    List(Vec<Attribute<'a>>),
    Map(Item<'a>),
}

/// Returns the type in upper case, and the content.
fn split(value: &Value) -> Option<(String, &Value)> {
    let (tag, content) = value.as_object().filter(|object| object.len() == 1)?.iter().next()?;
    Some((tag.to_uppercase(), content))
}

/// Checks only the structure, so that it also holds for a value that is cut off.
pub fn is_typed(value: &Value) -> bool {
    split(value).is_some_and(|(tag, content)| match (tag.as_str(), content) {
        ("S" | "N" | "B", Value::String(_)) | ("SS" | "NS" | "BS", Value::Array(_)) | ("BOOL" | "NULL" | "NULLVALUE", Value::Bool(_)) => {
            true
        }
        ("L", Value::Array(elements)) => elements.iter().all(is_typed),
        ("M", Value::Object(map)) => map.values().all(is_typed),
        _ => false,
    })
}

/// Whether the value is an object of typed attributes.
pub fn is_item(value: &Value) -> bool {
    fields(value).next().is_some() && fields(value).all(|(_, field)| is_typed(field))
}

/// An error names the attribute, and does not quote its value.
pub fn parse_item(value: &Value) -> Result<Item<'_>, String> {
    fields(value)
        .map(|(name, field)| match Attribute::parse(field) {
            Ok(attribute) => Ok((name.as_str(), attribute)),
            Err(cause) => Err(format!("attribute \"{name:.60}\": {cause}")),
        })
        .collect()
}

impl<'a> Attribute<'a> {
    fn parse(value: &'a Value) -> Result<Self, String> {
        let (tag, content) = split(value).unwrap_or((String::new(), value));
        Self::of_type(&tag, content)
    }

    fn of_type(tag: &str, content: &'a Value) -> Result<Self, String> {
        Ok(match (tag, content) {
            ("S", Value::String(text)) => Self::String(text),
            ("N", Value::String(text)) => Self::Number(number(text).ok_or("N must be a decimal number, such as \"-1.5\"")?),
            ("B", Value::String(text)) => decode_base64(text)
                .map(|_| Self::Binary(text))
                .ok_or("B must be base64, with padding")?,
            ("BOOL", Value::Bool(flag)) => Self::Bool(*flag),
            // The second is the spelling of AWS Data Pipeline.
            ("NULL" | "NULLVALUE", Value::Bool(true)) => Self::Null,
            ("SS" | "NS" | "BS", Value::Array(elements)) => {
                let tag = tag.strip_suffix('S').unwrap_or(tag);
                Self::Set(
                    elements
                        .iter()
                        .map(|element| Self::of_type(tag, element))
                        .collect::<Result<_, _>>()?,
                )
            }
            ("L", Value::Array(elements)) => Self::List(elements.iter().map(Self::parse).collect::<Result<_, _>>()?),
            ("M", Value::Object(_)) => Self::Map(parse_item(content)?),
            _ => return Err(r#"write it in DynamoDB JSON, as the AWS CLI does: {"S":"text"}, {"N":"1"} or {"BOOL":true}"#.to_owned()),
        })
    }

    /// Whether the value contains a type that JSON does not have.
    pub fn loses_type(&self) -> bool {
        match self {
            Self::Binary(_) | Self::Set(_) => true,
            Self::List(elements) => elements.iter().any(Self::loses_type),
            Self::Map(item) => item.values().any(Self::loses_type),
            _ => false,
        }
    }
}

/// Unlike JSON, DynamoDB accepts `+1`, `007`, `.5` and `5.`.
fn number(text: &str) -> Option<Box<RawValue>> {
    text.parse::<f64>().ok().filter(|number| number.is_finite())?;
    let sign = if text.starts_with('-') { "-" } else { "" };
    let digits = text.trim_start_matches(['+', '-', '0']);
    let zero = if digits.starts_with(|letter: char| letter.is_ascii_digit()) {
        ""
    } else {
        "0"
    };
    let (mantissa, exponent) = digits.split_at(digits.find(['e', 'E']).unwrap_or(digits.len()));
    RawValue::from_string(format!("{sign}{zero}{}{exponent}", mantissa.trim_end_matches('.'))).ok()
}
