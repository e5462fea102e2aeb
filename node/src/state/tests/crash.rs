//! What survives what: replay, other batch boundaries, a killed process, a power cut, a newer format.

use super::*;
use crate::storage::Write;

/// A log with every kind of entry.
fn log() -> Vec<Input> {
    let mut log = vec![
        Input {
            id: Applied { term: 1, index: 0 },
            body: Body::Membership(Bytes::from_static(b"three voters")),
        },
        Input {
            id: Applied { term: 1, index: 1 },
            body: Body::Blank,
        },
    ];
    let mut stamp = START;
    let mut push = |stamp: u64, command| log.push(entry(log.len() as u64, stamp, command));
    push(stamp, put_tenant("acme", limits(|limits| limits.quota_storage = 100)));
    push(stamp, put_tenant("doomed", TenantLimits::default()));
    for n in 0..60u64 {
        stamp += 300;
        let ttl = if n % 3 == 0 { Ttl::For(1_000 + n * 10) } else { Ttl::Never };
        push(
            stamp,
            put_with(&format!("k{}", n % 17), &"v".repeat(n as usize % 23), ttl, Condition::None),
        );
        if n % 5 == 0 {
            push(stamp - 200, delete(&format!("k{}", n % 7)));
        }
        if n % 11 == 0 {
            push(stamp, Command::Sweep { limit: Bound::rows(2) });
        }
        if n == 20 {
            push(stamp, remove("doomed", "uid-1"));
        }
        if n == 40 {
            push(stamp, Command::Reap { limit: Bound::rows(100) });
            push(stamp, release("acme", "uid-1"));
            push(stamp, put_tenant("acme", TenantLimits::default()));
        }
    }
    log
}

/// Applies `log` in batches of this length.
fn run(shard: &mut Shard, log: &[Input], batch: usize) -> Vec<Response> {
    log.chunks(batch)
        .flat_map(|inputs| shard.machine.apply(inputs.to_vec()).unwrap())
        .collect()
}

#[test]
fn batch_boundaries_leave_no_trace() {
    let log = log();
    let outcome = |batch| {
        let mut shard = Shard::new();
        (run(&mut shard, &log, batch), shard.dump())
    };
    let one_by_one = outcome(1);
    assert!(
        one_by_one
            .0
            .iter()
            .any(|answer| matches!(alone(answer.clone()), Response::Refused(Refusal::StorageQuotaExceeded { .. })))
    );
    for batch in [2, 7, log.len()] {
        assert_eq!(outcome(batch), one_by_one, "batches of {batch}");
    }
}

#[test]
fn what_was_applied_is_skipped() {
    let log = log();
    let mut shard = Shard::new();
    run(&mut shard, &log, 10);
    let directory = shard.close();
    let before = dump(directory.path());
    let mut shard = Shard::open(directory);
    assert_eq!(shard.machine.applied(), log.last().map(|input| input.id));
    assert_eq!(shard.machine.membership(), Some((log[0].id, Bytes::from_static(b"three voters"))));
    let revision = shard.view().revision();
    assert!(shard.machine.apply(log).unwrap().iter().all(|answer| *answer == Response::None));
    assert_eq!(shard.view().revision(), revision);
    assert_eq!(shard.dump(), before);
}

/// The machine is killed at each of several points (dropped, nothing persisted), or its disk goes back to what was durable there; the
/// whole log is then replayed.
#[test]
fn a_replay_after_a_crash_gives_the_same_rows() {
    let log = log();
    let mut straight = Shard::new();
    run(&mut straight, &log, 5);
    let expected = straight.dump();
    for crash in [1, 13, 40, log.len() - 1] {
        let mut shard = Shard::new();
        let durable = tempfile::tempdir().unwrap();
        shard.machine.apply(log[..crash].to_vec()).unwrap();
        shard.machine.persist().unwrap();
        copy(shard.directory.path(), durable.path());
        shard.machine.apply(log[crash..].to_vec()).unwrap();
        assert_eq!(shard.dump(), expected);
        let mut shard = Shard::open(durable);
        let answers = run(&mut shard, &log, 3);
        assert!(
            answers[..crash].iter().all(|answer| *answer == Response::None),
            "the copy had these"
        );
        assert_eq!(shard.dump(), expected, "crash after {crash} entries");
    }
}

