//! Writes the frames of a snapshot to a new store. Each frame is verified before its rows are written, and the whole stream before success
//! is reported. A refused or abandoned snapshot is removed. Blocks on disk I/O, so keep it off the async threads.

use std::sync::Arc;

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use super::{
    error::SnapshotError,
    frame::{self, Frame, MAX_FRAME_BYTES, RowCounts},
    header::{Origin, SnapshotHeader},
};
use crate::{
    state::{
        level::Level,
        rows::{digest::Digest, keys, meta},
    },
    storage::{BulkLoader, FORMAT, Keyspace, Row, StoreError},
};

/// Removes a store that was never installed.
pub type Discard = Arc<dyn Fn(u64) + Send + Sync>;

/// A snapshot that is being received.
pub struct SnapshotReceiver {
    header: SnapshotHeader,
    rows: Option<Box<dyn BulkLoader>>,
    discard: Discard,
    hasher: Box<Xxh3>,
    counts: RowCounts,
    row_digest: Digest,
    /// The row digest in the sender's `meta` keyspace.
    sender_digest: Option<Digest>,
    applied_row: Option<Bytes>,
    /// The index in `counts` of the current section.
    section_index: usize,
    last_key: Option<Bytes>,
    bytes: u64,
    received: Option<ReceivedSnapshot>,
}

/// A complete, verified and durable snapshot. It is removed if dropped before it is installed.
pub struct ReceivedSnapshot {
    pub header: SnapshotHeader,
    set: u64,
    discard: Option<Discard>,
}

impl ReceivedSnapshot {
    /// Returns the store id to pass to [`Machine::replace`](crate::state::Machine::replace).
    pub fn set(&self) -> u64 {
        self.set
    }

    /// Marks the snapshot as installed, so that it is not removed on drop.
    pub fn mark_installed(mut self) {
        self.discard = None;
    }
}

impl Drop for ReceivedSnapshot {
    fn drop(&mut self) {
        let Some(discard) = self.discard.take() else { return };
        let set = self.set;
        // Removing files is slow, and this may be an async thread. If the removal does not run, the next start cleans up.
        let removal = std::thread::Builder::new().name("remove-store".to_owned());
        let _ = removal.spawn(move || discard(set));
    }
}

impl std::fmt::Debug for ReceivedSnapshot {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Received(set {}, {:?})", self.set, self.header.applied)
    }
}

impl SnapshotReceiver {
    /// Starts receiving from the first frame, supporting feature levels up to `max_level`. `create` creates the destination store, and is
    /// called only once the frame has been accepted.
    pub fn begin(
        first: &Bytes,
        own_origin: Origin,
        max_level: Level,
        create: impl FnOnce() -> Result<Box<dyn BulkLoader>, StoreError>,
        discard: Discard,
    ) -> Result<Self, SnapshotError> {
        let (frame, body) = frame::read(first).map_err(|error| refused(0, error.0))?;
        let Frame::Begin {
            origin,
            rows_format,
            sections,
            header,
        } = frame
        else {
            return Err(refused(0, "the first frame is not a header"));
        };

        if origin != own_origin {
            return Err(SnapshotError::WrongOrigin {
                found: origin.cluster,
                found_shard: origin.shard,
                own: own_origin.cluster,
                own_shard: own_origin.shard,
            });
        }
        match rows_format {
            FORMAT => {}
            found if found > FORMAT => return Err(SnapshotError::NewerFormat { found, supported: FORMAT }),
            found => return Err(SnapshotError::OlderFormat { found, supported: FORMAT }),
        }
        max_level.ensure_supports(header.level)?;

        let mut hasher = Box::new(Xxh3::new());
        hasher.update(&body);
        Ok(SnapshotReceiver {
            header,
            rows: Some(create()?),
            discard,
            hasher,
            counts: sections.into_iter().map(|section| (section, 0)).collect(),
            row_digest: Digest::default(),
            sender_digest: None,
            applied_row: None,
            section_index: 0,
            last_key: None,
            bytes: first.len() as u64,
            received: None,
        })
    }

    pub fn header(&self) -> &SnapshotHeader {
        &self.header
    }

