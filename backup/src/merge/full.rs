//! Reads the pages of a full copy as one sequence of entries, and checks that they belong to the chain.

use kvfleet_api::{
    backup::{Begin, TenantSettings},
    tenant::TenantOptions,
};

use super::{
    entry::{Entry, KeyState},
    plan::PlannedChain,
    stream::{Item, StreamReader},
};
use crate::{error::Result, repository::names::Moment};

/// A blocking reader.
pub(super) struct FullReader {
    reader: StreamReader,
    chain: PlannedChain,
    /// The view and the time of the current page.
    page: Moment,
}

impl FullReader {
    pub(super) fn new(reader: StreamReader, chain: PlannedChain) -> Self {
        let position = chain.full.from;
        let time_ms = 0;
        let page = Moment { position, time_ms };
        FullReader { reader, chain, page }
    }

    /// Reads the start of the first page. Must be called first, and once.
    pub(super) fn read_settings(&mut self) -> Result<(TenantSettings, TenantOptions)> {
        if self.begin_page()?.view != self.chain.full.from {
            return Err(self.reader.damaged("starts at another position than its name states"));
        }
        let settings = match self.reader.next_item()? {
            Item::Section(section) if section.id == self.chain.tenant.id => section.settings.map(|settings| (*settings, section.options)),
            _ => None,
        };
        settings.ok_or_else(|| self.reader.damaged("lacks the tenant's settings"))
    }

    /// Returns the next record or tombstone, or `None` once the whole copy is verified. Must not be called after that.
    pub(super) fn next_entry(&mut self) -> Result<Option<Entry>> {
        loop {
            match self.reader.next_item()? {
                Item::Entry => {
                    let entry = self.reader.entry()?;
                    if matches!(entry.state, KeyState::Deleted) {
                        return Err(self.reader.damaged("has an entry that only an increment may have"));
                    }
                    return Ok(Some(entry));
                }
                Item::Section(section) if section.id == self.chain.tenant.id => {}
                Item::Section(_) | Item::Fingerprint(_) => return Err(self.reader.damaged("has a line that is not part of this copy")),
                Item::End(end) if end.next.is_some() => drop(self.begin_page()?),
                Item::End(_) if self.page == self.chain.completed => return self.reader.finish().map(|()| None),
                Item::End(_) => return Err(self.reader.damaged("ends with another page than its manifest states")),
            }
        }
    }

    /// Returns the line of the last entry.
    pub(super) fn line(&self) -> &[u8] {
        self.reader.line()
    }

    fn begin_page(&mut self) -> Result<Begin> {
        let begin = self.reader.begin()?;
        if begin.tenants != [self.chain.tenant.id] || !begin.omitted.is_empty() {
            return Err(self.reader.damaged("has a page of another tenant"));
        }
        if begin.from != begin.view || !begin.is_point() || begin.view < self.page.position {
            return Err(self.reader.damaged("has pages that are out of order"));
        }
        if begin.view > self.chain.point.to {
            return Err(self.reader.damaged("has a page that was read after the recovery point"));
        }
        self.page.position = begin.view;
        self.page.time_ms = begin.read_at_ms;
        Ok(begin)
    }
}
