//! Tests of staging, loading, committing and dropping transfers, also across a restart, a crash or a snapshot.

mod commit;
mod lookups;
mod moves;
mod notes;
mod queue;
mod standby;

use kvfleet_api::backup::Transfer;

use super::*;
use crate::state::{
    tests::snapshot::{empty_target, frames, receive_into},
    transfers::{
        LoadEntry, TransferCommand, TransferRefusal,
        samples::*,
        table::{IDLE_TIMEOUT_MS, MAX_STAGED},
    },
};

/// The storage id of the first transfer of [`TestShard::with_transfers`].
const STAGED: TenantId = TenantId(2);
const DROP_IDLE: Command = Command::Transfer(TransferCommand::DropIdle);

fn raise_levels() -> impl Iterator<Item = Command> {
    (2..=6).map(|level| Command::RaiseLevel { level: Level(level) })
}

fn denied(refusal: TransferRefusal) -> Response {
    refused(Refusal::Transfer(refusal))
}

#[track_caller]
fn returned(response: Response) -> Vec<Transfer> {
    match response {
        Response::Transfers { transfers } => transfers,
        other => panic!("{other:?}"),
    }
}

fn expiring_record(key: &str, expires_at_ms: u64, timestamp_ms: Option<u64>) -> LoadEntry {
    record_with(key, "v", |header| {
        header.expires_at_ms = Some(expires_at_ms);
        header.timestamp_ms = timestamp_ms;
    })
}

impl TestShard {
    /// Creates a shard that supports transfers, with the tenant `acme` at revision 1.
    fn with_transfers() -> Self {
        let mut shard = TestShard::new();
        shard.run_all(raise_levels());
        shard.run(put_tenant("acme", TenantLimits::default()));
        shard
    }

    /// Stages a transfer to `acme` and loads `entries`.
    fn stage_with(&mut self, id: &str, entries: impl IntoIterator<Item = LoadEntry>) -> TenantId {
        let storage_id = TenantId(returned(self.run(stage(id, "acme")))[0].storage_id);
        returned(self.run(load(storage_id, entries)));
        storage_id
    }

    /// Replaces the records of `acme`, from a source whose newest revision is 100.
    fn restore(&mut self, id: &str, entries: impl IntoIterator<Item = LoadEntry>) -> TenantId {
        let storage_id = self.stage_with(id, entries);
        returned(self.run(commit(name(id, "acme"), storage_id, 100, existing("uid-1", true))));
        storage_id
    }

    /// Reads a record of `acme` under its current storage id.
    fn current(&self, key: &str) -> Option<Record> {
        let view = self.view();
        view.get(view.tenant("acme").unwrap().id, key, self.now_ms).unwrap()
    }

    fn reap_all(&mut self) {
        while self.view().reap_due() {
            self.reap(100);
        }
        while let Some(tenant) = self.view().reap_tombstones_due(None) {
            let old = self.view().old_tombstones(tenant, WorkLimit::STEP).unwrap();
            self.run(Command::reap_tombstones(tenant, old));
        }
    }

    /// Counts the rows of records, lists and tombstones.
    fn data_rows(&self) -> usize {
        let keyspaces = [
            Keyspace::Records,
            Keyspace::Values,
            Keyspace::Ttl,
            Keyspace::Elements,
            Keyspace::Tombstones,
        ];
        keyspaces.map(|keyspace| self.view().rows(keyspace).count()).iter().sum()
    }
}

/// Returns one entry of each layout.
fn mixed_entries() -> Vec<LoadEntry> {
    vec![
        record("small", "restored", 7),
        record("large", &"x".repeat(5_000), 8),
        list("list", elements::numbered(0..500), 9),
        expiring_record("expiring", START + 5_000, Some(4)),
        tombstone("gone", START + 1_000, START - 1_000),
    ]
}

#[test]
fn staged_rows_are_invisible_and_emit_no_changes() {
    let mut shard = TestShard::with_transfers();
    shard.put("small", "current");
    let before = shard.view();
    assert_eq!(shard.stage_with("t", mixed_entries()), STAGED);
    shard.advance(10_000);
    assert_eq!(shard.sweep(10), swept(1, false));

    let view = shard.view();
    assert!(view.is_staged(STAGED) && view.tenant_by_id(STAGED).is_none());
    assert_eq!((view.tenants(), view.change_counts()), (before.tenants(), before.change_counts()));
    assert_eq!(shard.value("small").unwrap(), "current");
    assert_eq!(view.get(STAGED, "small", START).unwrap(), None);
    assert_eq!(shard.run(put_to(STAGED, new_put("k", "v"))), refused(Refusal::TenantUnknown));
}

