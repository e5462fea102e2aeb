//! Encodes change feed events as JSON, such as `{"type":"put","key":"a","revision":57,"time":"…","item":{…}}`. In a stream, each event is
//! one line.

use crate::{
    app::EventFormat,
    protocol::{
        item::{self, Detail},
        json::OneLine,
        problem::Failure,
        sink::{ByteCounter, Sink},
        time,
    },
    state::{Change, ChangeKind, PendingRemoval, Record},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http) enum FeedFormat {
    /// A single JSON document.
    Json,
    /// One JSON document per line.
    Ndjson,
    /// Server-sent events, each with its revision for `Last-Event-ID`.
    Sse,
}

/// What a bookmark says about the events before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http) enum BookmarkKind {
    /// They include all changes up to its revision.
    Progress,
    /// They give exactly the records at its revision.
    Whole,
}

/// Marks the events that give the state of a record instead of a change. A client cannot resume from them.
const INITIAL_FIELD: &[u8] = b",\"initial\":true";
const VALUE_OMITTED_FIELD: &[u8] = b",\"value_omitted\":true";

impl EventFormat for FeedFormat {
    fn id(&self) -> u8 {
        *self as u8
    }

    fn write(&self, out: &mut Vec<u8>, change: &Change) {
        write(out, *self, change);
    }

    fn size(&self, change: &Change, text: Option<&[u8]>) -> u64 {
        let count = || ByteCounter::count(|length| write(length, *self, change));
        let comma = u64::from(*self == FeedFormat::Json);
        text.map_or_else(count, |text| text.len() as u64) + comma
    }
}

/// Writes the events of a change.
fn write(out: &mut impl Sink, format: FeedFormat, change: &Change) {
    if change.replaces_expired {
        // The expiry has no revision of its own. A client that resumes from the previous one still gets the put.
        let revision = Some(change.revision.saturating_sub(1));
        write_event(out, format, revision, |json| {
            write_fields(json, ChangeKind::Expire.name(), Some(&change.key), revision, change.time_ms);
        });
        if format == FeedFormat::Json {
            out.put(b",");
        }
    }
    let revision = Some(change.revision);
    write_event(out, format, revision, |mut json| {
        write_fields(json, change.kind.name(), Some(&change.key), revision, change.time_ms);
        // An invalid header would have stopped the member when the entry was applied.
        if let Ok(Some(record)) = change.record() {
            let mut detail = Detail::Full;
            if change.omits_value() {
                json.put(VALUE_OMITTED_FIELD);
                let count = record.long_list_len().or(record.paged().map(|paged| paged.count));
                detail = count.map_or(Detail::NoValue, |count| Detail::List { count });
            }
            json.put(b",\"item\":");
            item::write(&mut json, &change.key, &record, change.time_ms, detail);
        }
    });
}

/// Writes the current state of a record as a put. The event has no id, so a stream that is interrupted here starts over.
pub(in crate::http) fn write_record(out: &mut impl Sink, format: FeedFormat, key: &str, record: &Record, now_ms: u64) {
    write_event(out, format, None, |mut json| {
        write_fields(json, ChangeKind::Put.name(), Some(key), Some(record.revision), record.updated_at_ms);
        json.put(INITIAL_FIELD);
        if record.omission().is_some() {
            json.put(VALUE_OMITTED_FIELD);
        }
        json.put(b",\"item\":");
        item::write(&mut json, key, record, now_ms, Detail::Full);
    });
}

/// Upper bound on the size that `write_record` produces.
pub(in crate::http) fn max_record_len(key: &str, record: &Record, now_ms: u64) -> u64 {
    ByteCounter::count(|length| write_record(length, FeedFormat::Sse, key, record, now_ms))
}

/// Writes that a record is absent, ahead of the change that removes it. The event has the record's revision, so a client that compares
/// revisions ignores it.
pub(in crate::http) fn write_removal(out: &mut impl Sink, format: FeedFormat, removal: &PendingRemoval, now_ms: u64) {
    write_event(out, format, None, |json| {
        write_fields(json, removal.kind.name(), Some(&removal.key), Some(removal.revision), now_ms);
        json.put(INITIAL_FIELD);
    });
}

/// Writes a bookmark: the revision that the stream has reached.
pub(in crate::http) fn write_bookmark(out: &mut impl Sink, format: FeedFormat, kind: BookmarkKind, revision: u64, now_ms: u64) {
    write_event(out, format, Some(revision), |json| {
        write_fields(json, "bookmark", None, Some(revision), now_ms);
        if kind == BookmarkKind::Whole {
            json.put(b",\"whole\":true");
        }
    });
}

/// Writes the last event of a stream. `resume` is the revision to continue from; `None` while initial records are missing.
pub(in crate::http) fn write_end(out: &mut impl Sink, format: FeedFormat, resume: Option<u64>, now_ms: u64, Failure(problem): &Failure) {
    write_event(out, format, resume, |mut json| {
        write_fields(json, "end", None, resume, now_ms);
        if resume.is_none() {
            json.put(INITIAL_FIELD);
        }
        json.put(b",\"problem\":");
        Sink::put_json(&mut json, problem);
    });
}

fn write_fields(mut json: &mut dyn Sink, kind: &str, key: Option<&str>, revision: Option<u64>, time_ms: u64) {
    json.put(b"\"type\":\"");
    json.put(kind.as_bytes());
    json.put(b"\"");
    if let Some(key) = key {
        json.put(b",\"key\":");
        Sink::put_json(&mut json, key);
    }
    if let Some(revision) = revision {
        json.put(b",\"revision\":");
        Sink::put_json(&mut json, &revision);
    }
    json.put(b",\"time\":\"");
    json.put(time::format(time_ms).as_bytes());
    json.put(b"\"");
}

/// Writes one object with these fields in the framing of `format`.
fn write_event(out: &mut impl Sink, format: FeedFormat, id: Option<u64>, fields: impl FnOnce(&mut dyn Sink)) {
    if format == FeedFormat::Sse {
        if let Some(id) = id {
            out.put(format!("id: {id}\n").as_bytes());
        }
        out.put(b"data: ");
    }
    out.put(b"{");
    match format {
        FeedFormat::Json => fields(out),
        FeedFormat::Ndjson | FeedFormat::Sse => fields(&mut OneLine(&mut *out)),
    }
    let end: &[u8] = match format {
        FeedFormat::Json => b"}",
        FeedFormat::Ndjson => b"}\n",
        FeedFormat::Sse => b"}\n\n",
    };
    out.put(end);
}
