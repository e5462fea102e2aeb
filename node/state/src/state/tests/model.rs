//! Runs random commands against the state machine and a simple model: a map that is scanned in full for every query. The seed is printed,
//! and `KVFLEET_SEED` replays it.

use std::collections::BTreeMap;

use fastrand::Rng;

use super::*;
use crate::fixtures::pages::{assert_consistent, new_list, rename};

const TENANTS: [&str; 2] = ["acme", "other"];
const QUOTA: u64 = 60;
const KEYS: u64 = 6;

#[derive(Clone, Debug, PartialEq)]
struct Row {
    value: String,
    revision: u64,
    create_revision: u64,
    expires: Option<u64>,
    /// The id of a paged list.
    pages: Option<u64>,
}

impl Row {
    fn live(&self, now: u64) -> bool {
        self.expires.is_none_or(|expires| expires > now)
    }
}

#[derive(Clone)]
struct PendingRange {
    tenant: u32,
    prefix: String,
    revision: u64,
    time_ms: u64,
    deleted: u64,
}

impl PendingRange {
    fn hides(&self, tenant: u32, key: &str, row: &Row) -> bool {
        self.tenant == tenant && key.starts_with(&self.prefix) && row.revision < self.revision
    }
}

#[derive(Clone, Default)]
struct Model {
    rows: BTreeMap<(u32, String), Row>,
    /// Unfinished range deletes, oldest first.
    ranges: Vec<PendingRange>,
    /// The paged lists by tenant and id, each with the value of its only page until that is reaped.
    lists: BTreeMap<(u32, u64), Option<String>>,
    revision: u64,
    clock: u64,
}

impl Model {
    fn bytes(&self, tenant: u32) -> u64 {
        self.rows
            .iter()
            .filter(|((owner, _), _)| *owner == tenant)
            .map(|((_, key), row)| (key.len() + row.value.len()) as u64)
            .sum()
    }

    fn live(&self, tenant: u32, now: u64) -> Vec<(String, Row)> {
        let owned = self.rows.iter().filter(|((owner, _), row)| *owner == tenant && row.live(now));
        let visible = owned.filter(|((_, key), row)| !self.hides(tenant, key, row));
        visible.map(|((_, key), row)| (key.clone(), row.clone())).collect()
    }

    /// Hidden records count until they are removed.
    fn key_count(&self, tenant: u32, now: u64) -> u64 {
        let owned = self.rows.iter().filter(|((owner, _), row)| *owner == tenant && row.live(now));
        owned.count() as u64
    }

    fn hides(&self, tenant: u32, key: &str, row: &Row) -> bool {
        self.ranges.iter().any(|range| range.hides(tenant, key, row))
    }

    fn has_ranges(&self, tenant: u32) -> bool {
        self.ranges.iter().any(|range| range.tenant == tenant)
    }

    /// Removes a record that has expired or is hidden by a range delete. The oldest range that hides it counts it as deleted, if it was
    /// live when that range was deleted.
    fn remove_absent(&mut self, id: &(u32, String)) {
        let Some(row) = self.rows.remove(id) else { return };
        self.revision += 1;
        if let Some(range) = self.ranges.iter_mut().find(|range| range.hides(id.0, &id.1, &row))
            && row.live(range.time_ms)
        {
            range.deleted += 1;
        }
    }

    /// An operation that touches a hidden record removes it.
    fn touch(&mut self, tenant: u32, key: &str) {
        let id = (tenant, key.to_owned());
        if self.rows.get(&id).is_some_and(|row| self.hides(tenant, key, row)) {
            self.remove_absent(&id);
        }
    }

    fn delete_range(&mut self, now: u64, tenant: u32, prefix: &str) -> Response {
        if self.ranges.iter().filter(|range| range.tenant == tenant).count() == 16 {
            return refused(Refusal::TooManyRangeDeletes { limit: 16 });
        }
        self.revision += 1;
        self.ranges.push(PendingRange {
            tenant,
            prefix: prefix.to_owned(),
            revision: self.revision,
            time_ms: now,
            deleted: 0,
        });
        range_deleted(self.revision, 0, true)
    }

