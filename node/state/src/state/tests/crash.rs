//! Recovery tests: replay, different batch boundaries, a killed process, power loss and unsupported formats.

use super::*;
use crate::storage::RowWrite;

/// Builds a log that mixes membership, blank, tenant, write and maintenance entries.
fn sample_log() -> Vec<CommittedEntry> {
    let mut log = vec![
        CommittedEntry {
            id: EntryId { term: 1, index: 0 },
            body: EntryBody::Membership(Bytes::from_static(b"three voters")),
        },
        CommittedEntry {
            id: EntryId { term: 1, index: 1 },
            body: EntryBody::Blank,
        },
    ];
    let mut time_ms = START;
    let mut push = |time_ms: u64, command| log.push(entry(log.len() as u64, time_ms, command));
    push(time_ms, put_tenant("acme", limits(|limits| limits.quota_storage = 100)));
    push(time_ms, put_tenant("doomed", TenantLimits::default()));
    for n in 0..60u64 {
        time_ms += 300;
        let ttl = if n % 3 == 0 { Ttl::For(1_000 + n * 10) } else { Ttl::Never };
        push(
            time_ms,
            put_with(&format!("k{}", n % 17), &"v".repeat(n as usize % 23), ttl, Condition::None),
        );
        if n % 5 == 0 {
            push(time_ms - 200, delete(&format!("k{}", n % 7)));
        }
        if n % 11 == 0 {
            push(time_ms, Command::Sweep { limit: WorkLimit::rows(2) });
        }
        if n == 20 {
            push(time_ms, delete_tenant("doomed", "uid-1"));
        }
        if n == 40 {
            push(
                time_ms,
                Command::Reap {
                    limit: WorkLimit::rows(100),
                },
            );
            push(time_ms, release_tenant("acme", "uid-1"));
            push(time_ms, put_tenant("acme", TenantLimits::default()));
        }
    }
    log
}

/// Applies `log` in batches of `batch` entries.
fn apply_log(shard: &mut TestShard, log: &[CommittedEntry], batch: usize) -> Vec<Response> {
    log.chunks(batch)
        .flat_map(|entries| shard.machine.apply(entries.to_vec()).unwrap())
        .collect()
}

#[test]
fn results_are_independent_of_batch_boundaries() {
    let log = sample_log();
    let outcome = |batch| {
        let mut shard = TestShard::new();
        (apply_log(&mut shard, &log, batch), shard.dump())
    };
    let one_by_one = outcome(1);
    assert!(
        one_by_one
            .0
            .iter()
            .any(|response| matches!(flatten(response.clone()), Response::Refused(Refusal::StorageQuotaExceeded { .. })))
    );
    for batch in [2, 7, log.len()] {
        assert_eq!(outcome(batch), one_by_one, "batches of {batch}");
    }
}

#[test]
fn applied_entries_are_skipped() {
    let log = sample_log();
    let mut shard = TestShard::new();
    apply_log(&mut shard, &log, 10);
    let directory = shard.close();
    let before = dump(directory.path());
    let mut shard = TestShard::open(directory);
    assert_eq!(shard.machine.applied(), log.last().map(|entry| entry.id));
    assert_eq!(shard.machine.membership(), Some((log[0].id, Bytes::from_static(b"three voters"))));
    let revision = shard.view().revision();
    assert!(shard.machine.apply(log).unwrap().iter().all(|response| *response == Response::None));
    assert_eq!(shard.view().revision(), revision);
    assert_eq!(shard.dump(), before);
}

/// At several points, resets the disk to the rows that were durable there, as after a kill or power loss, and replays the whole log.
#[test]
fn replay_after_a_crash_yields_the_same_rows() {
    let log = sample_log();
    let mut reference = TestShard::new();
    apply_log(&mut reference, &log, 5);
    let expected = reference.dump();
    for crash in [1, 13, 40, log.len() - 1] {
        let mut shard = TestShard::new();
        let durable = tempfile::tempdir().unwrap();
        shard.machine.apply(log[..crash].to_vec()).unwrap();
        shard.machine.persist().unwrap();
        copy_dir(shard.directory.path(), durable.path());
        shard.machine.apply(log[crash..].to_vec()).unwrap();
        assert_eq!(shard.dump(), expected);
        let mut shard = TestShard::open(durable);
        let responses = apply_log(&mut shard, &log, 3);
        assert!(
            responses[..crash].iter().all(|response| *response == Response::None),
            "already applied in the copy"
        );
        assert_eq!(shard.dump(), expected, "crash after {crash} entries");
    }
}

/// Negative control for the test above: replay must diverge if `applied` is not written with the batch.
#[test]
fn replay_diverges_without_applied_in_the_batch() {
    let log = sample_log();
    let mut directory = tempfile::tempdir().unwrap();
    let mut revisions = Vec::new();
    for _ in 0..2 {
        let lossy_store = HookedStore {
            store: FjallStore::open(directory.path()).unwrap(),
            write: |store: &mut FjallStore, mut batch: Vec<RowWrite>| {
                batch.retain(|write| write.key != keys::APPLIED);
                store.write(batch)
            },
            read: |reader: Arc<dyn Reader>| reader,
        };
        let mut shard = TestShard::from_store(lossy_store, directory);
        shard.machine.apply(log.clone()).unwrap();
        revisions.push(shard.view().revision());
        directory = shard.close();
    }
    assert_ne!(revisions[0], revisions[1]);
}

