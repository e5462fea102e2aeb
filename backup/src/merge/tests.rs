//! Writes the streams of a model shard into a repository in memory, and compares the merged state with the model.

use std::{
    collections::{BTreeMap, BTreeSet},
    os::unix::fs::MetadataExt,
};

use kvfleet_api::{
    backup::{Begin, Fingerprint, LOAD_BYTES, Position, RangeDelete, Section, TombstoneAge},
    tenant::TenantLimits,
};
use serde_json::{Value, json};

use super::{runs::Sorter, *};
use crate::{
    catalog::{Catalog, tests::load},
    clock,
    repository::{
        FullWriter, IncrementWriter,
        keys::{Identities, Recipients},
        tests::{in_memory, names, tenant, timeline},
    },
};

const NAMES: [&str; 2] = ["acme", "globex"];
const ALL: MergeOptions = MergeOptions {
    expiry_ms: 0,
    tombstones: Tombstones::Include,
};

#[derive(Default)]
struct Tenant {
    /// The entry of each key.
    rows: BTreeMap<String, Value>,
    ranges: Vec<RangeDelete>,
    generation: u64,
    /// The changes since the last increment.
    changed: BTreeSet<String>,
    has_new_settings: bool,
}

/// A shard whose tenants have the storage ids 0 and 1. Each revision takes a second.
struct Shard {
    source: Source,
    revision: u64,
    copied: Position,
    tenants: [Tenant; 2],
}

fn time_of(row: &Value, field: &str) -> Option<u64> {
    row[field].as_str().and_then(clock::parse)
}

/// Writes an entry with its key first, as a member does.
fn encode(line: &Value) -> String {
    let mut fields = line.as_object().unwrap().clone();
    match fields.remove("key") {
        Some(key) => format!("{{\"key\":{key},{}\n", &json!(fields).to_string()[1..]),
        None => format!("{line}\n"),
    }
}

fn end(lines: &mut Vec<Value>, next: Option<&String>) {
    let entries = lines.iter().filter(|line| line.get("key").is_some()).count();
    lines.push(json!({"end": {"entries": entries, "next": next}}));
}

impl Tenant {
    fn section(&self, id: usize, with_settings: bool) -> Value {
        let age = |(key, row): (&String, &Value)| {
            let since_ms = row["tombstone"]["sinceMs"].as_u64()?;
            let key = key.clone();
            Some(TombstoneAge { since_ms, key })
        };
        let settings = json!({"state": "Active", "config": {
            "uid": "u", "owner": "apps/acme", "generation": self.generation, "clusterGeneration": 1, "credentialGeneration": 1,
            "limits": TenantLimits::default(),
        }});
        json!({"tenant": Section {
            id: id as u32,
            name: NAMES[id].to_owned(),
            settings: with_settings.then(|| serde_json::from_value(settings).unwrap()),
            ranges: self.ranges.clone(),
            oldest_tombstone: self.rows.iter().filter_map(age).min(),
            ..Section::default()
        }})
    }

    fn hiding(&self, key: &str, row: &Value) -> Option<&RangeDelete> {
        let revision = row["revision"].as_u64()?;
        self.ranges.iter().find(|range| range.hides(key, revision))
    }

    fn fingerprint(&self, outlive_ms: u64) -> Fingerprint {
        let mut fingerprint = Fingerprint::default();
        for (key, row) in self.rows.iter().filter(|(key, row)| self.hiding(key, row).is_none()) {
            if let Some(revision) = row["revision"].as_u64()
                && time_of(row, "expires_at").is_none_or(|expires_ms| expires_ms > outlive_ms)
            {
                fingerprint += Fingerprint::of(key, revision);
            }
        }
        fingerprint
    }

    /// Returns the entries at a point, with only the timestamp of each tombstone, and the number of expired records.
    fn expected(&self, expiry_ms: u64) -> (Vec<Value>, u64) {
        let mut entries = Vec::new();
        let mut expired = 0;
        for (key, row) in &self.rows {
            let timestamp_ms = time_of(row, "timestamp");
            let expires_ms = time_of(row, "expires_at").unwrap_or(u64::MAX);
            let tombstone = match self.hiding(key, row) {
                Some(range) if expires_ms > range.at_ms => timestamp_ms.map(|_| range.at_ms),
                Some(_) => timestamp_ms,
                None if expires_ms <= expiry_ms => {
                    expired += 1;
                    timestamp_ms
                }
                None if row.get("tombstone").is_some() => row["tombstone"]["timestampMs"].as_u64(),
                None => {
                    entries.push(row.clone());
                    continue;
                }
            };
            entries.extend(tombstone.map(|timestamp_ms| json!({"key": key, "tombstone": timestamp_ms})));
        }
        (entries, expired)
    }
}

