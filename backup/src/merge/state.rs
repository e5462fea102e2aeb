//! Merges a full copy with the entries of its increments, and applies the range deletes, the tombstone horizon and the expiry.

use kvfleet_api::backup::{Fingerprint, LOAD_BYTES, TenantSettings, Tombstone};
use tokio::sync::mpsc;

use super::{
    entry::{Entry, KeyState, RecordHeader},
    full::FullReader,
    increments::PointState,
    plan::PlannedChain,
    runs::{self, Cursor},
    stream::cancelled,
};
use crate::error::{Error, Result};

/// The lead over the shard's clock at which a member stops raising a client timestamp.
const MAX_CLOCK_SKEW_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug)]
pub struct MergeOptions {
    /// Records that expire at or before this time are left out. Unix milliseconds.
    pub expiry_ms: u64,
    pub tombstones: Tombstones,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tombstones {
    Include,
    Omit,
}

/// Entries in key order: a single one, or at most [`LOAD_BYTES`].
#[derive(Debug, Default)]
pub struct Batch {
    /// Each ends with a line break.
    pub lines: Vec<u8>,
    /// The number of records and tombstones.
    pub entries: u64,
    pub records: u64,
}

impl Batch {
    pub(super) fn has_room(&self, line: &[u8]) -> bool {
        self.entries == 0 || self.lines.len() + line.len() < LOAD_BYTES
    }

    pub(super) fn push(&mut self, line: &[u8]) {
        self.lines.reserve(line.len() + 1);
        self.lines.extend_from_slice(line);
        self.lines.push(b'\n');
        self.entries += 1;
    }
}

#[derive(Clone, Debug)]
pub struct MergeSummary {
    pub settings: TenantSettings,
    /// The number of records in the stream, without pages.
    pub records: u64,
    /// The number of records that were left out because they had expired.
    pub expired: u64,
    /// The fingerprint of the records in the stream.
    pub fingerprint: Fingerprint,
    /// Their fingerprints for later times.
    pub fingerprints: Fingerprints,
    /// Whether the point has a fingerprint of the tenant. If so, the records match it.
    pub is_fingerprinted: bool,
}

pub(super) struct Output<'a> {
    chain: &'a PlannedChain,
    point: &'a PointState,
    options: MergeOptions,
    summary: MergeSummary,
    /// The fingerprint that the member would have computed at the point.
    at_point: Fingerprint,
    batch: Batch,
    destination: &'a mut Destination,
    /// The current key, and the last one in `batch`.
    key: String,
    batch_end: String,
}

/// The receiver of a merge. A second merge of the same recovery point continues where the first has failed.
pub(super) struct Destination {
    pub(super) sender: mpsc::Sender<Batch>,
    /// The last key that was sent. No key is empty.
    pub(super) sent: String,
}

impl<'a> Output<'a> {
    pub(super) fn new(
        chain: &'a PlannedChain,
        point: &'a PointState,
        options: MergeOptions,
        settings: TenantSettings,
        destination: &'a mut Destination,
    ) -> Self {
        let summary = MergeSummary {
            settings,
            records: 0,
            expired: 0,
            fingerprint: Fingerprint::default(),
            fingerprints: Fingerprints::new(options.expiry_ms),
            is_fingerprinted: point.fingerprint.is_some(),
        };
        Output {
            chain,
            point,
            options,
            summary,
            at_point: Fingerprint::default(),
            batch: Batch::default(),
            destination,
            key: String::new(),
            batch_end: String::new(),
        }
    }

    /// Blocks. An entry of `changes` overrides the one with the same key in `full`.
    pub(super) fn merge(mut self, mut full: FullReader, mut changes: Cursor<'_>) -> Result<MergeSummary> {
        let mut copied = full.next_entry()?;
        let mut has_change = changes.advance()?;
        loop {
            match &copied {
                Some(entry) if !has_change || entry.key.as_bytes() < changes.key() => {
                    self.add(entry, full.line())?;
                    copied = full.next_entry()?;
                }
                Some(entry) if entry.key.as_bytes() == changes.key() => copied = full.next_entry()?,
                _ if has_change => {
                    let entry = Entry::parse(changes.line()).ok_or_else(|| Error::internal(runs::CORRUPT))?;
                    self.add(&entry, changes.line())?;
                    has_change = changes.advance()?;
                }
                _ => return self.finish(),
            }
        }
    }

    fn finish(mut self) -> Result<MergeSummary> {
        if let Some(expected) = self.point.fingerprint.filter(|expected| *expected != self.at_point) {
            let tenant = &self.chain.tenant.name;
            let merged = self.at_point;
            let problem = format!("states that the tenant {tenant:?} has {expected}, but the objects of its chain have {merged}");
            return Err(Error::damaged(&self.chain.point_name, problem));
        }
        self.flush()?;
        Ok(self.summary)
    }

    fn add(&mut self, entry: &Entry, line: &[u8]) -> Result<()> {
        if self.destination.sender.is_closed() {
            return Err(cancelled());
        }
        self.key.clone_from(&entry.key);
        match entry.state {
            KeyState::Record(record) => self.add_record(&entry.key, record, line),
            KeyState::Tombstone(tombstone) => {
                let oldest = self.point.oldest_tombstone.as_ref();
                if oldest.is_some_and(|oldest| (tombstone.since_ms, &entry.key) >= (oldest.since_ms, &oldest.key)) {
                    self.write_tombstone(line)
                } else {
                    Ok(())
                }
            }
            KeyState::Deleted => Ok(()),
        }
    }

