//! Reads the members' streams from their objects, and checks their structure. No error quotes a line, which may hold a secret.

use std::{
    collections::BTreeSet,
    sync::{Arc, Weak},
};

use kvfleet_api::backup::{Begin, ControlLine, ENTRY_PREFIX, End, Section, TenantFingerprint};
use tokio::task::JoinError;

use super::entry::Entry;
use crate::{
    catalog::Increment,
    error::{Error, Result},
    findings::Findings,
    repository::{LineReader, PartRef, Repository, keys::Identities},
};

/// A repository, and the keys that decrypt it.
#[derive(Clone)]
pub struct Source {
    pub repository: Repository,
    pub identities: Identities,
    pub findings: Findings,
}

/// An increment without its sections.
#[derive(Clone, Debug)]
pub struct Outline {
    pub begin: Begin,
    pub fingerprints: Vec<TenantFingerprint>,
}

impl Source {
    pub fn new(repository: Repository, identities: Identities) -> Self {
        Source {
            repository,
            identities,
            findings: Findings::default(),
        }
    }

    pub(super) fn open(&self, parts: Vec<PartRef>) -> StreamReader {
        StreamReader {
            lines: LineReader::new(&self.repository, parts, &self.identities),
            entries: 0,
            sections: BTreeSet::new(),
            is_in_section: false,
            last_key: None,
        }
    }

    /// Reads and verifies one increment, whose objects are `parts`.
    pub async fn outline(&self, increment: &Increment, parts: Vec<PartRef>) -> Result<Outline> {
        let mut reader = self.open(parts);
        let increment = increment.clone();
        blocking(move |cancel| {
            let begin = reader.begin_increment(&increment)?;
            let mut fingerprints = Vec::new();
            loop {
                match reader.next_item()? {
                    Item::Section(_) | Item::Entry => cancel.check()?,
                    Item::Fingerprint(fingerprint) => fingerprints.push(fingerprint),
                    Item::End(_) => return reader.finish().map(|()| Outline { begin, fingerprints }),
                }
            }
        })
        .await
    }
}

/// A line after `begin`.
pub(super) enum Item {
    Section(Section),
    /// Not parsed yet; see [`StreamReader::entry`].
    Entry,
    Fingerprint(TenantFingerprint),
    End(End),
}

/// A blocking reader of consecutive pages or increments.
pub(super) struct StreamReader {
    lines: LineReader,
    /// The entries and the sections since `begin`.
    entries: u64,
    sections: BTreeSet<u32>,
    is_in_section: bool,
    last_key: Option<String>,
}

impl StreamReader {
    pub(super) fn damaged(&self, problem: impl std::fmt::Display) -> Error {
        Error::damaged(self.lines.part_name(), problem)
    }

    pub(super) fn line(&self) -> &[u8] {
        self.lines.line()
    }

    pub(super) fn begin(&mut self) -> Result<Begin> {
        self.advance()?;
        self.entries = 0;
        self.is_in_section = false;
        self.sections.clear();
        match serde_json::from_slice(self.line()) {
            Ok(ControlLine::Begin(begin)) => Ok(begin),
            _ => Err(self.damaged("lacks a `begin` line")),
        }
    }

    /// Reads `begin`, and compares it with the name of the increment.
    pub(super) fn begin_increment(&mut self, increment: &Increment) -> Result<Begin> {
        let begin = self.begin()?;
        let id = increment.id;
        if (begin.from, begin.to, begin.view, begin.read_at_ms) != (id.from, id.to, increment.view(), id.read_at_ms) {
            return Err(self.damaged("covers other positions than its name states"));
        }
        Ok(begin)
    }

    pub(super) fn next_item(&mut self) -> Result<Item> {
        self.advance()?;
        if self.line().starts_with(ENTRY_PREFIX.as_bytes()) {
            if !self.is_in_section {
                return Err(self.damaged("has an entry outside a tenant's section"));
            }
            self.entries += 1;
            return Ok(Item::Entry);
        }
        self.is_in_section = false;
        match serde_json::from_slice(self.line()) {
            Ok(ControlLine::Tenant(section)) if self.sections.insert(section.id) => {
                self.is_in_section = true;
                Ok(Item::Section(section))
            }
            Ok(ControlLine::Fingerprint(fingerprint)) => Ok(Item::Fingerprint(fingerprint)),
            Ok(ControlLine::End(end)) if end.entries == self.entries => Ok(Item::End(end)),
            Ok(ControlLine::End(end)) => Err(self.damaged(format_args!("has {} of {} entries", self.entries, end.entries))),
            Ok(ControlLine::Tenant(_) | ControlLine::Begin(_)) => Err(self.damaged("repeats a section or a `begin` line")),
            Err(_) => Err(self.damaged("has an invalid line")),
        }
    }

    /// Parses the current entry, and checks that its key follows the previous one since [`Self::restart_key_order`].
    pub(super) fn entry(&mut self) -> Result<Entry> {
        let entry = Entry::parse(self.line()).ok_or_else(|| self.damaged("has an invalid entry"))?;
        if self.last_key.as_ref().is_some_and(|last| *last >= entry.key) {
            return Err(self.damaged("has keys that are out of order"));
        }
        self.last_key.get_or_insert_default().clone_from(&entry.key);
        Ok(entry)
    }

    pub(super) fn restart_key_order(&mut self) {
        self.last_key = None;
    }

    /// Checks that the increment or the full copy ends here, which completes the verification of its parts.
    pub(super) fn finish(&mut self) -> Result<()> {
        if self.lines.advance()? {
            Err(self.damaged("continues after its `end` line"))
        } else {
            Ok(())
        }
    }

    fn advance(&mut self) -> Result<()> {
        if self.lines.advance()? {
            Ok(())
        } else {
            Err(self.damaged("ends before its last `end` line"))
        }
    }
}

/// Tells a blocking task that its result is no longer awaited.
pub(super) struct Cancellation(Weak<()>);

impl Cancellation {
    pub(super) fn check(&self) -> Result<()> {
        if self.0.strong_count() == 0 { Err(cancelled()) } else { Ok(()) }
    }
}

pub(super) fn cancelled() -> Error {
    Error::internal("the merge was cancelled")
}

/// Runs `work` on a blocking thread. Dropping the future cancels it.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce(&Cancellation) -> Result<T> + Send + 'static) -> Result<T> {
    let waiting = Arc::new(());
    let cancellation = Cancellation(Arc::downgrade(&waiting));
    joined(tokio::task::spawn_blocking(move || work(&cancellation)).await)
}

pub(super) fn joined<T>(result: Result<Result<T>, JoinError>) -> Result<T> {
    result.unwrap_or_else(|error| Err(Error::internal(format!("the merge failed: {error}"))))
}