    fn reap_range(&mut self, tenant: u32, revision: u64, keys: &[String], more: bool) -> Response {
        for key in keys {
            self.touch(tenant, key);
        }
        let Some(index) = self.ranges.iter().position(|range| range.revision == revision) else {
            return swept(0, false);
        };
        let deleted = self.ranges[index].deleted;
        if !more {
            let range = self.ranges.remove(index);
            let mut rows = self.rows.iter();
            assert!(
                !rows.any(|((owner, key), row)| range.hides(*owner, key, row)),
                "deleted records would reappear"
            );
        }
        range_deleted(revision, deleted, more)
    }

    fn apply(&mut self, time_ms: u64, command: &Command) -> Response {
        self.clock = self.clock.max(time_ms);
        let now = self.clock;
        match command {
            Command::Write(write) => self.write(now, write),
            Command::Sweep { limit } => {
                let mut due: Vec<_> = self
                    .rows
                    .iter()
                    .filter(|(_, row)| !row.live(now))
                    .map(|(id, row)| (row.expires, id.clone()))
                    .collect();
                due.sort();
                let more = due.len() > limit.rows as usize;
                due.truncate(limit.rows as usize);
                for (_, id) in &due {
                    self.remove_absent(id);
                }
                swept(due.len() as u32, more)
            }
            Command::DeleteRange { tenant, prefix, .. } => self.delete_range(now, tenant.0, prefix),
            Command::ReapRange {
                tenant,
                revision,
                keys,
                next,
                ..
            } => self.reap_range(tenant.0, *revision, keys, next.is_some()),
            Command::ReapPages { tenant, sets } => self.reap_pages(tenant.0, sets),
            other => panic!("{other:?} is not part of the model"),
        }
    }

    fn is_owned(&self, tenant: u32, id: u64) -> bool {
        self.rows.iter().any(|((owner, _), row)| *owner == tenant && row.pages == Some(id))
    }

    fn reap_pages(&mut self, tenant: u32, sets: &[UnownedPages]) -> Response {
        let mut removed = 0;
        for set in sets {
            assert!(!self.is_owned(tenant, set.id));
            removed += u32::from(self.lists.get_mut(&(tenant, set.id)).and_then(Option::take).is_some());
            if set.is_last {
                self.lists.remove(&(tenant, set.id));
            }
        }
        self.revision += u64::from(removed);
        swept(
            removed,
            self.lists.keys().any(|(owner, id)| *owner == tenant && !self.is_owned(tenant, *id)),
        )
    }

    fn put_paged(&mut self, now: u64, tenant: u32, put: &PutPaged) -> Result<PutResult, Refusal> {
        let value = match put.pages.first().and_then(|page| page.value.as_ref()) {
            Some(leaf) => String::from_utf8(leaf["[0,".len()..leaf.len() - 1].to_vec()).unwrap(),
            None => self.lists[&(tenant, put.paged.id)].clone().unwrap(),
        };
        let flat = Put {
            ttl: put.ttl,
            condition: put.condition,
            ..new_put(&put.key, &value)
        };
        let result = self.put(now, tenant, &flat)?;
        let id = if put.paged.id == 0 { result.revision } else { put.paged.id };
        self.revision += put.pages.len() as u64;
        self.rows.get_mut(&(tenant, flat.key)).unwrap().pages = Some(id);
        self.lists.insert((tenant, id), Some(value));
        Ok(result)
    }

