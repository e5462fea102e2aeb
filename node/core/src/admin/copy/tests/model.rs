//! Backs up random histories, and compares every recovery point with the state of the shard.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use fastrand::Rng;
use kvfleet_api::{
    admin::Settings,
    backup::{Fingerprint, IncrementRequest, OmissionReason, Position, Section, TenantSettings, TombstoneAge},
};
use serde_json::{Value, json};

use super::{
    shard::{Entries, KEPT, Shard, Stream, parse_entry},
    workload::{self, TENANTS},
};
use crate::{
    admin::copy::increment::IncrementLimits,
    changefeed::HistoryLimits,
    fixtures::pages,
    protocol::{
        item::{self, Detail},
        time,
    },
    state::{codec::fields, rows::keys, transfers::samples as transfers, *},
    storage::Keyspace,
};

const STEPS: usize = 24;
/// Histories that share a store, because opening one takes longer than a history.
const HISTORIES_PER_STORE: u64 = 25;

fn covers(position: Position, other: Position) -> bool {
    position.revision >= other.revision && position.time_ms >= other.time_ms
}

/// A tenant's full copy and the increments since its first page.
struct Chain {
    pages: Entries,
    /// The `after` of the next page, or `None` once the full copy is complete.
    next_page: Option<String>,
    changes: Entries,
    settings: TenantSettings,
    /// The changes are covered up to here.
    reach: Position,
}

impl Chain {
    /// Returns the visible records and the stored tombstones at a point.
    fn merge(&self, section: &Section, read_at_ms: u64) -> Entries {
        let mut merged = self.pages.clone();
        merged.extend(self.changes.clone());
        merged.retain(|key, entry| {
            if let Some(since_ms) = entry["tombstone"]["sinceMs"].as_u64() {
                let key = key.clone();
                return section
                    .oldest_tombstone
                    .as_ref()
                    .is_some_and(|oldest| *oldest <= TombstoneAge { since_ms, key });
            }
            let Some(revision) = entry["revision"].as_u64() else { return false };
            let is_expired = entry["expires_at"]
                .as_str()
                .is_some_and(|text| time::parse(text).unwrap() <= read_at_ms);
            !is_expired && !section.ranges.iter().any(|range| range.hides(key, revision))
        });
        merged
    }
}

struct EntrySink<'a>(&'a mut Entries);

impl PageSink for EntrySink<'_> {
    fn add(&mut self, key: &str, record: &Record) -> bool {
        let mut line = Vec::new();
        item::write(&mut line, key, record, 0, Detail::Export);
        let mut entry = parse_entry(&line);
        if let Some(paged) = record.paged() {
            assert_eq!(record.omission(), None);
            entry.as_object_mut().unwrap().retain(|field, _| !field.starts_with("value"));
            entry["paged"] = json!(paged);
        }
        self.0.insert(key.to_owned(), entry);
        true
    }
}

/// Reads a tenant's records as a client's scan does, and its pages and tombstones from the raw rows.
fn expected_state(view: &View, tenant: TenantId, now_ms: u64) -> Entries {
    let mut state = Entries::new();
    let limits = ScanLimits {
        items: 100,
        rows: 100,
        read_bytes: u64::MAX,
    };
    let end = view
        .scan(tenant, &ScanRange::default(), limits, now_ms, &|| true, &mut EntrySink(&mut state))
        .unwrap();
    assert_eq!(end, PageEnd::Complete);
    for (row, _) in view.rows(Keyspace::Records).map(Result::unwrap) {
        let (storage_id, key) = keys::parse_record(&row).unwrap();
        if storage_id == tenant
            && is_internal_key(key)
            && let Some(page) = view.get(tenant, key, now_ms).unwrap()
        {
            EntrySink(&mut state).add(key, &page);
        }
    }
    let prefix = keys::tombstone(tenant, "");
    let rows = view.rows(Keyspace::Tombstones).map(Result::unwrap);
    for (row, value) in rows
        .skip_while(|(row, _)| *row < prefix)
        .take_while(|(row, _)| row.starts_with(&prefix))
    {
        let key = std::str::from_utf8(&row[prefix.len()..]).unwrap();
        let (timestamp_ms, since_ms): (u64, u64) = fields::decode("a tombstone", &value).unwrap();
        let entry = json!({"key": key, "tombstone": {"timestampMs": timestamp_ms, "sinceMs": since_ms}});
        assert!(state.insert(key.to_owned(), entry).is_none());
    }
    state
}

