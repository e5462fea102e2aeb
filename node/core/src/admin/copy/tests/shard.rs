//! A state machine with its history, and a strict parser of the streams that are copied from it.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use kvfleet_api::{
    backup::{Begin, ControlLine, ENTRY_PREFIX, End, Fingerprint, IncrementRequest, Position, Section},
    tenant::TenantLimits,
};
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    admin::copy::{
        error::CopyError,
        increment::{Increment, IncrementLimits},
        lines::LineWriter,
        page,
    },
    changefeed::{self, Feeds, HistoryLimits},
    fixtures::config,
    raft::ReadPoint,
    state::*,
    storage::FjallStore,
};

/// History that loses nothing during a test.
pub(super) const KEPT: HistoryLimits = HistoryLimits {
    bytes: 1 << 30,
    retention: Some(Duration::from_secs(1 << 30)),
};

pub(super) struct Shard {
    machine: Machine<FjallStore>,
    pub(super) views: Views,
    pub(super) feeds: Feeds,
    pub(super) now_ms: u64,
    /// The positions of all views so far.
    pub(super) passed: BTreeSet<Position>,
    // Dropped last.
    directory: TempDir,
}

impl Shard {
    pub(super) fn new(history: HistoryLimits) -> Self {
        let mut shard = Shard::open(tempfile::tempdir().unwrap(), history, 1_700_000_000_000);
        shard.run_batch((2..=Level::FLOOR.0).map(|level| (0, Command::RaiseLevel { level: Level(level) })));
        shard
    }

    fn open(directory: TempDir, history: HistoryLimits, now_ms: u64) -> Self {
        let (mut machine, views) = Machine::open(FjallStore::open(&directory.path().join("state")).unwrap()).unwrap();
        let feeds = attach_history(&mut machine, directory.path().join("history"), history);
        Shard {
            machine,
            views,
            feeds,
            now_ms,
            passed: BTreeSet::new(),
            directory,
        }
    }

    /// Closes and opens both the state machine and the history.
    pub(super) fn restart(self, history: HistoryLimits) -> Self {
        drop((self.machine, self.views, self.feeds));
        let mut shard = Shard::open(self.directory, history, self.now_ms);
        shard.passed = self.passed;
        shard
    }

    pub(super) fn history_directory(&self) -> PathBuf {
        self.directory.path().join("history")
    }

    /// Closes and opens only the history, which is much faster than a restart.
    pub(super) fn reopen_history(&mut self, history: HistoryLimits) {
        self.close_history();
        let directory = self.history_directory();
        self.feeds = attach_history(&mut self.machine, directory, history);
    }

    pub(super) fn lose_history(&mut self, history: HistoryLimits) {
        self.close_history();
        std::fs::remove_dir_all(self.history_directory()).unwrap();
        self.reopen_history(history);
    }

    fn close_history(&mut self) {
        let unused = HistoryLimits { bytes: 0, retention: None };
        attach_history(&mut self.machine, self.directory.path().join("unused"), unused);
    }

    /// Applies commands in one batch, each the given milliseconds after the previous one.
    pub(super) fn run_batch(&mut self, commands: impl IntoIterator<Item = (u64, Command)>) {
        let first = self.machine.applied().map_or(1, |applied| applied.index + 1);
        let entries = commands.into_iter().zip(first..).map(|((delay_ms, command), index)| {
            self.now_ms += delay_ms;
            let time_ms = self.now_ms;
            CommittedEntry {
                id: EntryId { term: 1, index },
                body: EntryBody::Proposal(Proposal { time_ms, command }),
            }
        });
        let entries = entries.collect();
        self.machine.apply(entries).unwrap();
        self.passed.insert(self.position());
    }

    pub(super) fn run(&mut self, command: Command) {
        self.run_batch([(0, command)]);
    }

    pub(super) fn create(&mut self, name: &str) -> TenantId {
        let config = config("uid-1", TenantLimits::default());
        self.run(Command::PutTenant { name: name.into(), config });
        self.views.latest().tenant(name).unwrap().id
    }

    pub(super) fn position(&self) -> Position {
        self.views.latest().position()
    }

    pub(super) fn point(&self) -> ReadPoint {
        ReadPoint {
            view: self.views.latest(),
            now_ms: self.now_ms,
            age: None,
        }
    }

