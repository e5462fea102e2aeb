//! What happens to records, as it is told: one event per change of a record, noted at the one place where records change.
//!
//! In: the events of a batch, in the order of their revisions. Out: how many of each kind there were, and the events to who keeps them
//! ([`ChangeSink`]); a batch has a bounded number of rows, and so of events. Absent: keeping them (`history`), and the rows of deleted tenants,
//! which no reader can see when they go.

use std::sync::Arc;

use bytes::Bytes;

use super::codec::DecodeError;
use super::record::Header;
use super::record::Record;
use super::record::ValueLocation;
use super::tenants::TenantId;

/// What happened to a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// It was written.
    Put,
    /// It was deleted.
    Delete,
    /// It had expired and was removed.
    Expire,
    /// It was removed to make room for a write.
    Evict,
}

impl ChangeKind {
    /// Every kind.
    pub const ALL: [ChangeKind; 4] = [ChangeKind::Put, ChangeKind::Delete, ChangeKind::Expire, ChangeKind::Evict];

    /// As metrics name it.
    pub const fn name(self) -> &'static str {
        match self {
            ChangeKind::Put => "put",
            ChangeKind::Delete => "delete",
            ChangeKind::Expire => "expire",
            ChangeKind::Evict => "evict",
        }
    }
}

/// One change of one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// Whose record.
    pub tenant: TenantId,
    /// Its key.
    pub key: Arc<str>,
    /// The revision that the change took.
    pub revision: u64,
    /// When it happened, by the shard's time, Unix milliseconds.
    pub time_ms: u64,
    /// What happened.
    pub kind: ChangeKind,
    /// Of a put: the record's row, which has a small value in it. Else empty.
    pub header: Bytes,
    /// Of a put: the value that has a row of its own; none where there is none, or where the put left it as it was and did not read it.
    pub value: Option<Bytes>,
    /// Whether this put overwrote an expired record that had not been swept. That removal takes no revision (docs/adr/0039).
    pub replaces_expired: bool,
}

impl Change {
    /// The record as it was written; none for what is no put. Without [`Change::value`] a value that lies apart is empty here.
    ///
    /// # Errors
    /// When the header is none.
    pub fn record(&self) -> Result<Option<Record>, DecodeError> {
        if self.kind != ChangeKind::Put {
            return Ok(None);
        }
        let header = Header::decode(&self.header)?;
        Ok(Some(header.into_record(self.value.clone())))
    }

    /// Where the value is that the put left as it was; none when the change has all that it is to have.
    pub fn unchanged_value(&self) -> Option<ValueLocation> {
        if self.kind != ChangeKind::Put || self.value.is_some() {
            return None;
        }
        let header = Header::decode(&self.header).ok()?;
        header.is_separate().then_some(header.value)
    }

    /// The number of feed events: two for a put that is preceded by the `expire` of the record that it overwrote.
    pub fn event_count(&self) -> usize {
        1 + usize::from(self.replaces_expired)
    }

    /// The bytes that it holds.
    pub fn bytes(&self) -> u64 {
        (self.key.len() + self.header.len() + self.value.as_ref().map_or(0, Bytes::len)) as u64
    }
}

/// The changes of one atomic batch, and between which revisions they lie: some revisions are of no record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeBatch {
    /// The state's revision before the batch.
    pub before: u64,
    /// The state's revision with it.
    pub after: u64,
    /// The shard's time with it, Unix milliseconds.
    pub time_ms: u64,
    /// In the order of their revisions.
    pub changes: Vec<Change>,
    /// Tenants that are no more: what is kept of them is to go.
    pub deleted_tenants: Vec<TenantId>,
}

/// Who keeps changes. It is called by the apply thread, must not fail, and blocks no longer than the store does.
pub trait ChangeSink: Send {
    /// These changes are about to be written to the store: no reader may see them yet.
    fn prepare(&mut self, changes: ChangeBatch);

    /// The store has reached this revision. What was prepared beyond it has not happened.
    fn commit(&mut self, revision: u64);

    /// A whole other state has come, of this revision and this time: what led to it is not known.
    fn reset(&mut self, revision: u64, time_ms: u64);

    /// Makes durable what was reached: the store is made durable next.
    fn flush(&mut self);
}

/// How many changes this member has applied since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChangeCounts([u64; ChangeKind::ALL.len()]);

impl ChangeCounts {
    /// Takes the changes of a batch that is in the store.
    pub(super) fn add(&mut self, changes: &[Change]) {
        for change in changes {
            let implied = change.replaces_expired.then_some(ChangeKind::Expire);
            for kind in implied.into_iter().chain([change.kind]) {
                if let Some(count) = self.0.get_mut(kind as usize) {
                    *count += 1;
                }
            }
        }
    }

    /// How many of a kind.
    pub fn get(&self, kind: ChangeKind) -> u64 {
        self.0.get(kind as usize).copied().unwrap_or_default()
    }
}
