//! Tests of opening, locking and replacing a data directory.

use super::*;
use std::time::Duration;

const LOCK_TIMEOUT: Duration = Duration::from_millis(50);

fn cluster(last: u8) -> ClusterId {
    let mut bytes = [7; 16];
    if let Some(byte) = bytes.last_mut() {
        *byte = last;
    }
    ClusterId::from_bytes(bytes)
}

async fn open(path: &Path, id: Option<ClusterId>, shard: u32) -> Result<DataDir, DataDirError> {
    DataDir::open(acquire_lock(path, LOCK_TIMEOUT).await?, id, shard)
}

#[tokio::test]
async fn identity_is_created_once_and_survives_reopening() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("new/data");
    let first = open(&path, Some(cluster(1)), 0).await.expect("an empty directory");
    let identity = first.identity();
    assert_ne!(identity.member, 0);
    assert_eq!(first.state_dir(), path.join("sm"));
    first.close();
    let reopened = open(&path, Some(cluster(1)), 0).await.expect("our own directory");
    assert_eq!(reopened.identity(), identity);
    assert_eq!(reopened.state_dir(), path.join("sm"));
}

#[tokio::test]
async fn two_members_never_share_an_id() {
    let directory = tempfile::tempdir().expect("a directory");
    let one = open(&directory.path().join("a"), None, 0).await.expect("a new member");
    let two = open(&directory.path().join("b"), None, 0).await.expect("a new member");
    assert_ne!(one.identity().member, two.identity().member);
    assert_ne!(one.identity().cluster, two.identity().cluster);
}

#[tokio::test]
async fn foreign_directory_is_rejected_and_unchanged() {
    let directory = tempfile::tempdir().expect("a directory");
    open(directory.path(), Some(cluster(1)), 0).await.expect("a new member").close();
    let before = std::fs::read(directory.path().join("identity.json")).expect("written");
    let error = open(directory.path(), Some(cluster(2)), 0).await.expect_err("another cluster");
    for named in [cluster(1), cluster(2)] {
        assert!(error.to_string().contains(&named.to_string()), "{error}");
    }
    let error = open(directory.path(), Some(cluster(1)), 3).await.expect_err("another shard");
    let DataDirError::ForeignShard { found, configured, .. } = error else {
        panic!("{error}")
    };
    assert_eq!((found, configured), (0, 3));
    assert_eq!(std::fs::read(directory.path().join("identity.json")).expect("still there"), before);
}

#[tokio::test]
async fn newer_format_is_rejected() {
    let directory = tempfile::tempdir().expect("a directory");
    std::fs::write(directory.path().join("identity.json"), r#"{"format": 2, "somethingNew": {}}"#).expect("written");
    let error = open(directory.path(), None, 0).await.expect_err("a newer format");
    let DataDirError::NewerFormat { found, supported, .. } = error else {
        panic!("{error}")
    };
    assert_eq!((found, supported), (2, FORMAT));
}

#[tokio::test]
async fn damaged_and_missing_identity_give_different_errors() {
    let directory = tempfile::tempdir().expect("a directory");
    std::fs::write(directory.path().join("identity.json"), "").expect("written");
    let error = open(directory.path(), None, 0).await.expect_err("an empty file");
    assert!(matches!(error, DataDirError::BadIdentity { .. }), "{error}");
    std::fs::remove_file(directory.path().join("identity.json")).expect("removed");
    std::fs::create_dir(directory.path().join("raft")).expect("made");
    let error = open(directory.path(), None, 0).await.expect_err("a log without an identity");
    assert!(matches!(error, DataDirError::IdentityMissing { subdir: "raft", .. }), "{error}");
}

#[tokio::test]
async fn quarantine_survives_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let opened = open(directory.path(), None, 0).await.expect("a new member");
    opened.quarantine("a \"row\" has changed").expect("written");
    opened.close();
    let error = open(directory.path(), None, 0).await.expect_err("quarantined");
    assert!(
        matches!(&error, DataDirError::Quarantined { reason, .. } if reason == "a \"row\" has changed"),
        "{error}"
    );
}