    fn write(&mut self, now: u64, write: &Write) -> Response {
        for (check, number) in write.checks.iter().zip(0..) {
            self.touch(write.tenant.0, &check.key);
            let live = self.rows.get(&(write.tenant.0, check.key.clone())).filter(|row| row.live(now));
            if let Some(refusal) = Model::check_condition(check.condition, live) {
                return not_written(WritePart::Check(number), refusal);
            }
        }
        let before = self.clone();
        let mut results = Vec::new();
        for (operation, number) in write.operations.iter().zip(0..) {
            let result = if let Operation::Put(put) = operation {
                self.put(now, write.tenant.0, put).map(OpResponse::Put)
            } else if let Operation::PutPaged(put) = operation {
                self.put_paged(now, write.tenant.0, put).map(OpResponse::Put)
            } else if let Operation::Delete(delete) = operation {
                self.delete(now, write.tenant.0, delete).map(OpResponse::Delete)
            } else {
                panic!("{operation:?} is not part of the model")
            };
            match result {
                Err(refusal) if write.all_or_nothing => {
                    *self = before;
                    return not_written(WritePart::Operation(number), refusal);
                }
                result => results.push(result),
            }
        }
        Response::Written { results }
    }

    fn put(&mut self, now: u64, tenant: u32, put: &Put) -> Result<PutResult, Refusal> {
        let key = &put.key;
        let value = &put.value;
        self.touch(tenant, key);
        let id = (tenant, key.clone());
        let stored = self.rows.get(&id).cloned();
        let live = stored.clone().filter(|row| row.live(now));
        if let Some(refusal) = Model::check_condition(put.condition, live.as_ref()) {
            return Err(refusal);
        }
        if live.is_none() && self.key_count(tenant, now) >= KEYS {
            return Err(Refusal::KeyCountExceeded {
                limit: KEYS,
                sweep_pending: self.has_ranges(tenant),
            });
        }
        let used = self.bytes(tenant);
        let old = stored.as_ref().map_or(0, |row| (key.len() + row.value.len()) as u64);
        let required = used - old + (key.len() + value.len()) as u64;
        if required > QUOTA && required > used {
            let others = self
                .rows
                .iter()
                .any(|((owner, other), row)| *owner == tenant && other != key && !row.live(now));
            return Err(Refusal::StorageQuotaExceeded {
                limit: QUOTA,
                used,
                required,
                sweep_pending: others || self.has_ranges(tenant),
            });
        }
        self.revision += 1;
        let expires = match put.ttl {
            Ttl::For(length) => Some(now + length),
            _ => None,
        };
        let row = Row {
            value: String::from_utf8(value.to_vec()).unwrap(),
            revision: self.revision,
            create_revision: live.as_ref().map_or(self.revision, |row| row.create_revision),
            expires,
            pages: None,
        };
        self.rows.insert(id, row);
        Ok(PutResult {
            revision: self.revision,
            created: live.is_none(),
            expires_at_ms: expires,
        })
    }

    fn delete(&mut self, now: u64, tenant: u32, delete: &Delete) -> Result<DeleteResult, Refusal> {
        let id = (tenant, delete.key.clone());
        self.touch(tenant, &delete.key);
        let live = self.rows.get(&id).cloned().filter(|row| row.live(now));
        if let Some(refusal) = Model::check_condition(delete.condition, live.as_ref()) {
            return Err(refusal);
        }
        if live.is_none() {
            return Ok(DeleteResult { revision: None });
        }
        self.rows.remove(&id);
        self.revision += 1;
        Ok(DeleteResult {
            revision: Some(self.revision),
        })
    }

    fn check_condition(condition: Condition, live: Option<&Row>) -> Option<Refusal> {
        let current = live.map_or(0, |row| row.revision);
        let met = match condition {
            Condition::None => true,
            Condition::Present => live.is_some(),
            Condition::Absent => live.is_none(),
            Condition::Revision(expected) => current == expected,
            Condition::CreateRevision(expected) => live.is_some_and(|row| row.create_revision == expected),
        };
        (!met).then_some(Refusal::PreconditionFailed { current })
    }
}

fn key(rng: &mut Rng) -> String {
    "k".repeat(1 + rng.u64(..9) as usize)
}

