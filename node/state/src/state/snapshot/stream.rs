//! Encodes a view as snapshot frames. Every step blocks on the store, so keep it off the async threads.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use xxhash_rust::xxh3::Xxh3;

use super::{
    error::SnapshotError,
    frame::{self, RowCounts, RowsBuilder},
    header::{Origin, SnapshotHeader},
};
use crate::{
    state::{
        rows::{digest::Digest, record::Header},
        view::View,
    },
    storage::{Keyspace, Rows, StoreError},
};

/// A frame is closed once its rows reach this size.
const TARGET_FRAME_BYTES: usize = 1 << 20;

/// An iterator over the frames of a view. It verifies the rows before it yields the last frame, so that corruption does not spread.
///
/// It does not hold the view, which would keep all writes during a transfer in memory.
pub struct SnapshotStream {
    header: SnapshotHeader,
    /// The state digest of the view.
    digest: Digest,
    allowed_drift: u128,
    origin: Origin,
    step: Step,
    hasher: Box<Xxh3>,
    counts: RowCounts,
    /// The state digest of the rows sent so far.
    row_digest: Digest,
    /// The remaining rows of the current section.
    rows: Option<Rows>,
    /// The rows of each later section.
    later_rows: VecDeque<Rows>,
    values: ValueVerifier,
}

enum Step {
    Begin,
    Section(usize),
    End,
    Done,
}

impl SnapshotStream {
    /// Fails with [`SnapshotError::Store`] if no entry has been applied, because there is no state to send.
    pub fn new(view: Arc<View>, origin: Origin) -> Result<Self, SnapshotError> {
        let header = SnapshotHeader {
            applied: view.applied().ok_or(StoreError::Closed)?,
            level: view.level(),
            membership: view.membership(),
        };
        let sections = sections(&view)?;
        Ok(SnapshotStream {
            header,
            digest: view.digest(),
            allowed_drift: 0,
            origin,
            step: Step::Begin,
            hasher: Box::new(Xxh3::new()),
            counts: sections.iter().map(|section| (*section, 0)).collect(),
            row_digest: Digest::default(),
            rows: None,
            later_rows: sections.iter().map(|section| view.rows(*section)).collect(),
            values: ValueVerifier(view.rows(Keyspace::Records)),
        })
    }

    /// Also accepts rows whose digest exceeds the stored one by exactly `drift`. The receiver gets the same rows and the same digest.
    #[must_use]
    pub fn allow_drift(mut self, drift: u128) -> Self {
        self.allowed_drift = drift;
        self
    }

    fn advance(&mut self) -> Result<Option<Bytes>, SnapshotError> {
        loop {
            match self.step {
                Step::Begin => {
                    self.step = Step::Section(0);
                    return Ok(Some(self.begin()));
                }
                Step::Section(index) => match self.counts.get(index).map(|(section, _)| *section) {
                    Some(section) => {
                        if let Some(frame) = self.next_rows_frame(index, section)? {
                            return Ok(Some(frame));
                        }
                        self.step = Step::Section(index + 1);
                    }
                    None => self.step = Step::End,
                },
                Step::End => {
                    self.step = Step::Done;
                    let drift = self.digest.drift(self.row_digest);
                    if drift != self.allowed_drift {
                        self.digest.verify(self.row_digest)?;
                    }
                    self.values.finish()?;
                    return Ok(Some(frame::end(&self.counts, self.hasher.digest128(), drift)));
                }
                Step::Done => return Ok(None),
            }
        }
    }

    fn begin(&mut self) -> Bytes {
        let sections: Vec<_> = self.counts.iter().map(|(section, _)| *section).collect();
        let (body, frame) = frame::begin(self.origin, &sections, &self.header);
        self.hasher.update(&body);
        frame
    }

    /// Returns the next frame of a section, or `None` at its end.
    fn next_rows_frame(&mut self, index: usize, keyspace: Keyspace) -> Result<Option<Bytes>, SnapshotError> {
        if self.rows.is_none() {
            self.hasher.update(&[keyspace.code()]);
            self.rows = self.later_rows.pop_front();
        }
        let mut builder = RowsBuilder::new(keyspace);
        let mut count = 0;
        for row in self.rows.iter_mut().flatten() {
            let (key, value) = row?;
            builder.push(&key, &value);
            self.row_digest.add(keyspace, &key, &value);
            if keyspace == Keyspace::Values {
                self.values.check(&key, &value)?;
            }
            count += 1;
            if builder.bytes().len() >= TARGET_FRAME_BYTES {
                break;
            }
        }
        let total = self.counts.get_mut(index).map(|(_, total)| {
            *total += count;
            *total
        });
        self.hasher.update(builder.bytes());
        if builder.is_empty() {
            self.rows = None;
            self.hasher.update(&total.unwrap_or(0).to_be_bytes());
            return Ok(None);
        }
        Ok(Some(builder.seal()))
    }
}

/// Returns the non-empty keyspaces, in order.
fn sections(view: &View) -> Result<Vec<Keyspace>, StoreError> {
    let mut sections = Vec::new();
    for keyspace in Keyspace::ALL {
        if view.rows(keyspace).next().transpose()?.is_some() {
            sections.push(keyspace);
        }
    }
    Ok(sections)
}

/// Verifies separate values against their headers. Both keyspaces have the same key order.
struct ValueVerifier(Rows);

impl ValueVerifier {
    /// Returns the key and header of the next record with a separate value.
    fn next(&mut self) -> Result<Option<(Bytes, Header)>, StoreError> {
        for row in self.0.by_ref() {
            let (key, row) = row?;
            let header = Header::decode(&row).map_err(|error| StoreError::damaged(Keyspace::Records, error))?;
            if header.is_separate() {
                return Ok(Some((key, header)));
            }
        }
        Ok(None)
    }

    fn check(&mut self, key: &Bytes, value: &Bytes) -> Result<(), StoreError> {
        let reason = match self.next()? {
            None => Some("a value without a record".to_owned()),
            Some((expected, _)) if expected > *key => Some("a value without a record".to_owned()),
            Some((expected, _)) if expected < *key => Some("the value of a record is missing".to_owned()),
            Some((_, header)) => header.value_mismatch(Some(value)),
        };
        reason.map_or(Ok(()), |reason| Err(StoreError::damaged(Keyspace::Values, reason)))
    }

    /// Checks that no remaining header refers to a separate value.
    fn finish(&mut self) -> Result<(), StoreError> {
        match self.next()? {
            None => Ok(()),
            Some(_) => Err(StoreError::damaged(Keyspace::Values, "the value of a record is missing")),
        }
    }
}

impl Iterator for SnapshotStream {
    type Item = Result<Bytes, SnapshotError>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.advance().transpose();
        if matches!(next, Some(Err(_))) {
            self.step = Step::Done;
        }
        next
    }
}

impl View {
    /// Returns a digest of all rows, including counters. It is equal on members that have applied the same entries, regardless of batching.
    /// Reads every row and blocks for a long time. Fails like [`View::scrub`].
    pub fn full_digest(self: &Arc<Self>, origin: Origin) -> Result<u128, SnapshotError> {
        let mut frames = SnapshotStream::new(Arc::clone(self), origin)?;
        for frame in frames.by_ref() {
            frame?;
        }
        Ok(frames.hasher.digest128())
    }
}