#[tokio::test]
async fn second_process_waits_for_the_lock() {
    let directory = tempfile::tempdir().expect("a directory");
    let first = open(directory.path(), None, 0).await.expect("a new member");
    let error = open(directory.path(), None, 0).await.expect_err("it is in use");
    assert!(matches!(error, DataDirError::Locked { .. }), "{error}");
    let waiting = tokio::spawn({
        let path = directory.path().to_owned();
        async move { acquire_lock(&path, Duration::from_secs(60)).await }
    });
    tokio::task::yield_now().await;
    first.close();
    waiting.await.expect("no panic").expect("the lock is free");
}

const SUCCESSOR: Successor = Successor {
    cluster: ClusterId::from_bytes([7; 16]),
    shard: 0,
    replaces: Some(42),
};

/// Creates a quarantined member with a log, a state store and a member list.
async fn populated_member(path: &Path) -> MemberIdentity {
    let opened = open(path, Some(SUCCESSOR.cluster), 0).await.expect("a new member");
    std::fs::write(path.join("raft/log"), "old").expect("written");
    std::fs::write(path.join("sm/CURRENT"), "0").expect("written");
    save_members(path, &[]).expect("written");
    quarantine(path, "a row is damaged").expect("written");
    opened.identity()
}

/// Asserts that the old data was moved aside intact, and returns the new identity.
async fn assert_moved_aside(path: &Path, old: MemberIdentity) -> MemberIdentity {
    let opened = open(path, Some(SUCCESSOR.cluster), 0).await.expect("a new member");
    let new = opened.identity();
    assert_ne!(new.member, old.member);
    assert_eq!(new.replaces, SUCCESSOR.replaces);
    assert!(!was_member(path) && !path.join("aside.json").exists() && !path.join("raft/log").exists());
    let aside: Vec<_> = std::fs::read_dir(path)
        .expect("listed")
        .map(|item| item.expect("an item").path())
        .filter(|path| path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("damaged-")))
        .collect();
    let [aside] = aside.as_slice() else {
        panic!("one directory, not {aside:?}")
    };
    assert_eq!(std::fs::read_to_string(aside.join("raft/log")).expect("kept"), "old");
    assert_eq!(DataDir::try_identity(aside), Some(old));
    assert!(matches!(DataDir::try_identity_for(aside, old.cluster, old.shard), Ok(Some(found)) if found == old));
    let other = DataDir::try_identity_for(aside, old.cluster, old.shard + 1);
    assert!(matches!(other, Err(DataDirError::ForeignShard { .. })), "{other:?}");
    new
}

#[tokio::test]
async fn moving_quarantined_data_aside_creates_a_new_member() {
    let directory = tempfile::tempdir().expect("a directory");
    let old = populated_member(directory.path()).await;
    let error = open(directory.path(), Some(SUCCESSOR.cluster), 0).await.expect_err("quarantined");
    assert!(error.is_damage() && error.to_string().contains("a row is damaged"), "{error}");
    let error = open(directory.path(), Some(cluster(1)), 0).await.expect_err("another cluster's");
    assert!(!error.is_damage(), "a foreign directory is never touched: {error}");

    let lock = acquire_lock(directory.path(), LOCK_TIMEOUT).await.expect("the lock");
    let created = move_aside(&lock, AsideReason::Damaged, SUCCESSOR).expect("moved aside");
    drop(lock);
    assert_eq!(assert_moved_aside(directory.path(), old).await, created);
    // The new member opens like any other.
    DataDir::set_replaces(directory.path(), created, None).expect("written");
    let reopened = open(directory.path(), Some(SUCCESSOR.cluster), 0).await.expect("its own directory");
    assert_eq!(reopened.identity(), MemberIdentity { replaces: None, ..created });
}

