//! Change events, one per change of a record, and the [`ChangeSink`] that passes them to `changefeed`.
//!
//! A batch has a bounded number of rows and therefore of events. Removing the rows of a deleted tenant produces no events, because no
//! reader can see those rows.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    codec::DecodeError,
    rows::{
        pages::is_internal_key,
        record::{Header, Kind, MAX_INLINE_BYTES, Record, ValueLocation},
    },
    tenants::TenantId,
};
use crate::storage::CommitStatus;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    Put,
    Delete,
    /// The record had expired and was removed.
    Expire,
    /// The record was evicted to free quota for a write.
    Evict,
}

impl ChangeKind {
    pub const ALL: [ChangeKind; 4] = [ChangeKind::Put, ChangeKind::Delete, ChangeKind::Expire, ChangeKind::Evict];

    /// The value of the metric label.
    pub const fn name(self) -> &'static str {
        match self {
            ChangeKind::Put => "put",
            ChangeKind::Delete => "delete",
            ChangeKind::Expire => "expire",
            ChangeKind::Evict => "evict",
        }
    }
}

/// A change to one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub tenant: TenantId,
    pub key: Arc<str>,
    /// The revision of the change.
    pub revision: u64,
    /// Shard time of the change, in Unix milliseconds.
    pub time_ms: u64,
    pub kind: ChangeKind,
    /// For a put, the encoded header, which includes an inline value. Empty otherwise, and for a page.
    pub header: Bytes,
    /// For a put, the separately stored value. `None` if there is none, or if the put left it unchanged and did not read it.
    pub value: Option<Bytes>,
    /// Whether this put overwrote an expired record that had not been swept. That removal takes no revision (docs/internals/adr/0021).
    pub replaces_expired: bool,
}

impl Change {
    /// Returns the written record, or `None` if this is not a put. A separately stored value is empty unless [`Change::value`] is set.
    pub fn record(&self) -> Result<Option<Record>, DecodeError> {
        if self.kind != ChangeKind::Put {
            return Ok(None);
        }
        let header = Header::decode(&self.header)?;
        Ok(Some(header.into_record(self.value.clone())))
    }

    /// Returns the location of a separately stored value that the put left unchanged, or `None` if the change is already complete.
    pub fn unchanged_value(&self) -> Option<ValueLocation> {
        if self.kind != ChangeKind::Put || self.value.is_some() {
            return None;
        }
        let header = Header::decode(&self.header).ok()?;
        header.is_separate().then_some(header.value)
    }

    /// Whether this is a put that lacks the value of its record.
    pub fn omits_value(&self) -> bool {
        self.kind == ChangeKind::Put && self.value.is_none() && Header::decode(&self.header).is_ok_and(|header| !header.is_self_contained())
    }

    /// Returns the header of a put whose value is not in the history, but may still be in the store. See [`Header::has_value_of`].
    pub fn fillable_header(&self) -> Option<Header> {
        if self.kind != ChangeKind::Put || self.value.is_some() {
            return None;
        }
        Header::decode(&self.header).ok().filter(|header| match header.paged() {
            // The event of a long list has only its length, however the list is stored.
            Some(paged) if header.kind == Kind::List => paged.bytes <= (MAX_INLINE_BYTES + "[]".len()) as u64,
            Some(_) => header.read_length() > 0,
            None => header.is_separate(),
        })
    }

    /// Whether a feed for this key prefix shows the change.
    pub fn is_in_feed(&self, prefix: &str) -> bool {
        self.key.starts_with(prefix) && !is_internal_key(&self.key)
    }

    /// The number of feed events: two for a put that is preceded by the `expire` of the record that it overwrote.
    pub fn event_count(&self) -> usize {
        1 + usize::from(self.replaces_expired)
    }

    pub fn bytes(&self) -> u64 {
        (self.key.len() + self.header.len() + self.value.as_ref().map_or(0, Bytes::len)) as u64
    }
}

/// Links the removal of a record to the range delete that had hidden it.
#[derive(Clone, Copy)]
pub(super) struct RangeRemoval {
    pub(super) revision: u64,
    pub(super) range_revision: u64,
}

/// The changes of one atomic batch and the revision range that it covers. Not every revision belongs to a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeBatch {
    /// The revision before the batch.
    pub before: u64,
    /// The revision after the batch.
    pub after: u64,
    /// Shard time after the batch, in Unix milliseconds.
    pub time_ms: u64,
    /// In revision order.
    pub changes: Vec<Change>,
    /// Tenants deleted by the batch. Their history must be removed.
    pub deleted_tenants: Vec<TenantId>,
}

/// Receiver of change events. It runs on the apply thread, must not fail, and must not block for longer than the store does.
pub trait ChangeSink: Send {
    /// Passes in the progress of the store, before the first batch. A crash rolls the state back to its last commit.
    fn set_commit_status(&mut self, _status: Arc<CommitStatus>) {}

    /// Stages changes that are about to be written to the store. Readers must not see them yet.
    fn prepare(&mut self, changes: ChangeBatch);

    /// Shows the prepared changes to readers.
    fn publish(&mut self);

    /// Wakes the tenant's subscribers, so that they check their access against the latest view.
    fn wake_subscribers(&mut self, tenant: TenantId);

    /// Restarts at this revision and time after the whole state was replaced. The changes that led to the new state are unknown.
    fn reset(&mut self, revision: u64, time_ms: u64);

    /// Returns a function that makes all changes durable that are prepared when it runs. It runs just before the store is flushed.
    fn flusher(&self) -> Box<dyn FnOnce() + Send>;
}

/// Number of changes per kind that this member has applied since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChangeCounts([u64; ChangeKind::ALL.len()]);

impl ChangeCounts {
    /// Counts the changes of a batch.
    pub(super) fn add(&mut self, changes: &[Change]) {
        for change in changes.iter().filter(|change| !is_internal_key(&change.key)) {
            let implied = change.replaces_expired.then_some(ChangeKind::Expire);
            for kind in implied.into_iter().chain([change.kind]) {
                if let Some(count) = self.0.get_mut(kind as usize) {
                    *count += 1;
                }
            }
        }
    }

    pub fn get(&self, kind: ChangeKind) -> u64 {
        self.0.get(kind as usize).copied().unwrap_or_default()
    }
}
