//! Reads the output of `etcdctl get --prefix -w json`.

use struson::reader::JsonReader;

use super::{
    text::Text,
    tokens::{self, Tokens},
};
use crate::{
    error::{Error, Result},
    import::{
        record::{Expiry, Invalid, Position, Record, text_key},
        sink::Sink,
    },
};

/// The most keys without a value that are held back at the start.
const MAX_HELD_KEYS: usize = 5_000;
const KEYS_ONLY: &str = "the keys have no values, as in the output of --keys-only; run etcdctl without that flag";

type Entry = std::result::Result<Record, Invalid>;

pub fn read(text: Text<'_>, sink: &mut Sink) -> Result<()> {
    let mut tokens = tokens::open(text);
    let mut entries = 0;
    let mut count = None;
    let mut more = false;
    tokens.begin_object()?;
    while tokens.has_next()? {
        match tokens.next_name()?.to_lowercase().as_str() {
            "header" => tokens.skip_value()?,
            "kvs" => entries += read_entries(&mut tokens, sink)?,
            "count" => count = tokens::next_integer(&mut tokens)?,
            "more" => more = !matches!(tokens::next_value(&mut tokens, 8)?.as_deref(), Some(b"false" | b"null")),
            name => {
                return Err(Error::usage(format!(
                    "the output of `etcdctl get -w json` has no field {name:.60}; check --from"
                )));
            }
        }
    }
    tokens.end_object()?;
    tokens.consume_trailing_whitespace()?;
    if more || count.is_some_and(|count| count > i128::from(entries)) {
        let total = count.map_or_else(|| "its".to_owned(), |count| count.to_string());
        sink.partial(&format!(
            "etcd returned only {entries} of {total} keys; \
             run etcdctl without --limit, --count-only and revision filters such as --min-mod-rev"
        ))?;
    }
    Ok(())
}

fn read_entries(tokens: &mut Tokens<'_>, sink: &mut Sink) -> Result<u64> {
    // etcdctl omits an empty value. Until one value shows that this is not the output of --keys-only, nothing may be overwritten.
    let mut held: Option<Vec<(Position, Entry)>> = Some(Vec::new());
    let release = |held: Option<Vec<_>>, sink: &mut Sink| held.into_iter().flatten().try_for_each(|(at, entry)| sink.entry(at, entry));
    let entries = tokens::each_element(tokens, sink, |sink, position, json| {
        let entry = parse(json, sink);
        let has_value = entry.as_ref().is_ok_and(|record| !record.value.is_empty());
        match &mut held {
            Some(waiting) if !has_value && waiting.len() < MAX_HELD_KEYS => {
                waiting.push((position, entry));
                return Ok(());
            }
            Some(_) if !has_value => sink.partial(KEYS_ONLY)?,
            _ => {}
        }
        release(held.take(), sink)?;
        sink.entry(position, entry)
    })?;
    if held.as_ref().is_some_and(|waiting| waiting.iter().any(|(_, entry)| entry.is_ok())) {
        sink.partial(KEYS_ONLY)?;
    }
    release(held, sink)?;
    Ok(entries)
}

fn parse(json: &[u8], sink: &mut Sink) -> Entry {
    let mut fields = tokens::fields(json)?;
    let key = text_key(tokens::take_base64(&mut fields, "key").map_err(Invalid::without_key)?)?;
    let value = tokens::take_base64(&mut fields, "value").map_err(|detail| Invalid::new(&key, detail))?;
    let is_leased = fields
        .remove("lease")
        .is_some_and(|lease| !lease.is_null() && tokens::integer(&lease) != Some(0));
    tokens::remark_unknown(
        &fields,
        &["create_revision", "mod_revision", "createrevision", "modrevision", "version"],
        sink,
    );
    Ok(Record::untyped(
        key,
        value,
        if is_leased { Expiry::Leased } else { Expiry::Unleased },
    ))
}