#[tokio::test]
async fn move_aside_resumes_after_a_crash_at_any_step() {
    const MEMBER_FILES: [&str; 5] = ["quarantine.json", "members.json", "raft", "sm", "identity.json"];
    for moved in 0..=MEMBER_FILES.len() + 1 {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path();
        let old = populated_member(path).await;
        let cluster = SUCCESSOR.cluster;
        let aside = format!(r#"{{"into": "damaged-7", "clusterId": "{cluster}", "shard": 0, "memberId": "9", "replaces": "42"}}"#);
        std::fs::write(path.join("aside.json"), aside).expect("written");
        let target = path.join("damaged-7");
        if moved > 0 {
            std::fs::create_dir(&target).expect("made");
        }
        for part in MEMBER_FILES.into_iter().take(moved) {
            std::fs::rename(path.join(part), target.join(part)).expect("moved");
        }
        if moved > MEMBER_FILES.len() {
            let new = MemberIdentity {
                member: 9,
                replaces: SUCCESSOR.replaces,
                ..old
            };
            new.write(path).expect("written");
        }
        let new = assert_moved_aside(path, old).await;
        assert_eq!(new.member, 9, "after {moved} steps");
    }
}

#[tokio::test]
async fn move_aside_keeps_only_the_newest_data() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path();
    for name in ["damaged-1", "removed-2", "damaged-by-me", "damaged-"] {
        std::fs::create_dir(path.join(name)).expect("made");
    }
    let old = populated_member(path).await;
    let lock = acquire_lock(path, LOCK_TIMEOUT).await.expect("the lock");
    move_aside(&lock, AsideReason::Damaged, SUCCESSOR).expect("moved aside");
    drop(lock);
    let exists = |name: &str| path.join(name).exists();
    assert!(!exists("damaged-1") && !exists("removed-2"));
    assert!(
        exists("damaged-by-me") && exists("damaged-"),
        "directories with other names are kept"
    );
    std::fs::remove_dir(path.join("damaged-by-me")).expect("removed");
    std::fs::remove_dir(path.join("damaged-")).expect("removed");
    assert_moved_aside(path, old).await;
}

/// A flipped bit must never yield another member's identity, or an error that is not classified as damage and would recur at every start.
#[tokio::test]
async fn bit_flip_in_identity_is_detected_or_harmless() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path();
    let identity = open(path, Some(SUCCESSOR.cluster), 0).await.expect("a new member").identity();
    let file = path.join("identity.json");
    let original = std::fs::read(&file).expect("the file");
    for offset in 0..original.len() {
        for bit in [0, 3, 7] {
            let mut bytes = original.clone();
            bytes[offset] ^= 1 << bit;
            std::fs::write(&file, &bytes).expect("written");
            match open(path, Some(SUCCESSOR.cluster), 0).await {
                Ok(opened) => assert_eq!(opened.identity(), identity, "byte {offset} bit {bit}"),
                // The format number changed. Only a release that knows that format can verify the checksum.
                Err(DataDirError::NewerFormat { .. }) => {}
                Err(error) => assert!(error.is_damage(), "byte {offset} bit {bit}: {error}"),
            }
        }
    }
}

#[tokio::test]
async fn only_the_quarantine_for_an_unconfirmed_digest_is_lifted() {
    let mismatch = "the rows have digest 1, but the stored digest is 2: the data on disk is corrupt; replace this member";
    for (reason, is_lifted) in [
        (format!("a scrub of every row: {mismatch}"), true),
        (format!("a snapshot cannot be made: {mismatch}"), true),
        ("a scrub of every row: cannot read keyspace records".to_owned(), false),
        (
            "after entry 5 the rows match neither their digest nor those of the other voters".to_owned(),
            false,
        ),
    ] {
        let directory = tempfile::tempdir().expect("a directory");
        quarantine(directory.path(), &reason).expect("written");
        assert_eq!(open(directory.path(), None, 0).await.is_ok(), is_lifted, "{reason}");
    }
}