fn fingerprint(state: &Entries) -> Fingerprint {
    let mut fingerprint = Fingerprint::default();
    for (key, entry) in state {
        fingerprint += entry
            .get("revision")
            .and_then(Value::as_u64)
            .map_or_else(Fingerprint::default, |revision| Fingerprint::of(key, revision));
    }
    fingerprint
}

/// One history and its backup.
struct Run<'c> {
    seed: u64,
    rng: Rng,
    shard: Shard,
    history: HistoryLimits,
    limits: IncrementLimits,
    /// Whether the member may lack history that an increment needs.
    may_lack_history: bool,
    /// The start and the ends of the shard's increments.
    positions: Vec<Position>,
    chains: BTreeMap<u32, Chain>,
    /// The number of times that each case has occurred.
    cases: &'c mut BTreeMap<&'static str, u32>,
}

impl<'c> Run<'c> {
    fn start(seed: u64, mut shard: Shard, cases: &'c mut BTreeMap<&'static str, u32>) -> Self {
        let mut rng = Rng::with_seed(seed);
        let history = match rng.u32(..6) {
            0 => HistoryLimits { bytes: 0, retention: None },
            1 => HistoryLimits {
                retention: Some(Duration::from_millis(rng.u64(..3) * 2_000)),
                ..KEPT
            },
            _ => KEPT,
        };
        let mut limit = |small: u64| if rng.u32(..3) == 0 { rng.u64(..small) } else { u64::MAX / 2 };
        let limits = IncrementLimits {
            keys: limit(500),
            history: limit(500),
            tenant: limit(3_000),
            stream: limit(3_000),
        };
        shard.lose_history(history);
        let positions = vec![shard.position()];
        shard.run_batch(TENANTS.map(|name| (1, workload::put_tenant(&mut rng, name, "uid-1"))));
        let mut run = Run {
            seed,
            rng,
            shard,
            history,
            limits,
            may_lack_history: history != KEPT,
            positions,
            chains: BTreeMap::new(),
            cases,
        };
        run.resize_cache();
        run
    }

    fn count(&mut self, case: &'static str) {
        *self.cases.entry(case).or_default() += 1;
    }

    fn resize_cache(&mut self) {
        self.shard.feeds.set_cache_bytes([0, 1_000, 1 << 20][self.rng.usize(..3)]);
    }

    fn step(mut self) -> Self {
        match self.rng.u32(..400) {
            0 if self.rng.u32(..8) == 0 => {
                self.shard = self.shard.restart(self.history);
                self.resize_cache();
            }
            0..8 => {
                self.shard.reopen_history(self.history);
                self.resize_cache();
            }
            8..12 => {
                self.shard.lose_history(self.history);
                self.may_lack_history = true;
            }
            12..16 => self.restore(),
            16..130 => self.copy_pages(),
            130..200 => drop(self.copy_increment(None)),
            200..215 => {
                if let Some(tenant) = self.rng.choice(self.chains.keys().copied().collect::<Vec<_>>()) {
                    self.copy_increment(Some(tenant));
                }
            }
            _ => self.write(),
        }
        self
    }

    fn write(&mut self) {
        let view = self.shard.views.latest();
        let mut now_ms = self.shard.now_ms;
        let commands = (0..self.rng.usize(1..6)).map(|_| {
            let delay_ms = [0, 0, 0, 1, 1, 3, 20, 700][self.rng.usize(..8)];
            now_ms += delay_ms;
            (delay_ms, workload::command(&mut self.rng, &view, now_ms))
        });
        self.shard.run_batch(commands);
        // Reads may be later than the last entry.
        self.shard.now_ms += [0, 0, 0, 400][self.rng.usize(..4)];
    }