impl Shard {
    fn new() -> Self {
        let repository = in_memory();
        let identities = Identities::default();
        let mut shard = Shard {
            source: Source::new(repository, identities),
            revision: 1,
            copied: Position::default(),
            tenants: Default::default(),
        };
        shard.copied = shard.position();
        shard
    }

    fn position(&self) -> Position {
        let revision = self.revision;
        let time_ms = 1_000_000 + self.revision * 1_000;
        Position { revision, time_ms }
    }

    fn begin(&self, from: Position, tenants: Vec<u32>) -> Begin {
        let view = self.position();
        Begin {
            from,
            to: view,
            view,
            index: view.revision,
            read_at_ms: view.time_ms + 1,
            tenants,
            omitted: Vec::new(),
        }
    }

    fn set(&mut self, id: usize, key: &str, row: Option<Value>) {
        let tenant = &mut self.tenants[id];
        tenant.changed.insert(key.to_owned());
        match row {
            Some(row) => tenant.rows.insert(key.to_owned(), row),
            None => tenant.rows.remove(key),
        };
    }

    fn put(&mut self, id: usize, key: &str, value: &str) {
        self.revision += 1;
        let row = json!({"key": key, "kind": "string", "value": value, "revision": self.revision, "expires_at": null});
        self.set(id, key, Some(row));
    }

    fn change_randomly(&mut self, rng: &mut fastrand::Rng) {
        self.revision += 1;
        let id = rng.usize(..2);
        let Position { revision, time_ms } = self.position();
        let prefix = ["a/", "a\"", "b\n", "é", "\u{10000}", "\u{ffff}"][rng.usize(..6)];
        let key = format!("{prefix}{}", rng.u8(..12));
        let tenant = &mut self.tenants[id];
        match rng.u8(..24) {
            0 => tenant.ranges.push(RangeDelete {
                prefix: prefix.to_owned(),
                revision,
                at_ms: time_ms,
            }),
            1 => {
                let hidden = tenant.rows.iter().filter(|(key, row)| tenant.hiding(key, row).is_some());
                let hidden: Vec<String> = hidden.map(|(key, _)| key.clone()).collect();
                tenant.ranges.clear();
                hidden.iter().for_each(|key| self.set(id, key, None));
            }
            // No increment lists a reaped tombstone.
            2 => {
                let is_old = |row: &Value| row["tombstone"]["sinceMs"].as_u64().is_some_and(|ms| ms + 20_000 < time_ms);
                tenant.rows.retain(|_, row| !is_old(row));
            }
            3 => {
                tenant.generation = revision;
                tenant.has_new_settings = true;
            }
            4..=6 => self.set(id, &key, None),
            7..=9 => {
                let row = json!({"key": key, "tombstone": {"timestampMs": time_ms - 7, "sinceMs": time_ms}});
                self.set(id, &key, Some(row));
            }
            _ => {
                let row = json!({
                    "key": key, "kind": "json", "value": {"revision": 0, "deleted": true, "text": "x".repeat(rng.usize(..300))},
                    "revision": revision,
                    "timestamp": rng.bool().then(|| clock::format(time_ms - 3)),
                    "expires_at": rng.bool().then(|| clock::format(time_ms + rng.u64(1..200) * 1_000)),
                });
                self.set(id, &key, Some(row));
            }
        }
    }

