//! Reads a stream or a large collection with many commands, in bounded memory.

use kvfleet_redis::{
    stream::{MAX_ENTRY_FIELDS, entry},
    value::Type,
};

use super::{
    elements::{ElementBuffer, Step, Stop},
    key::{CHANGED, Key, expiry, items},
    stream,
};
use crate::{
    connect::redis::{FIELD_TTL, Page, Pager, Session, has_field_ttl},
    error::Result,
    import::sink::Sink,
};

pub fn read(session: &mut Session<'_>, key: &Key, kind: Type, sink: &mut Sink) -> Result<()> {
    let mut buffer = ElementBuffer::new(key, kind, sink);
    let refusal = match read_elements(session, key, kind, &mut buffer) {
        Ok(()) => buffer.is_empty().then_some(CHANGED),
        Err(Stop::Refused(detail)) => Some(detail),
        Err(Stop::Failed(error)) => return Err(error),
    };
    match (expiry(session.query(&key.command("PTTL"))?), refusal) {
        (Ok(expiry), None) => return buffer.finish(expiry),
        (Ok(_), Some(detail)) => key.refuse(detail, sink)?,
        (Err(skip), _) => sink.skip(key.position, &key.name, skip)?,
    }
    sink.discard_parts()
}

fn read_elements(session: &mut Session<'_>, key: &Key, kind: Type, buffer: &mut ElementBuffer<'_>) -> Step {
    let last_id = (kind == Type::Stream)
        .then(|| stream::read_state(session, key, buffer))
        .transpose()?;
    let mut pager = Pager::new(kind, last_id.unwrap_or_default());
    while let Some(reply) = session.pipeline(pager.request(&key.bytes))?.pop() {
        let page = pager.accept(session, reply)?.filter(|page| !page.is_shifted);
        let Page { words, entries, .. } = page.ok_or(Stop::Refused(CHANGED))?;
        if kind == Type::Hash && session.has_field_expiry && has_field_ttl(session.pipeline([key.field_ttls(&words)])?.pop()) {
            return Err(Stop::Refused(FIELD_TTL));
        }
        if entries.iter().any(|(_, words)| words.len() > 2 * MAX_ENTRY_FIELDS) {
            return Err(Stop::Refused(
                "an entry of the stream has more than 100,000 fields; remove it with XDEL",
            ));
        }
        buffer.add(items(kind, &words)?)?;
        buffer.add(entries.iter().map(|(id, words)| entry(*id, words)).collect())?;
    }
    Ok(())
}
