//! Encodes the lines of a page or an increment.

use std::io::Write;

use bytes::Bytes;
use kvfleet_api::backup::{ControlLine, ENTRY_PREFIX, End, Section};
use serde::Serialize;

use super::error::CopyError;
use crate::{
    protocol::{
        item::{self, Detail},
        json::OneLine,
        sink::Sink,
    },
    state::{Header, KeyState, Paged, Record, Tenant, ValueLocation, View},
};

/// Writes lines without buffering them, and counts the entries.
pub(super) struct LineWriter<'o, W> {
    output: &'o mut W,
    bytes: u64,
    entries: u64,
    /// Set by the first failed write. Nothing more is written, and this line and all later ones fail.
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

    /// Writes a [`ControlLine::Tenant`], with the tenant's notifications and options.
    pub(super) fn section(&mut self, mut section: Section, tenant: &Tenant) -> Result<(), CopyError> {
        section.notifications = Some(tenant.notifications.0).filter(|bits| *bits != 0);
        if section.settings.is_some() {
            section.options = tenant.options;
        }
        self.control(&ControlLine::Tenant(section))
    }

    /// `now_ms` only determines the envelope's `ttl_seconds`.
    pub(super) fn entry(&mut self, key: &str, state: &KeyState, now_ms: u64) -> Result<(), CopyError> {
        match state {
            KeyState::Record(record) => match record.paged() {
                Some(paged) => self.owner(key, record, *paged, now_ms),
                None => item::write(self, key, record, now_ms, Detail::Export),
            },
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
        self.failed = self.failed || self.output.flush().is_err();
        self.check()
    }

    /// Writes the envelope of a paged collection, with the field `paged` instead of a value.
    fn owner(&mut self, key: &str, header: &Header, paged: Paged, now_ms: u64) {
        let header = Header {
            value: ValueLocation::Inline(Bytes::new()),
            ..header.clone()
        };
        let mut envelope = Vec::new();
        item::write(
            &mut envelope,
            key,
            &Record {
                header,
                value: Bytes::new(),
            },
            now_ms,
            Detail::NoValue,
        );
        envelope.pop();
        OneLine(&mut *self).put(&envelope);
        self.put(b",\"paged\":");
        self.json(&paged);
        self.put(b"}");
    }

    fn without_record(&mut self, key: &str, field: &str, value: &impl Serialize) {
        self.put(ENTRY_PREFIX.as_bytes());
        self.json(&key);
        self.put(format!(",\"{field}\":").as_bytes());
        self.json(value);
        self.put(b"}");
    }

    fn json(&mut self, value: &impl Serialize) {
        OneLine(self).put_json(value);
    }

    fn end_line(&mut self) -> Result<(), CopyError> {
        self.put(b"\n");
        self.check()
    }

    fn check(&self) -> Result<(), CopyError> {
        if self.failed { Err(CopyError::Interrupted) } else { Ok(()) }
    }
}

impl<W: Write> Sink for LineWriter<'_, W> {
    fn put(&mut self, bytes: &[u8]) {
        self.failed = self.failed || self.output.write_all(bytes).is_err();
        self.bytes += bytes.len() as u64;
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
        ..Section::default()
    })
}
