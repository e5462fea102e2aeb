//! A change as JSON: `{"type":"put","key":"a","revision":57,"time":"…","item":{…}}`, alone on a line where changes come as a stream. In: changes,
//! or records as they are. Out: bytes. Absent: which ones.

use std::io::Write;

use super::item::{self, Length, Part};
use crate::{
    http::time,
    protocol::{json::OneLine, problem::Failure},
    state::{Change, ChangeKind, Record},
};

/// How changes come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http) enum Form {
    /// In one JSON document.
    Json,
    /// A JSON document on each line (NDJSON).
    Lines,
    /// Server-sent events, each with its revision for `Last-Event-ID`.
    Events,
}

/// Marks the events that precede the first bookmark of `initial=true`. A client cannot resume from them.
const INITIAL: &[u8] = b",\"initial\":true";

/// The bytes of a change in an answer, at most: server-sent events are the longest form.
pub(in crate::http) fn length(change: &Change) -> u64 {
    Length::of(|length| write(length, Form::Events, change))
}

/// Writes the events of a change.
pub(in crate::http) fn write(into: &mut impl Write, form: Form, change: &Change) {
    if change.replaces_expired {
        // The expiry has no revision of its own. A client that resumes from the previous one still gets the put.
        let revision = Some(change.revision.saturating_sub(1));
        event(into, form, revision, |json| {
            head(json, ChangeKind::Expire.name(), Some(&change.key), revision, change.time_ms);
        });
        if form == Form::Json {
            raw(into, b",");
        }
    }
    let revision = Some(change.revision);
    event(into, form, revision, |mut json| {
        head(json, change.kind.name(), Some(&change.key), revision, change.time_ms);
        // A header that makes no sense would have ended the member when it was applied.
        if let Ok(Some(record)) = change.record() {
            let part = match record.elements_apart() {
                Some(count) => Part::List { count },
                None if change.left_value().is_some() => Part::Unvalued,
                None => Part::Whole,
            };
            raw(json, b",\"item\":");
            item::write(&mut json, &change.key, &record, change.time_ms, part);
        }
    });
}

/// Writes a record as it is now, as the put that it would be. It has no id: a stream that breaks off here begins again.
pub(in crate::http) fn write_record(into: &mut impl Write, form: Form, key: &str, record: &Record, now_ms: u64) {
    event(into, form, None, |mut json| {
        head(json, ChangeKind::Put.name(), Some(key), Some(record.revision), record.updated_at_ms);
        raw(json, INITIAL);
        raw(json, b",\"item\":");
        item::write(&mut json, key, record, now_ms, Part::Whole);
    });
}

/// The same, as bytes at most.
pub(in crate::http) fn length_of_record(key: &str, record: &Record, now_ms: u64) -> u64 {
    Length::of(|length| write_record(length, Form::Events, key, record, now_ms))
}

/// Says how far the stream has come.
pub(in crate::http) fn write_bookmark(into: &mut impl Write, form: Form, revision: u64, now_ms: u64) {
    event(into, form, Some(revision), |json| {
        head(json, "bookmark", None, Some(revision), now_ms)
    });
}

/// Writes the last event of a stream. `resume` is the revision to continue from; none while initial records are missing.
pub(in crate::http) fn write_end(into: &mut impl Write, form: Form, resume: Option<u64>, now_ms: u64, Failure(problem): &Failure) {
    event(into, form, resume, |json| {
        head(json, "end", None, resume, now_ms);
        if resume.is_none() {
            raw(json, INITIAL);
        }
        raw(json, b",\"problem\":");
        let _ = serde_json::to_writer(json, problem);
    });
}

fn head(mut json: &mut dyn Write, kind: &str, key: Option<&str>, revision: Option<u64>, time_ms: u64) {
    let _ = write!(json, "\"type\":\"{kind}\"");
    if let Some(key) = key {
        raw(json, b",\"key\":");
        item::text(&mut json, key);
    }
    if let Some(revision) = revision {
        let _ = write!(json, ",\"revision\":{revision}");
    }
    let _ = write!(json, ",\"time\":\"{}\"", time::to_text(time_ms));
}

/// Writes one object with these members in the framing of `form`.
fn event(into: &mut impl Write, form: Form, id: Option<u64>, members: impl FnOnce(&mut dyn Write)) {
    if form == Form::Events {
        if let Some(id) = id {
            let _ = writeln!(into, "id: {id}");
        }
        raw(into, b"data: ");
    }
    raw(into, b"{");
    match form {
        Form::Json => members(into),
        Form::Lines | Form::Events => members(&mut OneLine(&mut *into)),
    }
    let end: &[u8] = match form {
        Form::Json => b"}",
        Form::Lines => b"}\n",
        Form::Events => b"}\n\n",
    };
    raw(into, end);
}

/// Into memory: it does not fail.
fn raw(into: &mut dyn Write, bytes: &[u8]) {
    let _ = into.write_all(bytes);
}
