//! Reads one JSON object of keys and values, or an array of records.

use kvfleet_api::record::Kind;
use struson::reader::{JsonReader, ValueType};

use super::{
    envelope::Envelope,
    text::Text,
    tokens::{self, Tokens},
};
use crate::{
    error::Result,
    import::{
        record::{Expiry, Invalid, Position, Record},
        sink::Sink,
    },
};

pub fn read(text: Text<'_>, sink: &mut Sink) -> Result<()> {
    let mut tokens = tokens::open(text);
    if tokens.peek()? == ValueType::Array {
        let mut records = 0;
        tokens::each_element(&mut tokens, sink, |sink, position, json| {
            let envelope = Envelope::parse(json);
            if let Some(end) = envelope.as_ref().ok().filter(|line| line.is_end()) {
                return end.check_end(position, std::mem::take(&mut records), sink);
            }
            records += u64::from(!envelope.as_ref().is_ok_and(Envelope::is_part));
            sink.entry(position, envelope.and_then(Envelope::into_record))
        })?;
    } else {
        read_object(&mut tokens, sink)?;
    }
    Ok(tokens.consume_trailing_whitespace()?)
}

fn read_object(tokens: &mut Tokens<'_>, sink: &mut Sink) -> Result<()> {
    let mut number = 0;
    tokens.begin_object()?;
    while tokens.has_next()? {
        number += 1;
        let key = tokens.next_name_owned()?;
        let entry = match tokens::next_value(tokens, sink.rules.max_entry_bytes())? {
            None => Err(Invalid::new(&key, sink.rules.too_large())),
            Some(json) => Ok(match serde_json::from_slice::<String>(&json) {
                Ok(text) => Record::new(key, Kind::String, text.into_bytes(), Expiry::Unset),
                Err(_) => Record::new(key, Kind::Json, json, Expiry::Unset),
            }),
        };
        sink.entry(Position::Entry(number), entry)?;
    }
    Ok(tokens.end_object()?)
}
