//! Canonical forms of a JSON body: texts that do not depend on its member order, white space or string escapes. Numbers keep their digits.
//!
//! Hashes of these forms are stored, so a form must never change. Each imitates the output of common clients. Members of release 0.2.0
//! hash a body as it was sent, so they recognise the retry of a request that was sent in one of these forms.

use std::collections::BTreeMap;

use kvfleet_api::record::rules::MAX_JSON_DEPTH as MAX_DEPTH;
use serde_json::value::RawValue;

/// A longer body has no canonical form, which bounds the memory for its members.
const MAX_BODY_BYTES: usize = 4 << 20;
/// A longer body has only the first form.
const MAX_BYTES_FOR_ALL_FORMS: usize = 16 << 10;

/// Members that come first, in the order in which the Rust and Python clients send them. Other members follow, sorted by name.
const OPERATION_ORDER: &str = "op,key,value,value_base64,kind,content_type,meta,ttl,add,min,max,values,count,end,if,timestamp,then";
const COUNTER_ORDER: &str = "op,key,add,min,max,values,count,end,ttl,path,value,if,then";

/// Member order, and the separators after an element and after a name.
const LAYOUTS: [(&str, &str, &str); 3] = [(OPERATION_ORDER, ",", ":"), (COUNTER_ORDER, ",", ":"), (COUNTER_ORDER, ", ", ": ")];

/// Returns the canonical forms, the default first. A body that is not JSON, too long or too deeply nested has none.
pub(super) fn forms(body: &[u8]) -> Vec<String> {
    let mut forms: Vec<String> = Vec::new();
    let value = (body.len() <= MAX_BODY_BYTES).then(|| serde_json::from_slice::<&RawValue>(body));
    let Some(Ok(value)) = value else { return forms };
    for (order, comma, colon) in LAYOUTS {
        let mut writer = Writer {
            order,
            comma,
            colon,
            budget: 8 * body.len() + (1 << 20),
            text: String::with_capacity(body.len()),
        };
        if forms.first().is_some_and(|first| first.len() > MAX_BYTES_FOR_ALL_FORMS) || writer.write(value, 0).is_none() {
            break;
        }
        forms.push(writer.text);
    }
    forms.dedup();
    forms
}

struct Writer {
    order: &'static str,
    comma: &'static str,
    colon: &'static str,
    /// Bytes that may still be parsed. Each level of nesting parses its text again.
    budget: usize,
    text: String,
}

impl Writer {
    fn write(&mut self, value: &RawValue, depth: usize) -> Option<()> {
        if depth > MAX_DEPTH {
            return None;
        }
        let source = value.get();
        self.budget = self.budget.checked_sub(source.len())?;
        match source.as_bytes().first()? {
            b'{' => {
                let members: BTreeMap<String, &RawValue> = serde_json::from_str(source).ok()?;
                let mut members = Vec::from_iter(members);
                members.sort_by_cached_key(|(name, _)| self.order.split(',').position(|field| field == name).unwrap_or(usize::MAX));
                self.text.push('{');
                for (index, (name, value)) in members.into_iter().enumerate() {
                    self.separate(index);
                    self.text.push_str(&serde_json::to_string(&name).ok()?);
                    self.text.push_str(self.colon);
                    self.write(value, depth + 1)?;
                }
                self.text.push('}');
            }
            b'[' => {
                let elements: Vec<&RawValue> = serde_json::from_str(source).ok()?;
                self.text.push('[');
                for (index, element) in elements.into_iter().enumerate() {
                    self.separate(index);
                    self.write(element, depth + 1)?;
                }
                self.text.push(']');
            }
            b'"' if source.contains('\\') => {
                // A string with an unpaired surrogate cannot be decoded, and stays as it is.
                let escaped = serde_json::from_str::<String>(source).and_then(|decoded| serde_json::to_string(&decoded));
                self.text.push_str(escaped.as_deref().unwrap_or(source));
            }
            _ => self.text.push_str(source),
        }
        Some(())
    }

    fn separate(&mut self, index: usize) {
        if index > 0 {
            self.text.push_str(self.comma);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canonical_forms_are_stable() {
        let body = br#" { "z":[1.0, "\u00e9\/\ud800", "\u00e9\n"], "b":null, "add":1e3, "ttl":"1s" } "#;
        let expected = [
            r#"{"ttl":"1s","add":1e3,"b":null,"z":[1.0,"\u00e9\/\ud800","é\n"]}"#,
            r#"{"add":1e3,"ttl":"1s","b":null,"z":[1.0,"\u00e9\/\ud800","é\n"]}"#,
            r#"{"add": 1e3, "ttl": "1s", "b": null, "z": [1.0, "\u00e9\/\ud800", "é\n"]}"#,
        ];
        assert_eq!(forms(body), expected);
    }

    #[test]
    fn work_and_depth_are_bounded() {
        let nested = |depth: usize, inner: &str| format!("{}{inner}{}", "[".repeat(depth), "]".repeat(depth));
        let long = |length: usize| format!("\"{}\"", "x".repeat(length));
        assert_eq!(forms(nested(3, &long(1 << 20)).as_bytes()).len(), 1);
        for body in [
            nested(1_000, "1"),
            nested(100, &long(1 << 20)),
            long(MAX_BODY_BYTES),
            "{".to_owned(),
        ] {
            assert!(forms(body.as_bytes()).is_empty(), "{body:.20}");
        }
    }
}