#[test]
fn load_needs_a_staged_storage_id() {
    let mut shard = TestShard::with_transfers();
    let committed = shard.restore("committed", []);
    let dropped = shard.stage_with("dropped", []);
    shard.run(drop_transfers("dropped", None));
    shard.stage_with("staged", []);
    for storage_id in [ACME, committed, dropped, TenantId(99)] {
        assert_eq!(shard.run(load(storage_id, mixed_entries())), denied(TransferRefusal::NotStaged));
    }
    assert_eq!(shard.data_rows(), 0);
}

#[test]
fn repeated_keys_are_skipped() {
    let mut shard = TestShard::with_transfers();
    shard.stage_with("t", mixed_entries());
    let digest = shard.view().digest();
    let revision = shard.view().revision();
    shard.run(load(STAGED, mixed_entries()));
    shard.run(load(
        STAGED,
        [record("small", "other", 7), record("gone", "v", 1), tombstone("large", 1, 1)],
    ));
    assert_eq!((shard.view().digest(), shard.view().revision()), (digest, revision));
}

#[test]
fn long_lists_get_their_own_rows() {
    let mut shard = TestShard::with_transfers();
    let ranges = [("a", 0..500), ("b", 500..1_000), ("empty", 0..0)];
    let storage_id = shard.restore("t", ranges.clone().map(|(key, range)| list(key, elements::numbered(range), 5)));
    let new = Put {
        kind: Kind::List,
        ..new_put("c", &serde_json::to_string(&elements::numbered(1_000..1_500)).unwrap())
    };
    accepted(&shard.run(put_to(storage_id, new)));
    for (key, range) in ranges.into_iter().chain([("c", 1_000..1_500)]) {
        let found: Vec<String> = serde_json::from_slice(&shard.current(key).unwrap().value).unwrap();
        assert_eq!(found, elements::numbered(range), "{key}");
    }
}

#[test]
fn records_expire_before_and_after_their_load() {
    let mut shard = TestShard::with_transfers();
    shard.sweep(1);
    let entries = [
        expiring_record("before", START, None),
        expiring_record("before-timed", START - 1, Some(START - 5)),
        expiring_record("swept-timed", START + 1_000, Some(START - 5)),
        expiring_record("counted", START + 2_000, None),
        expiring_record("live", START + 9_000, None),
    ];
    shard.stage_with("t", entries);
    shard.advance(1_000);
    assert_eq!(shard.sweep(10), swept(1, false));
    shard.advance(1_000);
    shard.run(commit(name("t", "acme"), STAGED, 100, existing("uid-1", false)));
    assert_eq!(shard.view().tenant_status("acme").unwrap().usage.keys, 1);
    for key in ["before-timed", "swept-timed"] {
        let operation = Operation::Put(new_put(key, "v")).with_timestamp(Some(START - 6));
        let stale = Refusal::StaleTimestamp { stored_ms: START - 5 };
        assert_eq!(shard.run(Command::single(STAGED, operation)), refused(stale), "{key}");
    }
    shard.advance(7_000);
    assert_eq!(shard.sweep(10), swept(2, false));
    assert_eq!(shard.view().tenant_status("acme").unwrap().usage, Default::default());
}

#[test]
fn tombstones_keep_their_age_unless_it_is_in_the_future() {
    let mut shard = TestShard::with_transfers();
    let retention_ms = shard.view().settings().tombstone_retention_ms;
    let entries = [
        tombstone("ahead", 1, START + retention_ms),
        tombstone("old", 1, START - 2 * retention_ms),
    ];
    shard.stage_with("t", entries);
    assert_eq!(shard.view().reap_tombstones_due(None), None);
    shard.run(commit(name("t", "acme"), STAGED, 100, existing("uid-1", false)));
    let old = shard.view().old_tombstones(STAGED, WorkLimit::STEP).unwrap();
    assert_eq!((old.keys, old.next_ms), (vec!["old".to_owned()], START));
}