fn condition(rng: &mut Rng, revision: u64) -> Condition {
    match rng.u64(..8) {
        0 => Condition::Present,
        1 => Condition::Absent,
        2 => Condition::Revision(revision.saturating_sub(rng.u64(..5))),
        3 => Condition::CreateRevision(revision.saturating_sub(rng.u64(..8))),
        _ => Condition::None,
    }
}

fn operation(rng: &mut Rng, revision: u64) -> Operation {
    let key = key(rng);
    let condition = condition(rng, revision);
    if rng.u64(..5) == 0 {
        return Operation::Delete(Delete { key, condition });
    }
    let put = super::new_put(&key, &"v".repeat(rng.u64(..20) as usize));
    let ttl = if rng.u64(..2) == 0 {
        Ttl::For(1_000 + rng.u64(..3) * 500)
    } else {
        Ttl::Never
    };
    if rng.u64(..3) == 0 {
        let list = new_list(&key, &["v".repeat(rng.usize(..16))]);
        return Operation::PutPaged(Box::new(PutPaged { ttl, condition, ..list }));
    }
    Operation::Put(Put { ttl, condition, ..put })
}

/// Generates a command. About half of the writes have one operation; the others have up to six, and some checks.
fn command(rng: &mut Rng, revision: u64, view: &View) -> Command {
    let tenant = TenantId(1 + rng.u64(..TENANTS.len() as u64) as u32);
    match rng.u64(..14) {
        12 => Command::ReapPages {
            tenant,
            sets: view.unowned_pages(tenant, WorkLimit::rows(rng.u32(1..6))).unwrap(),
        },
        13 => {
            let renamed = (0..9).find_map(|_| rename(view, tenant, &key(rng), &key(rng)));
            let mut write = renamed.unwrap_or_else(|| Write::new(tenant, Vec::new()));
            // The model checks the quota of every put.
            if let Some(Operation::PutPaged(put)) = write.operations.last_mut() {
                put.growth = 1;
            }
            Command::Write(write)
        }
        0 => Command::Sweep {
            limit: WorkLimit::rows(rng.u64(..4) as u32),
        },
        10 => Command::delete_range(tenant, "k".repeat(rng.u64(..8) as usize)),
        // The keys come from an older view, as when other commands are applied between the proposer's read and its entry.
        11 => match view.hidden_keys(tenant, None, rng.u64(..4) as usize).unwrap() {
            Some(hidden) => Command::reap_range(tenant, hidden, None),
            None => Command::single(tenant, operation(rng, revision)),
        },
        1..=4 => Command::Write(Write {
            tenant,
            request: None,
            checks: (0..rng.u64(..3))
                .map(|_| Check {
                    key: key(rng),
                    condition: condition(rng, revision),
                })
                .collect(),
            operations: (0..rng.u64(..7)).map(|_| operation(rng, revision)).collect(),
            all_or_nothing: rng.u64(..2) == 0,
            otherwise: None,
            victims: Vec::new(),
            exemption: Exemption::None,
            notifications: None,
            needs_early_paging: false,
        }),
        _ => Command::single(tenant, operation(rng, revision)),
    }
}

#[test]
fn random_commands_match_the_model() {
    let fixed_seed = kvfleet_harness::cases::seed();
    let seeds = fixed_seed.map_or(1..=6, |seed| seed..=seed);
    for seed in seeds {
        println!("KVFLEET_SEED={seed}");
        run_model(&mut Rng::with_seed(seed));
    }
}

