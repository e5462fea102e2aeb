//! Encodes a page of records as JSON: `{"items":[…],"revision":57}`.
//!
//! Records are encoded as they are read, so only one of them is in memory besides the page.

use axum::response::Response;

use super::body::{self, ChunkedBuf};
use crate::{
    limits::fair_share::Share,
    protocol::{
        item::{self, Detail},
        sink::Sink,
    },
    state::{Header, PageSink, Record},
};

/// Bytes of a page besides its records: field names, the revision, and a cursor, which is a key of up to 8,192 bytes in base64.
pub(in crate::http) const PAGE_OVERHEAD: u64 = 12 << 10;

/// Limit on the JSON of a page that is measured by [`SizeMeasure::Content`]. The largest such page fits as base64.
const MAX_JSON_BYTES: u64 = 12 << 20;

const ITEMS_START: &[u8] = b"{\"items\":[";
const PREFIXES_START: &[u8] = b",\"prefixes\":[";

/// The bytes that count towards a page's limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http) enum SizeMeasure {
    /// Keys, values and metadata, as far as the page includes them.
    Content,
    /// The JSON of the records.
    Json,
}

/// Size limit and level of detail of a page.
#[derive(Clone, Copy, Debug)]
pub(in crate::http) struct PageOptions {
    /// Limit on the records' bytes. The first record may exceed it.
    pub(in crate::http) max_bytes: u64,
    pub(in crate::http) measure: SizeMeasure,
    /// Memory for everything but the records; at least [`PAGE_OVERHEAD`].
    pub(in crate::http) overhead: u64,
    pub(in crate::http) detail: Detail,
}

/// Describes the records that did not fit into the page.
#[derive(Clone, Debug)]
pub(in crate::http) enum Continuation<'a> {
    None,
    /// The position of the next page.
    Cursor(String),
    /// The requested keys that were not read.
    Keys(&'a [String]),
}

pub(in crate::http) struct PageWriter {
    items: ChunkedBuf,
    /// Set only for a scan with a delimiter. A separate buffer, because records may follow a prefix.
    prefixes: Option<ChunkedBuf>,
    options: PageOptions,
    content_bytes: u64,
    now_ms: u64,
    share: Share,
}

impl PageWriter {
    /// Creates an empty page as of `now_ms`, whose memory is charged to `share`.
    pub(in crate::http) fn new(options: PageOptions, now_ms: u64, share: Share) -> Self {
        PageWriter {
            items: ChunkedBuf::default(),
            prefixes: None,
            options,
            content_bytes: 0,
            now_ms,
            share,
        }
    }

    /// Adds the list of prefixes.
    pub(in crate::http) fn with_prefixes(mut self) -> Self {
        self.prefixes = Some(ChunkedBuf::default());
        self
    }

    pub(in crate::http) fn into_response(mut self, continuation: &Continuation<'_>, revision: u64) -> Response {
        if self.items.len() == 0 {
            self.items.put(ITEMS_START);
        }
        self.items.put(b"]");
        if let Some(prefixes) = &mut self.prefixes {
            if prefixes.len() == 0 {
                prefixes.put(PREFIXES_START);
            }
            prefixes.put(b"]");
        }
        let end = self.prefixes.as_mut().unwrap_or(&mut self.items);
        match continuation {
            Continuation::None => {}
            Continuation::Cursor(cursor) => {
                end.put(b",\"cursor\":");
                end.put_json(cursor);
            }
            Continuation::Keys(keys) => {
                end.put(b",\"left\":");
                end.put_json(keys);
            }
        }
        end.put(format!(",\"revision\":{revision}}}").as_bytes());
        body::with_type("application/json", self.items.into_body(self.prefixes, self.share))
    }

    /// Encoded bytes of the records and prefixes.
    fn used_bytes(&self) -> u64 {
        let prefixes = self.prefixes.as_ref().map_or(0, ChunkedBuf::len);
        self.items.len().saturating_sub(ITEMS_START.len() as u64) + prefixes.saturating_sub(PREFIXES_START.len() as u64)
    }

    /// Reserves memory for one more element, unless it exceeds the page's limit. The first element may exceed it.
    fn try_reserve(&mut self, json_bytes: u64, content_bytes: u64) -> bool {
        let before = self.used_bytes();
        let json = before + json_bytes;
        let content = self.content_bytes + content_bytes;
        let is_within_limit = match self.options.measure {
            SizeMeasure::Content => content <= self.options.max_bytes && json <= MAX_JSON_BYTES,
            SizeMeasure::Json => json <= self.options.max_bytes,
        };
        let fits = (before == 0 || is_within_limit) && self.share.try_grow(json + self.options.overhead);
        if fits {
            self.content_bytes = content;
        }
        fits
    }
}

impl PageSink for PageWriter {
    fn needs_values(&self) -> bool {
        self.options.detail == Detail::Full
    }

    /// No envelope is shorter than its value.
    fn may_fit(&self, header: &Header) -> bool {
        self.used_bytes() == 0 || self.options.detail.omits_content() || header.read_length() <= self.options.max_bytes
    }

    fn add(&mut self, key: &str, record: &Record) -> bool {
        let first = self.items.len() == 0;
        let length = item::encoded_len(key, record, self.now_ms, self.options.detail);
        let content = match self.options.detail {
            detail if detail.omits_content() => key.len() as u64,
            _ if record.omission().is_some() => record.own_bytes(key),
            _ => record.charge(key),
        };
        if !self.try_reserve(u64::from(!first) + length, content) {
            return false;
        }
        self.items.put(if first { ITEMS_START } else { b"," });
        item::write(&mut self.items, key, record, self.now_ms, self.options.detail);
        true
    }

    fn add_prefix(&mut self, prefix: &str) -> bool {
        let mut json = b"{\"prefix\":".to_vec();
        json.put_json(prefix);
        json.push(b'}');
        let first = self.prefixes.as_ref().is_none_or(|prefixes| prefixes.len() == 0);
        if !self.try_reserve(u64::from(!first) + json.len() as u64, prefix.len() as u64) {
            return false;
        }
        let Some(prefixes) = &mut self.prefixes else {
            return false;
        };
        prefixes.put(if first { PREFIXES_START } else { b"," });
        prefixes.put(&json);
        true
    }
}
