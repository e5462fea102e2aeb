//! Reads the output of `consul kv export`, or of `GET /v1/kv/?recurse`, which has the same fields in another letter case.

use serde_json::Value;
use struson::reader::JsonReader;

use super::{text::Text, tokens};
use crate::{
    error::Result,
    import::{
        number,
        record::{Expiry, Invalid, Record},
        sink::Sink,
    },
};

const FLAGS_META: &str = "consul-flags";

pub fn read(text: Text<'_>, sink: &mut Sink) -> Result<()> {
    let mut tokens = tokens::open(text);
    tokens::each_element(&mut tokens, sink, |sink, position, json| {
        let entry = parse(json, sink);
        sink.entry(position, entry)
    })?;
    Ok(tokens.consume_trailing_whitespace()?)
}

fn parse(json: &[u8], sink: &mut Sink) -> std::result::Result<Record, Invalid> {
    let mut fields = tokens::fields(json)?;
    let Some(Value::String(key)) = fields.remove("key") else {
        return Err(Invalid::without_key("the field `key` is missing, or is not a string"));
    };
    if !fields.contains_key("value") {
        return Err(Invalid::new(
            &key,
            "the field `value` is missing; import the output of `consul kv export` unchanged",
        ));
    }
    let value = tokens::take_base64(&mut fields, "value").map_err(|detail| Invalid::new(&key, detail))?;
    let flags = fields
        .remove("flags")
        .filter(|flags| !flags.is_null())
        .map_or(Some(0), |flags| parse_flags(&flags));
    let flags = flags.ok_or_else(|| Invalid::new(&key, "flags must be a whole number of 64 bits"))?;
    let is_locked = fields.remove("session").is_some_and(|session| !session.is_null() && session != "");
    tokens::remark_unknown(&fields, &["lockindex", "createindex", "modifyindex"], sink);
    if value.is_empty() {
        let what = if key.ends_with('/') { "a folder" } else { "no value" };
        sink.remark(&format!("{what} in Consul, imported as an empty string"));
    }
    let mut record = Record::untyped(key, value, if is_locked { Expiry::Leased } else { Expiry::Never });
    if flags != 0 {
        record.meta.insert(FLAGS_META.to_owned(), flags.to_string());
    }
    Ok(record)
}

fn parse_flags(flags: &Value) -> Option<u64> {
    match flags {
        Value::String(text) => number::plain(text).parse().ok(),
        // A larger floating-point number may have been rounded.
        other => number::whole(&other.to_string()).filter(|number| other.is_u64() || *number < 1 << f64::MANTISSA_DIGITS),
    }
}