#[test]
fn staging_again_or_dropping_removes_the_loaded_rows() {
    let mut shard = TestShard::with_transfers();
    shard.stage_with("t", mixed_entries());
    let second = shard.stage_with("t", mixed_entries());
    assert!(second != STAGED && !shard.view().is_staged(STAGED));
    let other = returned(shard.run(stage("t", "other")));

    assert_eq!(returned(shard.run(drop_transfers("t", Some("acme"))))[0].storage_id, second.0);
    assert_eq!(shard.view().transfers("t", None), other);
    shard.reap_all();
    assert_eq!(shard.data_rows(), 0);
    assert_eq!(shard.view().rows(Keyspace::Usage).count(), 0);
    shard.view().scrub().unwrap();
}

#[test]
fn staged_transfers_are_limited() {
    let mut shard = TestShard::with_transfers();
    for number in 0..MAX_STAGED {
        returned(shard.run(stage(&format!("t{number}"), "acme")));
    }
    assert_eq!(
        shard.run(stage("more", "acme")),
        denied(TransferRefusal::TooManyStaged { limit: 8 })
    );
    returned(shard.run(stage("t0", "acme")));
    shard.run(drop_transfers("t1", None));
    returned(shard.run(stage("more", "acme")));
}

#[test]
fn transfer_without_a_load_for_an_hour_is_dropped() {
    let mut shard = TestShard::with_transfers();
    let idle = shard.stage_with("idle", mixed_entries());
    let active = shard.stage_with("active", []);
    shard.advance(IDLE_TIMEOUT_MS - 1);
    shard.run_all([load(active, []), DROP_IDLE]);
    assert!(shard.view().is_staged(idle) && !shard.view().drop_idle_transfers_due(shard.now_ms));
    shard.advance(1);
    assert!(shard.view().drop_idle_transfers_due(shard.now_ms));
    shard.run(DROP_IDLE);
    assert_eq!([idle, active].map(|id| shard.view().is_staged(id)), [false, true]);
    assert!(!shard.view().drop_idle_transfers_due(shard.now_ms));
}

/// Builds a log in which one transfer is committed, one dropped and one left staged, while records expire.
fn sample_log() -> Vec<CommittedEntry> {
    let limit = WorkLimit::rows(2);
    let steps = [
        put_tenant("acme", TenantLimits::default()),
        put("current", "v"),
        stage("t", "acme"),
        load(STAGED, mixed_entries()),
        stage("dropped", "acme"),
        load(TenantId(3), mixed_entries()),
        load(STAGED, [record("very-late", "v", 5_000)]),
        // A retry.
        load(STAGED, [record("small", "restored", 7)]),
        drop_transfers("dropped", None),
        commit(name("t", "acme"), STAGED, 100, existing("uid-1", true)),
        put("too-late", "v"),
        Command::Sweep { limit },
        Command::Reap { limit },
        stage("staged", "other"),
        stage("t", "acme"),
    ];
    let timed = raise_levels()
        .map(|command| (START, command))
        .chain((START..).step_by(1_000).zip(steps));
    (1..)
        .zip(timed)
        .map(|(index, (time_ms, command))| entry(index, time_ms, command))
        .collect()
}

#[test]
fn restart_and_snapshot_give_the_same_state() {
    let log = sample_log();
    let mut reference = TestShard::new();
    let responses = reference.machine.apply(log.clone()).unwrap();
    reference.view().scrub().unwrap();
    let tenants = reference.view().tenants();
    let expected = reference.dump();
    // After the first load, before and after the commit, and with a transfer that stays staged.
    for cut in [4, 9, 10, 14].map(|steps| raise_levels().count() + steps) {
        let mut source = TestShard::new();
        for entry in &log[..cut] {
            source.machine.apply(vec![entry.clone()]).unwrap();
        }
        let (mut target, stores) = empty_target();
        let received = receive_into(&frames(&source.view()), ORIGIN, || stores.create_next()).unwrap();
        target.machine.replace(received.set(), received.header.applied).unwrap();
        received.mark_installed();

        for mut shard in [source.reopen(), target] {
            // After a crash, the log is replayed from its start.
            assert_eq!(shard.machine.apply(log.clone()).unwrap()[cut..], responses[cut..], "entry {cut}");
            assert_eq!(shard.view().tenants(), tenants, "entry {cut}");
            assert_eq!(dump_store(shard.machine.store_mut()), expected, "entry {cut}");
        }
    }
}
