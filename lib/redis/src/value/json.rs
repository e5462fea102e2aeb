//! The JSON form of collections.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::de::{Deserialize, DeserializeOwned, Deserializer, Error, Visitor};
use serde_json::value::RawValue;

use crate::escape::{escape, unescape};

/// The bytes that a JSON string holds in escaped form.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Text(pub(super) Bytes);

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct TextVisitor;
        impl Visitor<'_> for TextVisitor {
            type Value = Text;

            fn expecting(&self, formatter: &mut std::fmt::Formatter) -> std::fmt::Result {
                formatter.write_str("a string")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<Text, E> {
                Ok(Text(Bytes::copy_from_slice(&unescape(text))))
            }
        }
        deserializer.deserialize_str(TextVisitor)
    }
}

/// A JSON number, or one of the strings `"inf"` and `"-inf"`.
pub(super) struct Score(pub(super) f64);

impl<'de> Deserialize<'de> for Score {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // serde_json's own float parser can be wrong in the last bit.
        match <&RawValue>::deserialize(deserializer)?.get() {
            "\"inf\"" => Ok(Score(f64::INFINITY)),
            "\"-inf\"" => Ok(Score(f64::NEG_INFINITY)),
            number => number.parse().map(Score).map_err(Error::custom),
        }
    }
}

pub(super) fn decode_array<C: FromIterator<Bytes>>(json: &[u8]) -> Option<C> {
    let elements: Vec<Text> = serde_json::from_slice(json).ok()?;
    Some(elements.into_iter().map(|Text(bytes)| bytes).collect())
}

pub(super) fn decode_object<V: DeserializeOwned>(json: &[u8]) -> Option<impl Iterator<Item = (Bytes, V)>> {
    let members: BTreeMap<Text, V> = serde_json::from_slice(json).ok()?;
    Some(members.into_iter().map(|(Text(name), value)| (name, value)))
}

pub(super) fn encode_array<'a>(elements: impl Iterator<Item = &'a Bytes>) -> Bytes {
    join(*b"[]", elements, write_text)
}

pub(super) fn encode_object<V>(members: &BTreeMap<Bytes, V>, write_value: impl Fn(&V, &mut Vec<u8>)) -> Bytes {
    join(*b"{}", members.iter(), |(name, value), out| {
        write_text(name, out);
        out.push(b':');
        write_value(value, out);
    })
}

pub(super) fn write_text(bytes: &Bytes, out: &mut Vec<u8>) {
    write_scalar(escape(bytes), out);
}

pub(super) fn write_score(score: &f64, out: &mut Vec<u8>) {
    match *score {
        f64::INFINITY => write_scalar("inf", out),
        f64::NEG_INFINITY => write_scalar("-inf", out),
        score if score.fract() == 0.0 && score.abs() < 1e15 => write_scalar(score as i64, out),
        score => write_scalar(score, out),
    }
}

fn write_scalar(scalar: impl serde::Serialize, out: &mut Vec<u8>) {
    // Writing a string or a number to memory cannot fail.
    let _ = serde_json::to_writer(out, &scalar);
}

pub(super) fn join<T>([open, close]: [u8; 2], items: impl Iterator<Item = T>, write: impl Fn(T, &mut Vec<u8>)) -> Bytes {
    let mut out = vec![open];
    for item in items {
        if out.len() > 1 {
            out.push(b',');
        }
        write(item, &mut out);
    }
    out.push(close);
    out.into_boxed_slice().into()
}