    /// Stores a full copy with four entries in a page. `between` runs after each page, and `edit` may change the lines.
    async fn full(&mut self, id: usize, mut between: impl FnMut(&mut Shard), edit: impl FnOnce(&mut Vec<Value>)) {
        let first = self.begin(self.position(), vec![id as u32]);
        let mut after = None::<String>;
        let mut lines = Vec::new();
        let last = loop {
            let begin = self.begin(self.position(), vec![id as u32]);
            let tenant = &self.tenants[id];
            let rows: Vec<_> = tenant.rows.iter().filter(|(key, _)| Some(*key) > after.as_ref()).collect();
            let mut page = vec![json!({"begin": begin}), tenant.section(id, after.is_none())];
            page.extend(rows.iter().take(4).map(|(_, row)| (*row).clone()));
            after = (rows.len() > 4).then(|| rows[3].0.clone());
            end(&mut page, after.as_ref());
            lines.extend(page);
            if after.is_none() {
                break begin;
            }
            between(self);
        };
        edit(&mut lines);
        let key = tenant(NAMES[id], id as u32);
        let mut writer = FullWriter::new(&self.source.repository, &timeline(1), &Recipients::default(), &key, &first).unwrap();
        writer.write(lines.iter().map(encode).collect::<String>().as_bytes()).await.unwrap();
        writer.finish(&last).await.unwrap();
    }

    /// Stores a recovery point with fingerprints, and returns its time.
    async fn increment(&mut self, edit: impl FnOnce(&mut Vec<Value>)) -> u64 {
        let begin = self.begin(self.copied, vec![0, 1]);
        self.copied = begin.to;
        let mut lines = vec![json!({"begin": begin})];
        let mut fingerprints = Vec::new();
        for (id, tenant) in self.tenants.iter_mut().enumerate() {
            let with_settings = std::mem::take(&mut tenant.has_new_settings);
            let section = tenant.section(id, with_settings);
            let changed = std::mem::take(&mut tenant.changed);
            if !changed.is_empty() || section["tenant"].as_object().unwrap().len() > 2 {
                lines.push(section);
            }
            let entry = |key| tenant.rows.get(key).cloned().unwrap_or(json!({"key": key, "deleted": true}));
            lines.extend(changed.iter().map(entry));
            fingerprints.push(json!({"fingerprint": {"id": id, "value": tenant.fingerprint(begin.read_at_ms)}}));
        }
        lines.extend(fingerprints);
        end(&mut lines, None);
        edit(&mut lines);
        let mut writer = IncrementWriter::new(&self.source.repository, &timeline(1), &Recipients::default(), None, &begin).unwrap();
        writer.write(lines.iter().map(encode).collect::<String>().as_bytes()).await.unwrap();
        writer.finish(true).await.unwrap();
        begin.read_at_ms
    }

    /// Reads the newest chains of both tenants.
    async fn merger(&self) -> (Merger, [ChainId; 2]) {
        let catalog = load(&self.source.repository).await;
        let mut plan = MergePlan::default();
        let ids = NAMES.map(|name| plan.add(&catalog.select(name, None).unwrap(), Keep::Entries));
        (Merger::read(&self.source, plan, &tiny_runs()).await.unwrap(), ids)
    }
}

fn tiny_runs() -> TempSpace {
    let mut space = TempSpace::new(None).unwrap();
    space.run_bytes = 400;
    space
}

/// Returns the entries, with only the timestamp of each tombstone.
async fn merged(merger: &Merger, id: ChainId, options: MergeOptions) -> Result<(Vec<Value>, MergeSummary)> {
    let mut stream = merger.stream(id, options)?;
    let mut entries = Vec::new();
    while let Some(batch) = stream.next_batch().await {
        for line in String::from_utf8(batch.lines).unwrap().lines() {
            assert!(line.starts_with("{\"key\":"), "{line}");
            let mut entry: Value = serde_json::from_str(line).unwrap();
            if let Some(tombstone) = entry.get_mut("tombstone") {
                *tombstone = tombstone["timestampMs"].take();
            }
            entries.push(entry);
        }
    }
    Ok((entries, stream.finish().await?))
}

