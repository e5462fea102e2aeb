//! Detects the format of a file from its beginning.

mod stores;
mod unsupported;

use std::path::Path;

use kvfleet_api::export::END_FIELDS;
use struson::reader::{JsonReader, JsonStreamReader, ValueType};

pub use self::unsupported::redis_entry;
use self::unsupported::{CONSUL, DYNAMODB, ETCD, REDIS};
use super::{csv, dynamodb, format::Format, sample, text::HEAD_BYTES};
use crate::error::{Error, Result};

/// Returns the given format, or else the only one that fits. The given format cannot override the certain format of a store.
pub fn format(head: &[u8], path: &Path, given: Option<Format>) -> Result<Format> {
    let start = head.trim_ascii_start();
    if start.is_empty() && head.len() < HEAD_BYTES {
        return Err(Error::usage("the source is empty; check the command that produced it"));
    }
    if start.starts_with(b"```") && given != Some(Format::Csv) {
        return Err(Error::usage("the source is a Markdown code block; remove the lines with ```"));
    }
    let documents = sample::documents(start);
    match (documents.first().and_then(stores::certain), given) {
        (Some(store), Some(given)) if store != given => Err(Error::usage(format!(
            "this is the format of {}, and is not read as {}; pass --from {}",
            store.title(),
            given.title(),
            store.title().to_lowercase()
        ))),
        (Some(format), _) | (None, Some(format @ (Format::Ndjson | Format::Json | Format::Csv))) => Ok(format),
        (None, Some(store)) => {
            let cause = unsupported::text(head).or_else(|| unsupported::json(documents.first().filter(|first| !dynamodb::is_item(first))?));
            cause.map_or(Ok(store), |cause| Err(Error::usage(cause)))
        }
        (None, None) => {
            let format = generic(head, path);
            let cause = match format {
                Ok(Format::Csv) => unsupported::text(head),
                _ => unsupported::text(head).or_else(|| stores::ambiguity(&documents)),
            };
            match (cause, format) {
                (None, format) => format,
                (Some(cause), Err(_)) => Err(Error::usage(cause)),
                (Some(cause), Ok(format)) => {
                    let format = format.title().to_lowercase();
                    Err(Error::usage(format!("{cause}. If it is not from that store, pass --from {format}")))
                }
            }
        }
    }
}

/// Chooses between CSV, JSON and NDJSON.
fn generic(head: &[u8], path: &Path) -> Result<Format> {
    let start = head.trim_ascii_start();
    let name = path.to_string_lossy().to_lowercase();
    let extension = name.trim_end_matches(".gz").rsplit_once('.').map_or("", |(_, extension)| extension);
    match start.first() {
        _ if ["csv", "tsv"].contains(&extension) && csv::has_header(head) => Ok(Format::Csv),
        Some(b'{') => of_object(start, extension),
        Some(b'[') => Ok(Format::Json),
        _ if ["csv", "tsv"].contains(&extension) || csv::has_header(head) => Ok(Format::Csv),
        _ if ["ndjson", "jsonl"].contains(&extension) => Ok(Format::Ndjson),
        _ if extension == "json" && (start.is_empty() || start.starts_with(b"//") || start.starts_with(b"/*")) => Ok(Format::Json),
        _ => Err(Error::usage(format!(
            "the format is unknown: it begins with neither a JSON object or array, nor a table with the columns key and value. \
             The text output of other stores is not read:\n  etcd: {ETCD}\n  Consul: {CONSUL}\n  DynamoDB: {DYNAMODB}\n  Redis: {REDIS}"
        ))),
    }
}

fn of_object(text: &[u8], extension: &str) -> Result<Format> {
    let names = names(text);
    let has = |wanted: &str| names.iter().any(|name| name.eq_ignore_ascii_case(wanted));
    // The key may follow a value that is longer than the head.
    let may_have_key = has("key") || (names.len() == 1 && text.len() > HEAD_BYTES / 2);
    let is_record = may_have_key && (has("value") || has("value_base64"));
    let is_end = has("end") && names.iter().all(|name| END_FIELDS.contains(&name.as_str()));
    let mut lines = text
        .split(|byte| b"\r\n".contains(byte))
        .map(<[u8]>::trim_ascii)
        .filter(|line| !line.is_empty());
    let is_one_line = lines.next().is_some_and(|line| line.ends_with(b"}") || line.len() > HEAD_BYTES / 2);
    let has_second = lines.next().is_some_and(|line| line.starts_with(b"{"));
    let is_part = is_one_line && has("part_of") && has("part") && has("kind");
    if ["ndjson", "jsonl"].contains(&extension) || is_part || (is_one_line && has_second) || (is_end && has("revision")) {
        Ok(Format::Ndjson)
    } else if !is_record {
        Ok(Format::Json)
    } else if is_one_line && (extension != "json" || has("kind")) {
        Ok(Format::Ndjson)
    } else {
        Err(Error::usage(
            "an object with the fields key and value is ambiguous. If it is one record, put it between [ and ]; for several, \
             put each on one line and pass --from ndjson; if its fields are the keys, pass --from json",
        ))
    }
}

/// Returns the field names of the first object, as far as the text goes.
fn names(text: &[u8]) -> Vec<String> {
    let mut reader = JsonStreamReader::new(text);
    let mut names = Vec::new();
    if reader.peek().is_ok_and(|next| next == ValueType::Object) && reader.begin_object().is_ok() {
        while reader.has_next().unwrap_or(false)
            && let Ok(name) = reader.next_name_owned()
        {
            names.push(name);
            if reader.skip_value().is_err() {
                break;
            }
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_is_detected_only_if_it_is_unambiguous() {
        for (name, text, expected) in [
            ("-", r#"{"key":"a","value":"1"}"#, Some(Format::Ndjson)),
            ("-", r#"{"end":true,"count":0,"revision":3}"#, Some(Format::Ndjson)),
            (
                "a.json",
                "{\"key\":\"a\",\"value\":1}\r{\"key\":\"b\",\"value\":2}",
                Some(Format::Ndjson),
            ),
            ("a.json", r#"{"key":"a","value":"1"}"#, None),
            ("-", "{\n\"key\":\"a\",\n\"value\":{}\n}", None),
            ("-", r#"{"header":{"title":"a"},"key":1}"#, Some(Format::Json)),
            ("-", r#"{"header":{"cluster_id":1},"kvs":[{"key":"#, Some(Format::Etcd)),
            ("-", r#"[{"key":"a","flags":0,"value":""}]"#, Some(Format::Consul)),
            ("-", r#"[{"key":"a","value":{"flags":0}}]"#, Some(Format::Json)),
            ("-", r#"[{"key":"a","value":"aGVsbG8="}]"#, None),
            ("-", r#"{"Items":[{"id":{"S":"a"#, Some(Format::Dynamodb)),
            ("-", "Title\n\n Value ;KEY\n", Some(Format::Csv)),
            ("-", "a\n1\n", None),
            ("a.csv", " \n", None),
        ] {
            assert_eq!(format(text.as_bytes(), Path::new(name), None).ok(), expected, "{text}");
        }
    }
}