    fn restore(&mut self) {
        let Some(tenant) = self.shard.views.latest().tenant(TENANTS[0]) else {
            return;
        };
        let id = format!("t{}", self.shard.position().revision);
        self.shard.run(transfers::stage(&id, &tenant.name));
        let view = self.shard.views.latest();
        let storage_id = (tenant.id.0..).map(TenantId).find(|id| view.is_staged(*id)).unwrap();
        let commands = workload::restore(&id, &tenant, storage_id, self.shard.now_ms);
        self.shard.run_batch(commands.map(|command| (1, command)));
        assert_eq!(self.shard.views.latest().tenant(&tenant.name).unwrap().id, storage_id);
        let request = IncrementRequest {
            from: view.position(),
            tenant: Some(storage_id.0),
            from_is_view: true,
            ..IncrementRequest::default()
        };
        let omitted = self.shard.increment(&request, self.limits).unwrap().begin.omitted;
        assert_eq!(omitted.first().map(|omitted| omitted.reason), Some(OmissionReason::History));
        self.count("restore");
    }

    /// Copies one page of each tenant whose full copy is incomplete.
    fn copy_pages(&mut self) {
        for tenant in self.shard.views.latest().all_tenants() {
            let id = tenant.id.0;
            let page_bytes = self.rng.u64(..2_000);
            let after = match self.chains.get(&id) {
                Some(Chain { next_page: None, .. }) => continue,
                chain => chain.and_then(|chain| chain.next_page.clone()),
            };
            let mut page = self.shard.page(tenant, after.as_deref(), page_bytes);
            let (section, entries) = page.sections.remove(&id).unwrap();
            assert!(entries.keys().all(|key| Some(key) > after.as_ref()) && section.settings.is_some() == after.is_none());
            let chain = self.chains.entry(id).or_insert_with(|| Chain {
                pages: Entries::new(),
                next_page: None,
                changes: Entries::new(),
                settings: *section.settings.unwrap(),
                reach: page.begin.view,
            });
            chain.pages.extend(entries);
            chain.next_page = page.end.next;
            if after.is_some() {
                self.count("later page");
            }
        }
    }

    /// Copies an increment of the shard or of one tenant. Returns the tenants whose point has been verified.
    fn copy_increment(&mut self, tenant: Option<u32>) -> Vec<u32> {
        let from = match tenant {
            Some(tenant) => self.chains[&tenant].reach,
            // It overlaps earlier increments, as that of a second agent does.
            None if self.rng.u32(..5) == 0 => self.positions[self.rng.usize(..self.positions.len())],
            None => *self.positions.last().unwrap(),
        };
        let request = IncrementRequest {
            from,
            from_is_view: self.shard.passed.contains(&from),
            tenant,
            fingerprints: self.chains.keys().copied().collect(),
            max_bytes: None,
        };
        let increment = self.shard.increment(&request, self.limits);
        let increment = increment.unwrap_or_else(|error| panic!("seed {}: {error}", self.seed));
        let begin = increment.begin.clone();
        assert!(
            covers(begin.to, from) && covers(begin.view, begin.to),
            "seed {}: {begin:?}",
            self.seed
        );
        if !begin.is_point() {
            assert!(
                begin.to != from && increment.fingerprints.is_empty(),
                "seed {}: {begin:?}",
                self.seed
            );
            self.count("cut");
        }
        if tenant.is_none() {
            self.positions.push(begin.to);
        }
        let mut verified = Vec::new();
        for id in begin.tenants {
            match begin.omitted.iter().find(|omitted| omitted.id == id).map(|omitted| omitted.reason) {
                None => verified.extend(self.extend_chain(id, &increment).then_some(id)),
                Some(OmissionReason::Size) => {
                    assert!(tenant.is_none());
                    self.count("omitted for size");
                }
                Some(OmissionReason::History) => {
                    let restored = self.shard.views.latest().tenant_by_id(TenantId(id)).unwrap().restored;
                    let is_restored = restored.is_some_and(|restored| restored.revision > from.revision);
                    assert!(self.may_lack_history || is_restored, "seed {}: tenant {id} was omitted", self.seed);
                    self.chains.retain(|other, chain| *other != id || chain.reach != from);
                    self.count("omitted for history");
                }
            }
        }
        verified
    }

