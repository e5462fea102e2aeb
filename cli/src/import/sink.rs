//! Receives the entries of a source, checks them, and sends them on in batches.

mod upload;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use kvfleet_api::record::rules::default_ttl_ms;
use kvfleet_redis::value::Type;
use tokio::sync::mpsc;

use super::{
    duplicates::{MAX_TRACKED_KEYS, SeenKeys},
    record::{Extent, Invalid, Omission, OnInvalid, Position, Record, Skip},
    rules::{Encoded, Rules},
};
use crate::{
    error::{Error, Result},
    output::count,
};

/// The most keys that one request can read.
const MAX_BATCH_ENTRIES: usize = 1_000;
/// Keeps a request within 1 MiB, the default body limit of nginx.
const MAX_BATCH_BYTES: usize = (1 << 20) - (32 << 10);
/// Bounds the warnings whose text comes from the source.
const MAX_REMARKS: usize = 32;

/// What to do with a source that is known to be incomplete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnPartial {
    Stop,
    Warn,
}

/// The records of one request, and the entries between them that are left out.
#[derive(Default)]
pub struct Batch {
    pub records: Vec<(Position, Encoded)>,
    pub omissions: Vec<Omission>,
    /// The only record exceeds the tenant's `maxBatchSize`, or has parts.
    pub is_oversized: bool,
    /// Sent after the records.
    pub part: Option<PartLine>,
    bytes: usize,
}

/// A line for `POST /import` that changes only the draft of a large collection.
pub struct PartLine {
    pub position: Position,
    pub json: String,
    pub is_first: bool,
}

/// A collection whose last line has not arrived.
struct Upload {
    /// The position of the first part.
    position: Position,
    key: String,
    value_type: Type,
    /// Parts from the source. Each may be sent as several.
    received: u64,
    sent: u64,
    bytes: u64,
    /// The first error. It is reported with the last line, so that the collection counts as one entry.
    error: Option<String>,
}

pub struct Sink {
    pub rules: Arc<Rules>,
    on_invalid: OnInvalid,
    on_partial: OnPartial,
    sender: mpsc::Sender<Batch>,
    batch: Batch,
    upload: Option<Upload>,
    seen: SeenKeys,
    warnings: Vec<String>,
    /// The number of records for each remark.
    remarks: BTreeMap<String, u64>,
}

pub fn now_ms() -> u64 {
    let elapsed = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX)
}

impl Sink {
    pub fn new(rules: Arc<Rules>, on_invalid: OnInvalid, on_partial: OnPartial, sender: mpsc::Sender<Batch>) -> Self {
        Sink {
            rules,
            on_invalid,
            on_partial,
            sender,
            batch: Batch::default(),
            upload: None,
            seen: SeenKeys::new(MAX_TRACKED_KEYS),
            warnings: Vec::new(),
            remarks: BTreeMap::new(),
        }
    }

    /// Takes the next entry of a file. Blocks while the previous batches are being written.
    pub fn entry(&mut self, position: Position, entry: std::result::Result<Record, Invalid>) -> Result<()> {
        if let Ok(record) = &entry {
            match record.extent {
                Extent::Part(number) => return self.part(position, record, number),
                Extent::Whole | Extent::AfterParts(_) => self.expect_last_line(record)?,
            }
        }
        match entry {
            Ok(record) if !self.is_new(&record.key) => {
                self.discard_parts()?;
                let detail = "the key occurs earlier in the source; remove one of the two";
                self.refuse(position, Invalid::new(&record.key, detail))
            }
            Ok(record) => self.distinct(position, &record),
            Err(invalid) => self.refuse(position, invalid),
        }
    }

    /// Returns whether this is the first occurrence of the key.
    pub fn is_new(&mut self, key: &str) -> bool {
        self.seen.insert(key)
    }

    /// Takes a record whose key has passed [`Sink::is_new`].
    pub fn distinct(&mut self, position: Position, record: &Record) -> Result<()> {
        if let Extent::AfterParts(parts) = record.extent {
            return self.complete(position, record, parts);
        }
        match self.rules.encode(record, now_ms()) {
            Err(_) if self.rules.needs_parts(record) => {
                self.part(position, record, 0)?;
                self.complete(position, record, 1)
            }
            encoded => self.add(position, record, encoded),
        }
    }