/// The twin of the test above: without `applied` in the batch the replay is seen to go wrong.
#[test]
fn without_applied_in_the_batch_a_replay_goes_wrong() {
    let log = log();
    let mut directory = tempfile::tempdir().unwrap();
    let mut revisions = Vec::new();
    for _ in 0..2 {
        let forgetful = Altered {
            store: FjallStore::open(directory.path()).unwrap(),
            write: |store: &mut FjallStore, mut batch: Vec<Write>| {
                batch.retain(|write| write.key != keys::APPLIED);
                store.write(batch)
            },
            read: |reader: Arc<dyn Reader>| reader,
        };
        let mut shard = Shard::over(forgetful, directory);
        shard.machine.apply(log.clone()).unwrap();
        revisions.push(shard.view().revision());
        directory = shard.close();
    }
    assert_ne!(revisions[0], revisions[1]);
}

#[test]
fn after_a_failed_batch_nothing_of_it_is_visible_and_nothing_more_is_taken() {
    let directory = tempfile::tempdir().unwrap();
    let mut left = 2;
    let store = Altered {
        store: FjallStore::open(directory.path()).unwrap(),
        write: move |store: &mut FjallStore, batch| {
            if left == 0 {
                return Err(StoreError::Failed);
            }
            left -= 1;
            store.write(batch)
        },
        read: |reader: Arc<dyn Reader>| reader,
    };
    let mut shard = Shard::over(store, directory);
    shard.run(put_tenant("acme", TenantLimits::default()));
    let next = || vec![entry(2, START, put("k", "v"))];
    assert!(shard.machine.apply(next()).is_err());
    let view = shard.view();
    assert_eq!((view.revision(), view.applied().map(|applied| applied.index)), (1, Some(1)));
    assert_eq!(view.used(ACME, START).unwrap().keys, 0);
    assert!(matches!(shard.machine.apply(next()), Err(StoreError::Failed)));
    assert!(matches!(shard.machine.persist(), Err(StoreError::Failed)));
}

/// A member that drains goes on answering for seconds while its successor waits for the directory.
#[test]
fn a_machine_that_stops_lets_go_of_its_files_whoever_still_reads() {
    let mut shard = Shard::with(TenantLimits::default());
    shard.put("k", "v");
    let views = shard.views.clone();
    let shard = shard.reopen();
    assert_eq!(shard.machine.applied().map(|applied| applied.index), Some(2));
    let view = views.latest();
    assert!(
        matches!(view.get(ACME, "k", START), Err(StoreError::Closed)),
        "an error, not a key that is missing"
    );
    assert!(page(&view, ACME, &ScanRange::default(), items(1), START).is_err());
    assert_eq!(view.tenants().len(), 1, "what is in memory is still known");
}

#[test]
fn a_newer_format_is_refused_by_its_number() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = FjallStore::open(directory.path()).unwrap();
    let format = Write {
        keyspace: Keyspace::Meta,
        key: keys::FORMAT.to_vec(),
        value: Some(Bytes::copy_from_slice(&3_u64.to_be_bytes())),
    };
    store.write(vec![format]).unwrap();
    let reason = "the state store has format 3, this program knows up to 2: start a newer kvnode";
    let error = Machine::open(store).err().unwrap();
    assert_eq!(error.to_string(), reason);
    assert_eq!(FjallStore::open(directory.path()).err().unwrap().to_string(), reason);
}

/// A directory of the program before is refused with what to do about it, and nothing is added to it.
#[test]
fn an_older_format_is_refused_and_its_directory_stays_as_it_is() {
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
    assert!(!error.is_damage(), "it is not the disk's fault");
    assert_eq!(
        error.to_string(),
        "the state store has format 1 and was not migrated: keep the directory, and start the kvnode that wrote it"
    );
    assert_eq!(keyspaces(&fjall::Database::builder(directory.path()).open().unwrap()), before);
}

#[test]
fn a_directory_in_use_is_refused_by_its_name() {
    let directory = tempfile::tempdir().unwrap();
    let first = FjallStore::open(directory.path()).unwrap();
    let error = FjallStore::open(directory.path()).err().unwrap();
    assert!(error.to_string().contains(&directory.path().display().to_string()), "{error}");
    drop(first);
    FjallStore::open(directory.path()).unwrap();
}

pub(super) fn copy(from: &Path, to: &Path) {
    for item in std::fs::read_dir(from).unwrap() {
        let item = item.unwrap();
        let target = to.join(item.file_name());
        if item.file_type().unwrap().is_dir() {
            std::fs::create_dir(&target).unwrap();
            copy(&item.path(), &target);
        } else {
            std::fs::copy(item.path(), &target).unwrap();
        }
    }
}
