//! Encodes the lines of a page or an increment.

use std::io::{self, Write};

use kvfleet_api::backup::{ControlLine, ENTRY_PREFIX, End, Section};
use serde::Serialize;

use super::error::CopyError;
use crate::{
    protocol::{
        item::{self, Detail},
        json::OneLine,
    },
    state::{KeyState, Tenant, View},
};

/// Writes lines without buffering them, and counts the entries.
pub(super) struct LineWriter<'o, W> {
    output: &'o mut W,
    bytes: u64,
    entries: u64,
    /// Set after a failed write, because the encoder of envelopes ignores errors.
    failed: bool,
}

impl<'o, W: Write> LineWriter<'o, W> {
    pub(super) fn new(output: &'o mut W) -> Self {
        LineWriter {
            output,
            bytes: 0,
            entries: 0,
            failed: false,
        }
    }

    pub(super) fn output(&mut self) -> &mut W {
        self.output
    }

    /// Returns the number of bytes written so far.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn control(&mut self, line: &ControlLine) -> Result<(), CopyError> {
        self.json(line);
        self.end_line()
    }

    /// `now_ms` only determines the envelope's `ttl_seconds`.
    pub(super) fn entry(&mut self, key: &str, state: &KeyState, now_ms: u64) -> Result<(), CopyError> {
        match state {
            KeyState::Record(record) => item::write(self, key, record, now_ms, Detail::Export),
            KeyState::Tombstone(tombstone) => self.without_record(key, "tombstone", tombstone),
            KeyState::Absent => self.without_record(key, "deleted", &true),
        }
        self.entries += 1;
        self.end_line()
    }

    /// Writes the last line.
    pub(super) fn end(&mut self, next: Option<String>) -> Result<(), CopyError> {
        let entries = self.entries;
        self.control(&ControlLine::End(End { entries, next }))?;
        self.send()
    }

    /// Flushes the output.
    pub(super) fn send(&mut self) -> Result<(), CopyError> {
        self.flush().map_err(|_| CopyError::Interrupted)
    }

    fn without_record(&mut self, key: &str, field: &str, value: &impl Serialize) {
        let _ = self.write_all(ENTRY_PREFIX.as_bytes());
        self.json(&key);
        let _ = write!(self, ",\"{field}\":");
        self.json(value);
        let _ = self.write_all(b"}");
    }

    fn json(&mut self, value: &impl Serialize) {
        let written = serde_json::to_writer(OneLine(&mut *self), value);
        self.failed |= written.is_err();
    }

    fn end_line(&mut self) -> Result<(), CopyError> {
        self.write_all(b"\n").map_err(|_| CopyError::Interrupted)
    }
}

impl<W: Write> Write for LineWriter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.failed = self.failed || self.output.write_all(bytes).is_err();
        if self.failed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        self.bytes += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}

/// Builds the line that starts a tenant's section, without settings. Blocks.
pub(super) fn section(view: &View, tenant: &Tenant) -> Result<Section, CopyError> {
    Ok(Section {
        id: tenant.id.0,
        name: tenant.name.clone(),
        settings: None,
        ranges: view.pending_ranges(tenant.id),
        oldest_tombstone: view.tombstones_since(tenant.id, 0).next().transpose()?,
    })
}