#[test]
fn kill_rolls_back_records_but_not_access_membership_or_level() {
    let raise = Command::RaiseLevel { level: Level(2) };
    let [record, access, level] = [put("k", "v"), delete_tenant("acme", "uid-1"), raise].map(|command| entry(2, START, command));
    let membership = CommittedEntry {
        id: record.id,
        body: EntryBody::Membership(Bytes::from_static(b"voters")),
    };
    for (entry, applied) in [(record, 1), (access, 2), (level, 2), (membership, 2)] {
        let mut shard = TestShard::with_tenant(TenantLimits::default());
        shard.machine.store_mut().control().commit();
        shard.machine.apply(vec![entry.clone()]).unwrap();
        assert_eq!(shard.crash().index, applied, "{entry:?}");
    }
}

#[test]
fn failed_batch_is_invisible_and_stops_the_machine() {
    let mut shard = TestShard::new();
    shard
        .machine
        .store_mut()
        .control()
        .at(CommitStage::BeforeWrite, || Err(fjall::Error::Poisoned));
    shard.run(put_tenant("acme", TenantLimits::default()));
    let next = || vec![entry(2, START, put("k", "v"))];
    assert!(shard.machine.apply(next()).is_err());
    let view = shard.view();
    assert_eq!((view.revision(), view.applied().map(|applied| applied.index)), (1, Some(1)));
    assert_eq!(view.used(ACME, START).unwrap().keys, 0);
    assert!(matches!(shard.machine.apply(next()), Err(StoreError::Failed)));
    assert!(matches!(shard.machine.persist(), Err(StoreError::Failed)));
}

/// A draining member keeps serving for several seconds while the next process waits for the directory.
#[test]
fn stopped_machine_releases_its_files_despite_view_subscribers() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.put("k", "v");
    let views = shard.views.clone();
    let shard = shard.reopen();
    assert_eq!(shard.machine.applied().map(|applied| applied.index), Some(2));
    let view = views.latest();
    assert!(
        matches!(view.get(ACME, "k", START), Err(StoreError::Closed)),
        "expected an error, not a missing key"
    );
    assert!(page(&view, ACME, &ScanRange::default(), max_items(1), START).is_err());
    assert_eq!(view.tenants().len(), 1, "in-memory tables are still readable");
}

#[test]
fn newer_format_is_refused_with_its_version() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = FjallStore::open(directory.path()).unwrap();
    let format = RowWrite {
        keyspace: Keyspace::Meta,
        key: keys::FORMAT.to_vec(),
        value: Some(Bytes::copy_from_slice(&3_u64.to_be_bytes())),
    };
    store.write(vec![format]);
    let reason = "the state store has format 3, this program knows up to 2: start a newer kvnode";
    let error = Machine::open(store).err().unwrap();
    assert_eq!(error.to_string(), reason);
    assert_eq!(FjallStore::open(directory.path()).err().unwrap().to_string(), reason);
}

/// A directory of release 0.1.0 is refused with a remedy, and nothing is added to it.
#[test]
fn older_format_is_refused_and_left_unmodified() {
    let directory = tempfile::tempdir().unwrap();
    let keyspaces = |database: &fjall::Database| {
        let mut names: Vec<_> = database.list_keyspace_names().into_iter().map(|name| name.to_string()).collect();
        names.sort();
        names
    };
    let database = fjall::Database::builder(directory.path()).open().unwrap();
    for name in ["meta", "records", "tenants", "ttl", "usage"] {
        let keyspace = database.keyspace(name, fjall::KeyspaceCreateOptions::default).unwrap();
        if name == "meta" {
            keyspace.insert(keys::FORMAT, 1_u64.to_be_bytes()).unwrap();
        }
    }
    let before = keyspaces(&database);
    drop(database);
    let error = FjallStore::open(directory.path()).err().unwrap();
    assert!(matches!(error, StoreError::OlderFormat { found: 1 }), "{error}");
    assert!(!error.is_damage(), "an older format is not disk damage");
    assert_eq!(
        error.to_string(),
        "the state store has format 1 and was not migrated: keep the directory, and start the kvnode that wrote it"
    );
    assert_eq!(keyspaces(&fjall::Database::builder(directory.path()).open().unwrap()), before);
}

#[test]
fn locked_directory_is_refused_with_its_path() {
    let directory = tempfile::tempdir().unwrap();
    let first = FjallStore::open(directory.path()).unwrap();
    let error = FjallStore::open(directory.path()).err().unwrap();
    assert!(error.to_string().contains(&directory.path().display().to_string()), "{error}");
    drop(first);
    FjallStore::open(directory.path()).unwrap();
}

pub(super) fn copy_dir(from: &Path, to: &Path) {
    for item in std::fs::read_dir(from).unwrap() {
        let item = item.unwrap();
        let target = to.join(item.file_name());
        if item.file_type().unwrap().is_dir() {
            std::fs::create_dir(&target).unwrap();
            copy_dir(&item.path(), &target);
        } else {
            std::fs::copy(item.path(), &target).unwrap();
        }
    }
}