fn run_model(rng: &mut Rng) {
    let limits = limits(|limits| {
        limits.quota_storage = QUOTA;
        limits.quota_keys = KEYS;
    });
    let mut shard = TestShard::new();
    for name in TENANTS {
        shard.run(put_tenant(name, limits.clone()));
    }
    let mut model = Model {
        revision: shard.view().revision(),
        clock: START,
        ..Model::default()
    };
    let mut time_ms = START;
    let mut control = shard.machine.store_mut().control();
    let mut uncommitted = Vec::new();
    for round in 0..150 {
        let view = shard.view();
        let mut entries = Vec::new();
        let mut expected = Vec::new();
        for _ in 0..=rng.u64(..8) {
            time_ms += rng.u64(..400);
            // A leader's timestamp may be earlier than that of a previous entry.
            let entry_ms = time_ms - rng.u64(..300).min(time_ms - START);
            let command = command(rng, model.revision, &view);
            expected.push(model.apply(entry_ms, &command));
            shard.index += 1;
            entries.push(entry(shard.index, entry_ms, command));
        }
        drop(view);
        assert_eq!(
            shard.machine.apply(entries.clone()).unwrap(),
            expected,
            "round {round}: {entries:?}"
        );
        uncommitted.extend(entries.into_iter().zip(expected));
        if rng.u8(..5) == 0 {
            control.commit();
            uncommitted.clear();
        }
        if round % 50 == 49 {
            shard.view().scrub().unwrap();
            shard = shard.crash();
            control = shard.machine.store_mut().control();
            let (entries, expected): (Vec<_>, Vec<_>) = uncommitted.iter().cloned().unzip();
            shard.index += entries.len() as u64;
            assert_eq!(shard.machine.apply(entries).unwrap(), expected, "replay in round {round}");
        }
        // A reader's clock may be ahead of the log's.
        let now = model.clock + rng.u64(..800);
        compare(&shard.view(), &model, now);
        check_precheck(rng, &shard.view(), &model, now);
    }
}

fn compare(view: &View, model: &Model, now: u64) {
    assert_eq!((view.revision(), view.clock_ms()), (model.revision, model.clock));
    let earliest = model.rows.values().filter_map(|row| row.expires).min();
    let horizon = now + 10_000;
    assert!(
        view.next_expiry_ms() <= earliest.unwrap_or(u64::MAX).max(model.clock),
        "a sweep would come late"
    );
    let due = view.sweep_due(0, horizon).unwrap();
    let expected = earliest
        .filter(|earliest| *earliest <= horizon)
        .map(|earliest| earliest.max(model.clock));
    assert_eq!(due, expected, "time of the next sweep");
    for tenant in 1..=TENANTS.len() as u32 {
        assert_consistent(view, TenantId(tenant));
        let live = model.live(tenant, now);
        let used = view.used(TenantId(tenant), now).unwrap();
        assert_eq!((used.storage, used.keys), (model.bytes(tenant), model.key_count(tenant, now)));
        let (found, _) = page(view, TenantId(tenant), &ScanRange::default(), max_items(100), now).unwrap();
        let rows: Vec<_> = found.into_iter().map(|(key, record)| (key, to_row(record))).collect();
        assert_eq!(rows, live);
        for (key, row) in live {
            assert_eq!(view.get(TenantId(tenant), &key, now).unwrap().map(to_row), Some(row));
        }
    }
}

/// Asserts that the quota check before a proposal matches the state machine's decision.
fn check_precheck(rng: &mut Rng, view: &View, model: &Model, now: u64) {
    for (tenant, name) in (1..).zip(TENANTS) {
        let Operation::Put(put) = operation(rng, 0) else { continue };
        let condition = Condition::None;
        let put = Put { condition, ..put };
        let current = view.tenant(name).unwrap();
        let precheck = put.precheck_quota(view, &current, now).unwrap();
        let decision = model.clone().put(now, tenant, &put).map(drop);
        assert_eq!(precheck, decision, "{put:?}");
        if view.check_quota(&current, put.charge()).is_ok() {
            assert_eq!(
                decision,
                Ok(()),
                "the in-memory check may refuse wrongly, but must never accept wrongly"
            );
        }
    }
}

fn to_row(record: Record) -> Row {
    Row {
        value: String::from_utf8(record.value.to_vec()).unwrap(),
        revision: record.revision,
        create_revision: record.create_revision,
        expires: record.expires_at_ms,
        pages: record.paged().map(|paged| paged.id),
    }
}