#[tokio::test]
async fn every_point_of_a_random_history_equals_the_model() {
    for seed in 0..12 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut shard = Shard::new();
        let mut points = Vec::new();
        for round in 0..14 {
            (0..rng.u8(1..40)).for_each(|_| shard.change_randomly(&mut rng));
            for id in 0..2 {
                if round == 0 || rng.u8(..12) == 0 {
                    shard.full(id, |shard| shard.change_randomly(&mut rng), |_| ()).await;
                }
            }
            let point_ms = shard.increment(|_| ()).await;
            for (name, tenant) in NAMES.iter().zip(&shard.tenants) {
                let expiry_ms = point_ms + rng.u64(..100_000);
                let fingerprints = [20_000, 40_000].map(|ms| (expiry_ms + ms, tenant.fingerprint(expiry_ms + ms)));
                points.push((
                    name,
                    point_ms,
                    expiry_ms,
                    tenant.expected(expiry_ms),
                    tenant.generation,
                    fingerprints,
                ));
            }
        }
        let catalog: Catalog = load(&shard.source.repository).await;
        let mut plan = MergePlan::default();
        let chains = points
            .iter()
            .map(|(name, point_ms, ..)| catalog.select(name, Some(*point_ms)).unwrap());
        let ids: Vec<_> = chains.map(|chain| plan.add(&chain, Keep::Entries)).collect();
        let merger = Merger::read(&shard.source, plan, &tiny_runs()).await.unwrap();
        for (id, (name, point_ms, expiry_ms, (mut expected, expired), generation, fingerprints)) in ids.into_iter().zip(points) {
            let context = format!("seed {seed}, {name} at {point_ms}");
            let tombstones = if rng.u8(..4) == 0 { Tombstones::Omit } else { Tombstones::Include };
            expected.retain(|entry| tombstones == Tombstones::Include || entry.get("tombstone").is_none());
            let (entries, summary) = merged(&merger, id, MergeOptions { expiry_ms, tombstones }).await.expect(&context);
            assert_eq!(entries, expected, "{context}");
            let records = expected.iter().filter(|entry| entry.get("revision").is_some()).count() as u64;
            assert_eq!((summary.records, summary.expired), (records, expired), "{context}");
            assert_eq!(summary.fingerprints.after(expiry_ms + 10_000)[..2], fingerprints, "{context}");
            assert_eq!(summary.settings.config.generation, generation, "{context}");
            assert_eq!(merger.settings(id).await.unwrap().0, summary.settings, "{context}");
            assert!(summary.is_fingerprinted);
        }
    }
}

type Edit = fn(&mut Vec<Value>);

/// Builds a backup in which `acme` has a full copy of three pages, and then an increment with the keys `k1` and `k2` before the point.
async fn edited_backup(edit_full: Edit, edit_increment: Edit) -> Shard {
    let mut shard = Shard::new();
    (0..9).for_each(|number| shard.put(0, &format!("k{number}"), "old"));
    shard.increment(|_| ()).await;
    shard.full(1, |_| (), |_| ()).await;
    shard.full(0, |shard| shard.revision += 1, edit_full).await;
    shard.put(0, "k1", "new");
    shard.put(0, "k2", "new");
    shard.increment(edit_increment).await;
    shard.put(1, "other", "new");
    shard.increment(|_| ()).await;
    shard
}

async fn assert_damaged(shard: &Shard, object: &str, problem: &str) {
    let (merger, [acme, _]) = shard.merger().await;
    let error = merged(&merger, acme, ALL).await.expect_err(problem);
    assert_eq!(error.reason, Reason::Damaged, "{error}");
    assert!(error.message.contains(object) && error.message.contains(problem), "{error}");
}

#[tokio::test]
async fn malformed_increment_is_named() {
    let cases: [(&str, Edit); 11] = [
        ("other positions", |lines| lines[0]["begin"]["from"]["revision"] = json!(3)),
        ("other positions", |lines| lines[0]["begin"]["readAtMs"] = json!(3)),
        ("lacks a `begin`", |lines| drop(lines.remove(0))),
        ("does not cover", |lines| lines[0]["begin"]["tenants"] = json!([1])),
        ("does not cover", |lines| {
            lines[0]["begin"]["omitted"] = json!([{"id": 0, "reason": "size"}]);
        }),
        ("outside a tenant's section", |lines| drop(lines.remove(1))),
        ("out of order", |lines| lines.swap(2, 3)),
        ("has 1 of 2 entries", |lines| drop(lines.remove(2))),
        ("invalid entry", |lines| lines[2]["expires_at"] = json!("soon")),
        ("ends before", |lines| drop(lines.pop())),
        ("continues after", |lines| lines.push(lines[0].clone())),
    ];
    for (problem, edit) in cases {
        let shard = edited_backup(|_| (), edit).await;
        assert_damaged(&shard, &names(&shard.source.repository).await[1], problem).await;
    }
}