    /// Takes a record with the result of [`Rules::encode`].
    fn add(&mut self, position: Position, record: &Record, encoded: std::result::Result<Option<Encoded>, String>) -> Result<()> {
        let encoded = match encoded {
            Ok(Some(encoded)) => encoded,
            Ok(None) => return self.skip(position, &record.key, Skip::Expired),
            Err(detail) => return self.refuse(position, Invalid::new(&record.key, detail)),
        };
        if encoded.gets_default_ttl
            && let Some(ms) = default_ttl_ms(&self.rules.limits)
        {
            let ttl = kvfleet_units::duration::format(ms);
            self.remark(&format!(
                "no expiry in the source, so the tenant's default TTL of {ttl} applies; --ttl sets another"
            ));
        }
        let max_bytes = usize::try_from(self.rules.limits.max_batch_size).unwrap_or(usize::MAX);
        if self.batch.is_oversized
            || encoded.has_parts
            || self.batch.bytes + encoded.json.len() > max_bytes.min(MAX_BATCH_BYTES)
            || self.batch.records.len() as u64 >= self.rules.limits.max_batch_operations
        {
            self.flush()?;
        }
        self.batch.is_oversized = encoded.has_parts || record.value.len() > max_bytes;
        self.batch.bytes += encoded.json.len();
        self.batch.records.push((position, encoded));
        self.flush_if_full()
    }

    pub fn skip(&mut self, position: Position, key: &str, skip: Skip) -> Result<()> {
        self.batch.omissions.push(Omission::skipped(position, key, skip));
        self.flush_if_full()
    }

    pub fn refuse(&mut self, position: Position, invalid: Invalid) -> Result<()> {
        self.batch.omissions.push(Omission::refused(position, invalid));
        if self.on_invalid == OnInvalid::Skip {
            return self.flush_if_full();
        }
        Err(Error::usage(format!(
            "stopped at {position}; correct it, or leave it out with --skip-invalid"
        )))
    }

    /// Reports that the source is incomplete. `cause` includes the remedy.
    pub fn partial(&mut self, cause: &str) -> Result<()> {
        if self.on_partial == OnPartial::Stop {
            return Err(Error::usage(format!("{cause}, or pass --allow-partial to import it as it is")));
        }
        self.warn(cause.split("; ").next().unwrap_or(cause).to_owned());
        Ok(())
    }

    pub fn warn(&mut self, warning: String) {
        if self.warnings.len() < MAX_REMARKS {
            self.warnings.push(warning);
        }
    }

    /// Counts a record for a warning that begins with their number.
    pub fn remark(&mut self, remark: &str) {
        if let Some(records) = self.remarks.get_mut(remark) {
            *records += 1;
        } else if self.remarks.len() < MAX_REMARKS {
            self.remarks.insert(remark.to_owned(), 1);
        }
    }

    /// Takes the result of reading the source, sends the last batch, and returns the warnings.
    pub fn finish(mut self, result: Result<()>) -> Result<Vec<String>> {
        let result = result.and_then(|()| self.refuse_incomplete());
        if result.is_err() {
            // A short stream with an error then writes nothing.
            self.batch.records.clear();
        }
        self.discard_parts()?;
        self.flush()?;
        result?;
        if !self.seen.is_exact() {
            let tracked = count(MAX_TRACKED_KEYS as u64, "key");
            self.warnings.push(format!(
                "the source is not sorted, and only its first {tracked} were checked for repetitions"
            ));
        }
        let remarks = self
            .remarks
            .iter()
            .map(|(remark, records)| format!("{}: {remark}", count(*records, "record")));
        self.warnings.extend(remarks);
        Ok(self.warnings)
    }

    fn flush_if_full(&mut self) -> Result<()> {
        let is_full = self.batch.records.len() + self.batch.omissions.len() >= MAX_BATCH_ENTRIES;
        if is_full { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        let batch = std::mem::take(&mut self.batch);
        self.sender.blocking_send(batch).map_err(|_| Error::other("the import has stopped"))
    }
}
