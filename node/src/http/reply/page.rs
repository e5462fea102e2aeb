//! A page of records as JSON: `{"items":[…],"revision":57}`. In: records, as they are read. Out: the answer. Absent: which records.
//!
//! They are written as they are read, so that only one of them is in memory beside the page.

use std::io::Write;

use axum::response::Response;

use super::{
    body::{self, Pieces},
    item::{self, Part},
};
use crate::{
    limits::fair_share::Share,
    state::{Collect, Header, Record},
};

/// What a page has beside its records: names, the revision, and a cursor, which is a key of 2,048 bytes as base64.
pub(in crate::http) const FRAME: u64 = 4 << 10;

/// The most JSON of a page that is limited by its [`Measure::Content`]. The largest such page fits as base64.
const MAX_JSON_BYTES: u64 = 12 << 20;

const ITEMS: &[u8] = b"{\"items\":[";
const PREFIXES: &[u8] = b",\"prefixes\":[";

/// The bytes that count towards a page's limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http) enum Measure {
    /// Keys, values and metadata, as far as the page shows them.
    Content,
    /// The JSON of the records.
    Json,
}

/// How large a page may be, and what it shows.
#[derive(Clone, Copy, Debug)]
pub(in crate::http) struct Form {
    /// The most bytes of records, unless the first one alone has more.
    pub(in crate::http) bytes: u64,
    pub(in crate::http) measure: Measure,
    /// The memory for what stands beside them, at least [`FRAME`].
    pub(in crate::http) beside: u64,
    /// How much of each record.
    pub(in crate::http) part: Part,
}

/// What an answer says of records that are not in it.
#[derive(Clone, Debug)]
pub(in crate::http) enum Rest<'a> {
    /// There are none.
    None,
    /// Where the next page goes on.
    Cursor(String),
    /// The keys that were not looked at.
    Left(&'a [String]),
}

/// A page that is being written.
pub(in crate::http) struct Page {
    items: Pieces,
    /// Only of a scan with a delimiter. They are written apart, because records may come after them.
    prefixes: Option<Pieces>,
    form: Form,
    content_bytes: u64,
    now_ms: u64,
    share: Share,
}

impl Page {
    /// An empty one, as of this moment, in this memory.
    pub(in crate::http) fn new(form: Form, now_ms: u64, share: Share) -> Self {
        Page {
            items: Pieces::default(),
            prefixes: None,
            form,
            content_bytes: 0,
            now_ms,
            share,
        }
    }

    /// The same with a list of prefixes.
    pub(in crate::http) fn with_prefixes(mut self) -> Self {
        self.prefixes = Some(Pieces::default());
        self
    }

    /// The answer.
    pub(in crate::http) fn response(mut self, rest: &Rest<'_>, revision: u64) -> Response {
        if self.items.len() == 0 {
            raw(&mut self.items, ITEMS);
        }
        raw(&mut self.items, b"]");
        if let Some(prefixes) = &mut self.prefixes {
            if prefixes.len() == 0 {
                raw(prefixes, PREFIXES);
            }
            raw(prefixes, b"]");
        }
        let end = self.prefixes.as_mut().unwrap_or(&mut self.items);
        match rest {
            Rest::None => {}
            Rest::Cursor(cursor) => {
                raw(end, b",\"cursor\":");
                item::text(end, cursor);
            }
            Rest::Left(keys) => {
                raw(end, b",\"left\":");
                let _ = serde_json::to_writer(&mut *end, keys);
            }
        }
        raw(end, format!(",\"revision\":{revision}}}").as_bytes());
        body::typed("application/json", self.items.body(self.prefixes, self.share))
    }

    /// The bytes of records and prefixes.
    fn filled(&self) -> u64 {
        let prefixes = self.prefixes.as_ref().map_or(0, Pieces::len);
        self.items.len().saturating_sub(ITEMS.len() as u64) + prefixes.saturating_sub(PREFIXES.len() as u64)
    }

    /// Reserves memory for one more element, unless it exceeds the page's limit. The first element may exceed it.
    fn try_reserve(&mut self, json_bytes: u64, content_bytes: u64) -> bool {
        let before = self.filled();
        let json = before + json_bytes;
        let content = self.content_bytes + content_bytes;
        let is_within_limit = match self.form.measure {
            Measure::Content => content <= self.form.bytes && json <= MAX_JSON_BYTES,
            Measure::Json => json <= self.form.bytes,
        };
        let fits = (before == 0 || is_within_limit) && self.share.try_grow(json + self.form.beside);
        if fits {
            self.content_bytes = content;
        }
        fits
    }
}

/// Into memory: it does not fail.
fn raw(json: &mut Pieces, bytes: &[u8]) {
    let _ = json.write_all(bytes);
}

impl Collect for Page {
    fn takes_values(&self) -> bool {
        self.form.part == Part::Whole
    }

    /// No envelope is shorter than its value.
    fn may_fit(&self, header: &Header) -> bool {
        self.filled() == 0 || self.form.part == Part::Key || header.value_length() <= self.form.bytes
    }

    fn add(&mut self, key: &str, record: &Record) -> bool {
        let first = self.items.len() == 0;
        let length = item::length(key, record, self.now_ms, self.form.part);
        let content = match self.form.part {
            Part::Key => key.len() as u64,
            _ => record.charge(key),
        };
        if !self.try_reserve(u64::from(!first) + length, content) {
            return false;
        }
        raw(&mut self.items, if first { ITEMS } else { b"," });
        item::write(&mut self.items, key, record, self.now_ms, self.form.part);
        true
    }

    fn add_prefix(&mut self, prefix: &str) -> bool {
        let mut json = b"{\"prefix\":".to_vec();
        item::text(&mut json, prefix);
        json.push(b'}');
        let first = self.prefixes.as_ref().is_none_or(|prefixes| prefixes.len() == 0);
        if !self.try_reserve(u64::from(!first) + json.len() as u64, prefix.len() as u64) {
            return false;
        }
        let Some(prefixes) = &mut self.prefixes else {
            return false;
        };
        raw(prefixes, if first { PREFIXES } else { b"," });
        raw(prefixes, &json);
        true
    }
}