    /// Returns the number of bytes received.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Processes the next frame. After the last frame the snapshot is durable. The receiver must not be used after an error.
    pub fn push_frame(&mut self, bytes: &Bytes) -> Result<(), SnapshotError> {
        if bytes.len() > MAX_FRAME_BYTES {
            return Err(self.refused(format!(
                "a frame has {} bytes, but at most {MAX_FRAME_BYTES} are allowed",
                bytes.len()
            )));
        }
        let (frame, body) = frame::read(bytes).map_err(|error| self.refused(error.0))?;
        if self.received.is_some() {
            return Err(self.refused("unexpected frame after the end frame"));
        }
        match frame {
            Frame::Begin { .. } => return Err(self.refused("duplicate header frame")),
            Frame::Rows { keyspace, rows } => self.push_rows(keyspace, rows, &body)?,
            Frame::End { counts, digest, drift } => self.push_end(counts, digest, drift)?,
        }
        self.bytes += bytes.len() as u64;
        Ok(())
    }

    /// Returns the received snapshot, or [`SnapshotError::Refused`] if the end frame is missing.
    pub fn finish(mut self) -> Result<ReceivedSnapshot, SnapshotError> {
        match self.received.take() {
            Some(received) => Ok(received),
            None => Err(self.refused("the stream ends before the end frame")),
        }
    }

    fn refused(&self, reason: impl Into<String>) -> SnapshotError {
        refused(self.bytes, reason)
    }

    fn push_rows(&mut self, keyspace: Keyspace, rows: Vec<Row>, body: &Bytes) -> Result<(), SnapshotError> {
        let Some(index) = self.counts.iter().position(|(section, _)| *section == keyspace) else {
            return Err(self.refused(format!("keyspace {} is not listed in the header", keyspace.name())));
        };
        if index < self.section_index {
            return Err(self.refused(format!("rows of {} follow those of a later keyspace", keyspace.name())));
        }
        if rows.is_empty() {
            return Err(self.refused("a frame without rows"));
        }

        while self.section_index < index {
            self.close_keyspace();
        }
        if self.counts.get(index) == Some(&(keyspace, 0)) {
            self.hasher.update(&[keyspace.code()]);
        }

        for (key, value) in &rows {
            if self.last_key.as_ref().is_some_and(|last| last >= key) {
                return Err(self.refused(format!("rows of {} are not in ascending order", keyspace.name())));
            }
            self.last_key = Some(key.clone());
            self.row_digest.add(keyspace, key, value);
            if keyspace == Keyspace::Meta && key.as_ref() == keys::DIGEST {
                let sender_digest =
                    Digest::decode(value).map_err(|error| self.refused(format!("cannot decode the digest row: {error}")))?;
                self.sender_digest = Some(sender_digest);
            }
            if keyspace == Keyspace::Meta && key.as_ref() == keys::APPLIED {
                self.applied_row = Some(value.clone());
            }
        }
        self.hasher.update(body.get(frame::ROWS_HEADER_BYTES..).unwrap_or_default());
        if let Some((_, count)) = self.counts.get_mut(index) {
            *count += rows.len() as u64;
        }

        match &mut self.rows {
            Some(incoming) => Ok(incoming.write(keyspace, rows)?),
            None => Err(self.refused("unexpected frame after the end frame")),
        }
    }

    fn close_keyspace(&mut self) {
        if let Some((section, count)) = self.counts.get(self.section_index) {
            if *count == 0 {
                self.hasher.update(&[section.code()]);
            }
            self.hasher.update(&count.to_be_bytes());
        }
        self.section_index += 1;
        self.last_key = None;
    }

    fn push_end(&mut self, counts: RowCounts, digest: u128, drift: u128) -> Result<(), SnapshotError> {
        while self.section_index < self.counts.len() {
            self.close_keyspace();
        }
        if counts != self.counts {
            return Err(self.refused(format!("row count mismatch: sent {:?}, received {:?}", counts, self.counts)));
        }
        let found = self.hasher.digest128();
        if found != digest {
            return Err(self.refused(format!("stream digest mismatch: sent {digest:032x}, computed {found:032x}")));
        }
        let row_digest = self.row_digest;
        if let Some(sender_digest) = self.sender_digest.filter(|stored| stored.with_drift(drift) != row_digest) {
            let reason = format!("the rows have digest {row_digest}, but the sender stored {sender_digest}: the sender is damaged");
            return Err(self.refused(reason));
        }
        if self.applied_row != Some(meta::encode_applied(self.header.applied)) {
            return Err(self.refused("the applied entry in the rows differs from the header"));
        }
        let Some(incoming) = self.rows.take() else {
            return Err(self.refused("duplicate end frame"));
        };
        self.received = Some(ReceivedSnapshot {
            header: self.header.clone(),
            set: incoming.finish()?,
            discard: Some(Arc::clone(&self.discard)),
        });
        Ok(())
    }
}

fn refused(offset: u64, reason: impl Into<String>) -> SnapshotError {
    let reason = reason.into();
    SnapshotError::Refused { offset, reason }
}