    /// Adds an increment to a tenant's chain unless that leaves a gap. Returns whether it is a point of the chain.
    fn extend_chain(&mut self, id: u32, increment: &Stream) -> bool {
        let begin = &increment.begin;
        let Some(chain) = self.chains.get_mut(&id).filter(|chain| covers(chain.reach, begin.from)) else {
            return false;
        };
        let (section, entries) = increment.sections.get(&id).cloned().unwrap_or_default();
        chain.changes.extend(entries);
        if let Some(settings) = &section.settings {
            chain.settings = TenantSettings::clone(settings);
        }
        chain.reach = Position {
            revision: chain.reach.revision.max(begin.to.revision),
            time_ms: chain.reach.time_ms.max(begin.to.time_ms),
        };
        if !begin.is_point() || chain.next_page.is_some() {
            return false;
        }
        let view = self.shard.views.latest();
        let seed = self.seed;
        let merged = chain.merge(&section, begin.read_at_ms);
        assert_eq!(merged, expected_state(&view, TenantId(id), begin.read_at_ms), "seed {seed}");
        assert_eq!(increment.fingerprints[&id], fingerprint(&merged), "seed {seed}");
        let tenant = view.tenant_by_id(TenantId(id)).unwrap();
        assert_eq!(chain.settings, view.tenant_settings(&tenant).unwrap(), "seed {seed}");
        let stored = chain
            .pages
            .iter()
            .filter(|(key, _)| !chain.changes.contains_key(*key))
            .chain(&chain.changes);
        let dropped: Vec<_> = stored.filter(|(key, _)| !merged.contains_key(*key)).collect();
        let cases = [
            ("point", true),
            ("point with pages", merged.values().any(|entry| entry.get("paged").is_some())),
            (
                "removed page",
                dropped
                    .iter()
                    .any(|(key, entry)| is_internal_key(key) && entry.get("deleted").is_some()),
            ),
            ("point with users", !chain.settings.users.is_empty()),
            ("point with tombstones", section.oldest_tombstone.is_some()),
            ("point with a range delete", !section.ranges.is_empty()),
            (
                "reaped tombstone",
                dropped.iter().any(|(_, entry)| entry.get("tombstone").is_some()),
            ),
        ];
        cases
            .into_iter()
            .filter(|(_, occurred)| *occurred)
            .for_each(|(case, _)| self.count(case));
        true
    }

    /// Brings every tenant to a point, and deletes it.
    fn finish(mut self) -> Shard {
        for tenant in self.shard.views.latest().all_tenants() {
            let id = tenant.id.0;
            pages::assert_consistent(&self.shard.views.latest(), tenant.id);
            let reaches_point = (0..500).any(|_| match self.chains.get(&id) {
                Some(Chain { next_page: None, .. }) => self.copy_increment(Some(id)) == [id],
                _ => {
                    self.copy_pages();
                    false
                }
            });
            assert!(reaches_point, "seed {}: tenant {id} has no point", self.seed);
        }
        let view = self.shard.views.latest();
        let mut commands = Vec::new();
        for tenant in view.all_tenants() {
            let name = tenant.name.clone();
            let uid = tenant.config.uid.clone();
            commands.push((1, Command::DeleteTenant { name, uid }));
        }
        self.shard.run_batch(commands);
        self.shard
    }
}

fn check_histories(seeds: Range<u64>) {
    let mut cases = BTreeMap::new();
    for first in seeds.step_by(HISTORIES_PER_STORE as usize) {
        let mut shard = Shard::new(KEPT);
        shard.run(Command::PutSettings(Settings {
            generation: 1,
            tombstone_retention_ms: 500,
            ..Settings::default()
        }));
        for seed in first..first + HISTORIES_PER_STORE {
            shard = (0..STEPS).fold(Run::start(seed, shard, &mut cases), |run, _| run.step()).finish();
        }
        let counts = shard.views.latest().change_counts();
        for kind in ChangeKind::ALL.into_iter().filter(|kind| counts.get(*kind) > 0) {
            *cases.entry(kind.name()).or_default() += 1;
        }
    }
    println!("{cases:?}");
    assert_eq!(cases.len(), 12 + ChangeKind::ALL.len(), "a case has not occurred: {cases:?}");
}

#[test]
fn every_point_equals_the_state_in_random_histories() {
    check_histories(0..kvfleet_harness::cases::count(150, 1_000));
}
