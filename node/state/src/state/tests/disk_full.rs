//! Tests of commits that fail because the disk is full.

use super::*;

/// Creates a shard that has applied a put of `k`, and has failed to commit it.
fn failing_shard(stage: CommitStage) -> TestShard {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let control = shard.machine.store_mut().control();
    control.fill_disk_at(stage);
    shard.put("k", "old");
    control.commit();
    shard
}

fn value(views: &Views) -> Result<Option<String>, StoreError> {
    let record = views.latest().get(ACME, "k", START)?;
    Ok(record.map(|record| String::from_utf8(record.value.to_vec()).unwrap()))
}

#[test]
fn batch_is_applied_once_after_disk_full_and_reopen() {
    for failure in [CommitStage::BeforeWrite, CommitStage::AfterWrite] {
        let mut shard = failing_shard(failure);
        let machine = &mut shard.machine;
        let views = &shard.views;
        let batch = || vec![entry(3, START, put("k", "new"))];
        let error = machine.apply(batch()).unwrap_err();
        assert!(error.is_full() && !error.is_poisoned() && !error.is_locked(), "{error}");
        assert_eq!(value(views).unwrap().as_deref(), Some("old"), "readers keep the last view");
        machine.reopen().unwrap();
        assert_eq!(value(views).unwrap().as_deref(), Some("old"), "the failed commit is repeated");
        let responses = machine.apply(batch()).unwrap();
        assert_eq!(responses, [written(3, false, None)]);
        assert_eq!(value(views).unwrap().as_deref(), Some("new"));
        assert_eq!(views.latest().revision(), 3, "applied once");
        machine.apply(vec![entry(4, START, put("k", "newer"))]).unwrap();
        assert_eq!(value(views).unwrap().as_deref(), Some("newer"));
        shard.reopen().view().scrub().unwrap();
    }
}

/// The files are closed when the last reader is dropped. Until then the store cannot be reopened, and new reads fail with `Reopening`.
#[test]
fn reopen_waits_for_readers() {
    let mut shard = failing_shard(CommitStage::BeforeWrite);
    let machine = &mut shard.machine;
    let views = &shard.views;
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