    pub(super) fn increment(&self, request: &IncrementRequest, limits: IncrementLimits) -> Result<Stream, CopyError> {
        let point = self.point();
        let mut increment = Increment::collect(&point, &self.feeds, &self.views, request, limits)?;
        Stream::record(|lines| {
            increment.write_sections(lines)?;
            increment.write_fingerprints(&request.fingerprints, 0, &|| true, lines)?;
            lines.end(None)
        })
    }

    pub(super) fn page(&self, tenant: &Tenant, after: Option<&str>, page_bytes: u64) -> Stream {
        Stream::record(|lines| page::write(&self.point(), tenant, after, page_bytes, || (), lines)).unwrap()
    }
}

fn attach_history(machine: &mut Machine<FjallStore>, directory: PathBuf, limits: HistoryLimits) -> Feeds {
    let view = machine.views().latest();
    let (writer, feeds) = changefeed::open(directory, limits, Box::new(machine.views()), view.revision(), view.clock_ms());
    machine.set_change_sink(Box::new(writer));
    feeds
}

pub(super) fn new_put(key: &str, kind: Kind, value: impl Into<bytes::Bytes>) -> Put {
    Put {
        key: key.to_owned(),
        value: value.into(),
        kind,
        content_type: None,
        metadata: Vec::new(),
        ttl: Ttl::Default,
        condition: Condition::None,
    }
}

pub(super) fn put(tenant: TenantId, key: &str, bytes: usize) -> Command {
    Command::single(tenant, Operation::Put(new_put(key, Kind::String, "v".repeat(bytes))))
}

pub(super) fn timed_delete(tenant: TenantId, key: &str, timestamp_ms: u64) -> Command {
    let key = key.to_owned();
    let condition = Condition::None;
    let operation = Operation::Delete(Delete { key, condition });
    Command::single(tenant, Operation::Timed(Box::new(Timed { timestamp_ms, operation })))
}

/// Entries by key.
pub(super) type Entries = BTreeMap<String, Value>;

/// A parsed page or increment.
pub(super) struct Stream {
    pub(super) begin: Begin,
    pub(super) sections: BTreeMap<u32, (Section, Entries)>,
    pub(super) fingerprints: BTreeMap<u32, Fingerprint>,
    pub(super) end: End,
}

impl Stream {
    pub(super) fn record(write: impl FnOnce(&mut LineWriter<Vec<u8>>) -> Result<(), CopyError>) -> Result<Stream, CopyError> {
        let mut output = Vec::new();
        write(&mut LineWriter::new(&mut output))?;
        Ok(Stream::parse(std::str::from_utf8(&output).unwrap()))
    }

    fn parse(text: &str) -> Stream {
        let control = |line: &str| serde_json::from_str::<ControlLine>(line).unwrap();
        let mut lines = text.strip_suffix('\n').unwrap().split('\n');
        let ControlLine::Begin(begin) = control(lines.next().unwrap()) else {
            panic!("no begin in {text}");
        };
        let ControlLine::End(end) = control(lines.next_back().unwrap()) else {
            panic!("no end in {text}");
        };
        let mut sections = Vec::<(Section, Entries)>::new();
        let mut fingerprints = BTreeMap::new();
        for line in lines {
            if line.starts_with(ENTRY_PREFIX) {
                let entry = parse_entry(line.as_bytes());
                let (_, entries) = sections.last_mut().unwrap();
                let key = entry["key"].as_str().unwrap().to_owned();
                assert!(
                    fingerprints.is_empty() && entries.keys().next_back().is_none_or(|last| *last < key),
                    "{text}"
                );
                entries.insert(key, entry);
                continue;
            }
            match control(line) {
                ControlLine::Tenant(section) => sections.push((section, Entries::new())),
                ControlLine::Fingerprint(found) => assert!(fingerprints.insert(found.id, found.value).is_none()),
                other => panic!("{other:?} in the middle of a stream"),
            }
        }
        assert_eq!(sections.iter().map(|(_, entries)| entries.len() as u64).sum::<u64>(), end.entries);
        Stream {
            begin,
            sections: sections.into_iter().map(|section| (section.0.id, section)).collect(),
            fingerprints,
            end,
        }
    }

    pub(super) fn keys(&self, tenant: TenantId) -> Vec<String> {
        self.sections
            .get(&tenant.0)
            .map_or(Vec::new(), |(_, entries)| entries.keys().cloned().collect())
    }
}

/// Parses an entry without `ttl_seconds`, which depends on the time of the read.
pub(super) fn parse_entry(line: &[u8]) -> Value {
    let mut entry: Value = serde_json::from_slice(line).unwrap();
    entry.as_object_mut().unwrap().remove("ttl_seconds");
    entry
}
