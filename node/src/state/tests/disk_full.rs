//! Tests of batches that fail because the disk is full.

use std::io::ErrorKind;

use super::*;

/// The point at which a write fails.
#[derive(Clone, Copy)]
enum Failure {
    BeforeWrite,
    /// The rows reach the disk, but the write still returns an error.
    AfterWrite,
}

fn disk_full() -> StoreError {
    StoreError::Write {
        rows: 1,
        source: fjall::Error::Io(ErrorKind::StorageFull.into()),
    }
}

/// Creates a shard with the record `k`. Its next write fails with a full disk.
fn failing_shard(failure: Failure) -> TestShard<impl Store> {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.put("k", "old");
    let directory = shard.close();
    let mut next = Some(failure);
    let store = HookedStore {
        store: FjallStore::open(directory.path()).unwrap(),
        write: move |store: &mut FjallStore, batch| match next.take() {
            None => store.write(batch),
            Some(Failure::BeforeWrite) => Err(disk_full()),
            Some(Failure::AfterWrite) => store.write(batch).and(Err(disk_full())),
        },
        read: |reader: Arc<dyn Reader>| reader,
    };
    TestShard::from_store(store, directory)
}

fn value(views: &Views) -> Result<Option<String>, StoreError> {
    let record = views.latest().get(ACME, "k", START)?;
    Ok(record.map(|record| String::from_utf8(record.value.to_vec()).unwrap()))
}

#[test]
fn batch_is_applied_once_after_disk_full_and_reopen() {
    for failure in [Failure::BeforeWrite, Failure::AfterWrite] {
        let mut shard = failing_shard(failure);
        let (machine, views) = (&mut shard.machine, &shard.views);
        let batch = || vec![entry(3, START, put("k", "new"))];
        let error = machine.apply(batch()).unwrap_err();
        assert!(error.is_full() && !error.is_poisoned() && !error.is_locked(), "{error}");
        assert_eq!(value(views).unwrap().as_deref(), Some("old"), "readers keep the last view");
        machine.reopen().unwrap();
        let responses = machine.apply(batch()).unwrap();
        assert_eq!(responses, [written(3, false, None)]);
        assert_eq!(value(views).unwrap().as_deref(), Some("new"));
        assert_eq!(views.latest().revision(), 3, "applied once");
        machine.apply(vec![entry(4, START, put("k", "newer"))]).unwrap();
        assert_eq!(value(views).unwrap().as_deref(), Some("newer"));
    }
}

/// The files are closed when the last reader is dropped. Until then the store cannot be reopened, and new reads fail with `Reopening`.
#[test]
fn reopen_waits_for_readers() {
    let mut shard = failing_shard(Failure::BeforeWrite);
    let (machine, views) = (&mut shard.machine, &shard.views);
    let old_view = views.latest();
    machine.apply(vec![entry(3, START, put("k", "new"))]).unwrap_err();
    let error = machine.reopen().unwrap_err();
    assert!(error.is_locked(), "{error}");
    assert!(old_view.get(ACME, "k", START).unwrap().is_some(), "existing readers continue");
    assert!(matches!(value(views), Err(StoreError::Reopening)));
    drop(old_view);
    machine.reopen().unwrap();
    assert_eq!(value(views).unwrap().as_deref(), Some("old"));
    machine.apply(vec![entry(3, START, put("k", "new"))]).unwrap();
    assert_eq!(value(views).unwrap().as_deref(), Some("new"));
}

#[test]
fn other_errors_are_not_classified_as_disk_full() {
    for source in [
        fjall::Error::Io(std::io::Error::other("input/output error")),
        fjall::Error::Io(std::io::Error::from_raw_os_error(5)),
        fjall::Error::Storage(fjall::LsmError::Unrecoverable),
    ] {
        let error = StoreError::Write { rows: 1, source };
        assert!(!error.is_full() && !error.is_poisoned() && !error.is_locked(), "{error}");
    }
    let failed = StoreError::Persist {
        source: fjall::Error::Poisoned,
    };
    assert!(failed.is_poisoned() && !failed.is_full());
    for code in [28, 122] {
        let error = StoreError::Persist {
            source: fjall::Error::Io(std::io::Error::from_raw_os_error(code)),
        };
        assert!(error.is_full(), "{error}");
    }
}

/// If the rows of a failed batch reached the disk, its responses are recovered by entry, regardless of how many each entry has.
#[test]
fn multi_write_entry_is_applied_once_after_disk_full() {
    for failure in [Failure::BeforeWrite, Failure::AfterWrite] {
        let mut shard = failing_shard(failure);
        let (machine, views) = (&mut shard.machine, &shard.views);
        let two_puts = |index, keys: [&str; 2]| multi_write(index, keys.map(|key| (START, put(key, "new"))));
        let batch = || vec![two_puts(3, ["k", "l"]), two_puts(4, ["m", "n"])];
        assert!(machine.apply(batch()).unwrap_err().is_full());
        machine.reopen().unwrap();
        let responses = machine.apply(batch()).unwrap();
        assert!(
            responses
                .iter()
                .all(|response| matches!(response.single_result(), Some(OpResponse::Put(_)))),
            "{responses:?}"
        );
        assert_eq!((responses.len(), views.latest().revision()), (4, 6));
        views.latest().scrub().unwrap();
    }
}