#[tokio::test]
async fn malformed_full_copy_is_named() {
    let cases: [(&str, Edit); 7] = [
        ("lacks the tenant's settings", |lines| lines[1]["tenant"]["settings"] = Value::Null),
        ("another tenant", |lines| lines[7]["begin"]["tenants"] = json!([1])),
        ("keys that are out of order", |lines| lines.swap(5, 9)),
        ("only an increment", |lines| lines[2] = json!({"key": "k0", "deleted": true})),
        ("another page than its manifest", |lines| lines[13]["end"]["next"] = Value::Null),
        ("ends before", |lines| lines.truncate(14)),
        ("after the recovery point", |lines| {
            for field in ["from", "to", "view"] {
                lines[7]["begin"][field]["revision"] = json!(99);
            }
        }),
    ];
    for (problem, edit) in cases {
        assert_damaged(&edited_backup(edit, |_| ()).await, "tenants/acme.0/full/", problem).await;
    }
}

#[tokio::test]
async fn increment_that_lacks_a_key_contradicts_the_fingerprint() {
    let without_key: Edit = |lines| {
        lines.remove(2);
        lines.last_mut().unwrap()["end"]["entries"] = json!(1);
    };
    let shard = edited_backup(|_| (), without_key).await;
    assert_damaged(&shard, &names(&shard.source.repository).await[2], "the objects of its chain have").await;
    let (merger, [_, globex]) = shard.merger().await;
    assert_eq!(merged(&merger, globex, ALL).await.unwrap().1.records, 1);
}

#[tokio::test]
async fn damaged_increment_fails_only_the_chains_that_need_it() {
    let mut shard = edited_backup(|_| (), |lines| drop(lines.pop())).await;
    shard.full(1, |_| (), |_| ()).await;
    shard.put(1, "later", "new");
    shard.increment(|_| ()).await;
    let (merger, [acme, globex]) = shard.merger().await;
    assert_eq!(merger.check(acme).unwrap_err().reason, Reason::Damaged);
    assert_eq!(merged(&merger, globex, ALL).await.unwrap().1.records, 2);
}

#[tokio::test]
async fn batch_exceeds_the_load_size_only_with_a_single_entry() {
    let mut shard = edited_backup(|_| (), |_| ()).await;
    for (number, bytes) in [200_000, 200_000, 200_000, 600_000, 10].into_iter().enumerate() {
        shard.put(1, &format!("large{number}"), &"x".repeat(bytes));
    }
    shard.increment(|_| ()).await;
    let (merger, [_, globex]) = shard.merger().await;
    let mut stream = merger.stream(globex, ALL).unwrap();
    let mut batches = Vec::new();
    while let Some(batch) = stream.next_batch().await {
        batches.push((batch.entries, batch.lines.len() <= LOAD_BYTES));
    }
    assert_eq!(batches, [(2, true), (1, true), (1, false), (2, true)]);
}

#[test]
fn sorter_keeps_the_last_line_of_each_key_in_few_files() {
    let mut rng = fastrand::Rng::with_seed(1);
    let mut sorter = Sorter::new(&tiny_runs());
    let mut model = BTreeMap::new();
    for number in 0..5_000 {
        let slot = rng.usize(..3);
        let key = rng.u16(..900).to_string();
        let line = number.to_string().repeat(if rng.u8(..50) == 0 { 200 } else { 1 });
        sorter.push(slot, key.as_bytes(), line.as_bytes()).unwrap();
        model.insert((slot, key.into_bytes()), line.into_bytes());
    }
    let runs = sorter.finish().unwrap();
    let mut sorted = Vec::new();
    assert!(runs.open_files() < 3 * runs::FAN_IN, "{}", runs.open_files());
    for slot in 0..4 {
        let mut cursor = runs.cursor(slot).unwrap();
        while cursor.advance().unwrap() {
            sorted.push(((slot, cursor.key().to_vec()), cursor.line().to_vec()));
        }
    }
    assert_eq!(sorted, Vec::from_iter(model));
}

#[test]
fn temporary_files_are_private_and_have_no_name() {
    let directory = tempfile::tempdir().unwrap();
    let file = TempSpace::new(Some(directory.path())).unwrap().create().unwrap();
    let metadata = file.metadata().unwrap();
    assert_eq!((metadata.mode() & 0o777, metadata.nlink()), (0o600, 0));
    let error = TempSpace::new(Some(&directory.path().join("missing"))).unwrap_err();
    assert!(error.reason == Reason::InvalidArgument && error.message.contains("--temp-dir"));
}