    fn add_record(&mut self, key: &str, record: RecordHeader, line: &[u8]) -> Result<()> {
        let is_expired = |time_ms| record.expires_at_ms.is_some_and(|expires_at_ms| expires_at_ms <= time_ms);
        let point_ms = self.chain.point.read_at_ms;
        // The ranges are ordered by revision, and the oldest one deletes the record. That counts as a write, which an expiry does not.
        if let Some(range) = self.point.ranges.iter().find(|range| range.hides(key, record.revision)) {
            let timestamp_ms = if is_expired(range.at_ms) {
                record.timestamp_ms
            } else {
                record.timestamp_ms.map(|stored_ms| deletion_timestamp(stored_ms, range.at_ms))
            };
            return self.leave_tombstone(key, timestamp_ms, point_ms);
        }
        let fingerprint = Fingerprint::of(key, record.revision);
        if !is_expired(point_ms) {
            self.at_point += fingerprint;
        }
        // Keys that start with NUL hold the pages of large collections, or an unfinished import.
        let records = u64::from(!key.starts_with('\0'));
        if is_expired(self.options.expiry_ms) {
            self.summary.expired += records;
            return self.leave_tombstone(key, record.timestamp_ms, record.expires_at_ms.unwrap_or_default().max(point_ms));
        }
        self.summary.records += records;
        self.summary.fingerprint += fingerprint;
        self.summary.fingerprints.add(fingerprint, record.expires_at_ms);
        self.write(line, records)
    }

    /// Writes the tombstone that a member would leave when it removes a record with a client timestamp.
    fn leave_tombstone(&mut self, key: &str, timestamp_ms: Option<u64>, since_ms: u64) -> Result<()> {
        let Some(timestamp_ms) = timestamp_ms else { return Ok(()) };
        let key = serde_json::json!(key);
        let tombstone = serde_json::json!(Tombstone { timestamp_ms, since_ms });
        self.write_tombstone(format!(r#"{{"key":{key},"tombstone":{tombstone}}}"#).as_bytes())
    }

    fn write_tombstone(&mut self, line: &[u8]) -> Result<()> {
        match self.options.tombstones {
            Tombstones::Include => self.write(line, 0),
            Tombstones::Omit => Ok(()),
        }
    }

    fn write(&mut self, line: &[u8], records: u64) -> Result<()> {
        if self.key <= self.destination.sent {
            return Ok(());
        }
        if !self.batch.has_room(line) {
            self.flush()?;
        }
        self.batch.push(line);
        self.batch.records += records;
        self.batch_end.clone_from(&self.key);
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        if self.batch.entries == 0 {
            return Ok(());
        }
        self.destination.sent.clone_from(&self.batch_end);
        self.destination
            .sender
            .blocking_send(std::mem::take(&mut self.batch))
            .map_err(|_| cancelled())
    }
}

/// Returns the timestamp that a member gives a deletion at `at_ms` that has none of its own: one that is later than the record's.
fn deletion_timestamp(stored_ms: u64, at_ms: u64) -> u64 {
    let next_ms = stored_ms.saturating_add(1).min(at_ms.saturating_add(MAX_CLOCK_SKEW_MS));
    next_ms.max(stored_ms).max(at_ms)
}

/// The distance of the first time of [`Fingerprints`] from the start. Each further one is twice as far, and the last is
/// beyond the longest TTL.
const FIRST_STEP_MS: u64 = 10_000;
const STEPS: usize = 27;

/// The fingerprints of a set of records for several future times.
///
/// Loaded records expire while the load continues, so a member can only be asked about those that outlive a time that is still ahead. That
/// time is not known until the load ends.
#[derive(Clone, Debug)]
pub struct Fingerprints {
    /// Each time, with the records that outlive it but not the next one.
    steps: Vec<(u64, Fingerprint)>,
}

impl Fingerprints {
    fn new(start_ms: u64) -> Self {
        let step = |number| (start_ms.saturating_add(FIRST_STEP_MS << number), Fingerprint::default());
        Fingerprints {
            steps: (0..STEPS).map(step).collect(),
        }
    }

    fn add(&mut self, record: Fingerprint, expires_at_ms: Option<u64>) {
        let outlived = |(time_ms, _): &&mut (u64, Fingerprint)| expires_at_ms.is_none_or(|expires_at_ms| expires_at_ms > *time_ms);
        if let Some((_, fingerprint)) = self.steps.iter_mut().rfind(outlived) {
            *fingerprint += record;
        }
    }

    /// Returns the times after `now_ms` in ascending order, each with the fingerprint of the records that outlive it.
    pub fn after(&self, now_ms: u64) -> Vec<(u64, Fingerprint)> {
        let mut total = Fingerprint::default();
        let later = self.steps.iter().rev().take_while(|(time_ms, _)| *time_ms > now_ms);
        let mut totals: Vec<_> = later
            .map(|(time_ms, fingerprint)| {
                total += *fingerprint;
                (*time_ms, total)
            })
            .collect();
        totals.reverse();
        totals
    }
}
