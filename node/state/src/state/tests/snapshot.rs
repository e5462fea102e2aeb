//! Tests of streaming and installing snapshots, including streams that must be refused.

use super::*;
use crate::{
    fixtures::wait_until,
    state::snapshot::{MAX_FRAME_BYTES, ReceivedSnapshot, SnapshotError, SnapshotReceiver, SnapshotStream},
    storage::{BulkLoader, FjallStoreManager, Row, StoreManager},
};

/// Creates a shard with records (some expiring), a list, a tombstone, a deleted tenant and a membership.
fn sample_shard() -> TestShard {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.index += 1;
    let membership = CommittedEntry {
        id: EntryId { term: 1, index: 2 },
        body: EntryBody::Membership(Bytes::from_static(b"three voters")),
    };
    shard.machine.apply(vec![membership]).unwrap();
    for n in 0..300 {
        let ttl = if n % 3 == 0 { Ttl::For(1_000 + n) } else { Ttl::Never };
        shard.run(put_with(&format!("k{n:03}"), &"v".repeat(n as usize * 30), ttl, Condition::None));
    }
    shard.run(elements::push("list", ListEnd::Tail, &elements::numbered(0..100)));
    shard.run(timestamps::delete_at(START, "gone"));
    shard.run(put_tenant("doomed", TenantLimits::default()));
    shard.run(delete_tenant("doomed", "uid-1"));
    shard
}

pub(super) fn frames(view: &Arc<View>) -> Vec<Bytes> {
    SnapshotStream::new(Arc::clone(view), ORIGIN).unwrap().map(Result::unwrap).collect()
}

/// Keeps rows in memory, for tests of the checks that run before anything is written to disk.
struct MemoryLoader(Vec<(Keyspace, Row)>);

impl BulkLoader for MemoryLoader {
    fn write(&mut self, keyspace: Keyspace, rows: Vec<Row>) -> Result<(), StoreError> {
        self.0.extend(rows.into_iter().map(|row| (keyspace, row)));
        Ok(())
    }
    fn finish(self: Box<Self>) -> Result<u64, StoreError> {
        Ok(0)
    }
}

fn receive(frames: &[Bytes], origin: Origin) -> Result<ReceivedSnapshot, SnapshotError> {
    receive_into(frames, origin, || Ok(Box::new(MemoryLoader(Vec::new()))))
}

pub(super) fn receive_into(
    frames: &[Bytes],
    origin: Origin,
    create: impl FnOnce() -> Result<Box<dyn BulkLoader>, StoreError>,
) -> Result<ReceivedSnapshot, SnapshotError> {
    let (first, rest) = frames.split_first().unwrap();
    let mut receiver = SnapshotReceiver::begin(first, origin, Level::NEWEST, create, Arc::new(|_| ()))?;
    for frame in rest {
        receiver.push_frame(frame)?;
    }
    receiver.finish()
}

/// Creates an empty shard that can install a snapshot, and returns it with its store manager.
pub(super) fn empty_target() -> (TestShard, Arc<dyn StoreManager<Store = FjallStore>>) {
    let directory = tempfile::tempdir().unwrap();
    let store = FjallStoreManager::open(directory.path()).unwrap();
    let stores = store.manager().unwrap();
    (TestShard::from_store(store, directory), stores)
}

/// A background thread deletes the files after their last reader is dropped.
fn wait_until_removed(path: &Path) {
    wait_until(&format!("{} is removed", path.display()), || !path.exists());
}

#[test]
fn snapshot_round_trips() {
    let mut source = sample_shard();
    source.run(Command::delete_range(ACME, "k1".to_owned()));
    let view = source.view();
    let (mut target, stores) = empty_target();
    let received = receive_into(&frames(&view), ORIGIN, || stores.create_next()).unwrap();
    assert_eq!(received.header.applied, view.applied().unwrap());
    target.machine.replace(received.set(), received.header.applied).unwrap();
    received.mark_installed();

    assert_eq!(target.machine.applied(), view.applied());
    assert_eq!(target.machine.membership(), view.membership());
    let installed = target.view();
    assert_eq!(installed.digest(), view.digest());
    assert_eq!(installed.full_digest(ORIGIN).unwrap(), view.full_digest(ORIGIN).unwrap());
    assert_eq!(target.sweep_due(), source.sweep_due());
    assert_eq!(installed.reap_due(), view.reap_due());
    assert_eq!(installed.get(ACME, "k150", START).unwrap(), None, "hidden here, too");
    installed.scrub().unwrap();

    // Both shards apply further entries identically, and have the same rows after a restart.
    target.index = source.index;
    let apply_more = |shard: &mut TestShard| {
        shard.advance(5_000);
        let hidden = shard.view().hidden_keys(ACME, None, 50).unwrap().unwrap();
        let limit = WorkLimit::rows(50);
        shard.run_all([put("k111", "1"), Command::Sweep { limit }, Command::reap_range(ACME, hidden, None)])
    };
    assert_eq!(apply_more(&mut target), apply_more(&mut source));
    drop((installed, stores, view));
    let directory = target.close();
    let rows = dump_store(&FjallStoreManager::open(directory.path()).unwrap());
    assert_eq!(rows, source.dump());
}

#[test]
fn incomplete_or_corrupt_stream_is_refused() {
    let view = sample_shard().view();
    let intact = frames(&view);
    assert!(intact.len() > 4, "the test needs several frames of rows");
    receive(&intact, ORIGIN).unwrap();
    let refused = |frames: &[Bytes], what: &str| {
        let error = receive(frames, ORIGIN).expect_err(what).to_string();
        assert!(error.starts_with("the snapshot is refused at byte "), "{what}: {error}");
        error
    };
    for end in 1..intact.len() {
        refused(&intact[..end], "the stream is truncated");
    }
    for position in 0..intact.len() {
        let mut frames = intact.clone();
        frames.remove(position);
        refused(&frames, "a frame is missing");
        let mut frames = intact.clone();
        frames.insert(position, intact[position].clone());
        refused(&frames, "a frame is duplicated");
    }
    for index in 1..intact.len() {
        let mut frames = intact.clone();
        frames.swap(index - 1, index);
        refused(&frames, "frames out of order");
    }
    for (index, frame) in intact.iter().enumerate() {
        for cut in [0, 1, frame.len() / 2, frame.len() - 1] {
            let mut frames = intact.clone();
            frames[index] = frame.slice(..cut);
            refused(&frames, "a frame is truncated");
        }
        for bit in (0..frame.len() * 8).step_by(frame.len() / 8 + 61) {
            let mut bytes = frame.to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let mut frames = intact.clone();
            frames[index] = bytes.into();
            let error = refused(&frames, "a bit is flipped");
            assert!(error.contains("checksum"), "{error}");
        }
    }
    let mut frames = intact.clone();
    frames[1] = vec![2; MAX_FRAME_BYTES + 1].into();
    assert!(refused(&frames, "too large").contains("at most"));
}

/// Every frame has a valid checksum and the state digest does not cover this row, so only the stream digest detects the change.
#[test]
fn modified_row_with_a_valid_checksum_is_refused() {
    let mut frames = frames(&sample_shard().view());
    let (index, offset) = frames
        .iter()
        .enumerate()
        .find_map(|(index, frame)| {
            Some((
                index,
                frame.windows(keys::REVISION.len()).position(|bytes| bytes == keys::REVISION)?,
            ))
        })
        .unwrap();
    let mut bytes = frames[index].to_vec();
    bytes[offset + keys::REVISION.len()] ^= 1;
    let body_len = bytes.len() - 4;
    let checksum = crc32c::crc32c(&bytes[..body_len]);
    bytes[body_len..].copy_from_slice(&checksum.to_be_bytes());
    frames[index] = bytes.into();
    let error = receive(&frames, ORIGIN).map(drop).unwrap_err().to_string();
    assert!(error.contains("stream digest mismatch"), "{error}");
}

#[test]
fn snapshot_of_another_shard_or_cluster_is_refused() {
    let view = sample_shard().view();
    let frames = frames(&view);
    let shard = Origin { shard: 4, ..ORIGIN };
    assert_eq!(
        receive(&frames, shard).unwrap_err().to_string(),
        format!(
            "the snapshot is from cluster {0} shard 3, but this member is in cluster {0} shard 4",
            ORIGIN.cluster
        )
    );
    let cluster = Origin {
        cluster: ClusterId::from_bytes([8; 16]),
        ..ORIGIN
    };
    assert!(matches!(receive(&frames, cluster), Err(SnapshotError::WrongOrigin { .. })));
}

#[test]
fn corrupt_row_is_detected_and_aborts_the_stream() {
    let shard = sample_shard();
    let applied = shard.machine.applied();
    let row = keys::record(ACME, "k007");
    let mut value = shard.view().reader.get(Keyspace::Records, &row).unwrap().unwrap().to_vec();
    *value.last_mut().unwrap() ^= 1;
    let shard = shard.with_damaged_row(Keyspace::Records, row, Some(value));
    assert_eq!(shard.machine.applied(), applied);
    let view = shard.view();
    let error = view.scrub().unwrap_err();
    assert!(matches!(error, StoreError::DigestMismatch { .. }), "{error}");
    let sent: Vec<_> = SnapshotStream::new(view, ORIGIN).unwrap().collect();
    assert!(
        matches!(sent.last(), Some(Err(SnapshotError::Store(StoreError::DigestMismatch { .. })))),
        "the stream must fail before its end frame"
    );
}

#[test]
fn empty_state_has_no_snapshot() {
    assert!(SnapshotStream::new(TestShard::new().view(), ORIGIN).is_err());
}

/// A store without a digest row gets its digest computed on open.
#[test]
fn missing_digest_is_computed_from_the_rows() {
    let shard = sample_shard();
    let expected = shard.view().digest();
    let shard = shard.with_damaged_row(Keyspace::Meta, keys::DIGEST.to_vec(), None);
    assert_eq!(shard.view().digest(), expected);
}

/// Members batch the same log differently, but their checkpoints must be comparable.
#[test]
fn checkpoints_do_not_depend_on_batches() {
    let log: Vec<CommittedEntry> = std::iter::once(entry(1, START, put_tenant("acme", TenantLimits::default())))
        .chain((2..9_000).map(|index| entry(index, START + index, put(&format!("k{}", index % 50), &format!("{index}")))))
        .collect();
    let checkpoints = |batch| {
        let mut shard = TestShard::new();
        for entries in log.chunks(batch) {
            shard.machine.apply(entries.to_vec()).unwrap();
        }
        shard.view().checkpoints()
    };
    let found = checkpoints(1000);
    assert_eq!(
        found.iter().map(|checkpoint| checkpoint.index).collect::<Vec<_>>(),
        [4096, 8192, 8999]
    );
    assert_eq!(checkpoints(777), found);
    assert_ne!(found[0].digest, found[1].digest);
}

/// A restart at any point of an install finds either the complete old state or the complete new one, and no other store directory.
#[test]
fn crash_during_install_leaves_the_old_or_the_new_state() {
    let source = sample_shard();
    let (mut target, stores) = empty_target();
    target.run(put_tenant("acme", TenantLimits::default()));
    target.put("old", "1");
    target.machine.persist().unwrap();
    let directory = target.directory.path().to_owned();
    let old = Some(EntryId { term: 1, index: 2 });
    let new = source.view().applied();
    let images = tempfile::tempdir().unwrap();
    let image = |name: &str| {
        let to = images.path().join(name);
        std::fs::create_dir(&to).unwrap();
        crash::copy_dir(&directory, &to);
        to
    };
    let all = frames(&source.view());
    let (first, rest) = all.split_first().unwrap();
    let mut receiver = SnapshotReceiver::begin(first, ORIGIN, Level::NEWEST, || stores.create_next(), Arc::new(|_| ())).unwrap();
    let mut steps = Vec::new();
    for (index, frame) in rest.iter().enumerate() {
        if index == rest.len() / 2 {
            steps.push((image("half received"), old));
        }
        receiver.push_frame(frame).unwrap();
    }
    let received = receiver.finish().unwrap();
    let set = received.set();
    received.mark_installed();
    steps.push((image("received"), old));
    std::fs::write(directory.join("CURRENT.tmp"), set.to_string()).unwrap();
    steps.push((image("before the rename"), old));
    std::fs::write(directory.join("CURRENT.tmp"), "").unwrap();
    steps.push((image("empty temporary pointer"), old));

    // The files of the old state remain while a reader still uses them.
    let reader = target.view();
    target.machine.replace(set, new.unwrap()).unwrap();
    steps.push((image("after the rename"), new));
    assert_eq!(reader.applied(), old);
    assert!(reader.get(ACME, "old", START).unwrap().is_some());
    assert!(reader.get(ACME, "k007", START).unwrap().is_none());
    assert!(target.view().get(ACME, "k007", START).unwrap().is_some());
    drop(reader);
    wait_until_removed(&directory.join("0"));
    steps.push((image("after the removal"), new));
    target.machine.persist().unwrap();

    for (path, expected) in steps {
        let what = path.display().to_string();
        let (machine, views) = Machine::open(FjallStoreManager::open(&path).unwrap()).unwrap();
        assert_eq!(machine.applied(), expected, "{what}");
        views.latest().scrub().unwrap();
        let sets = std::fs::read_dir(&path)
            .unwrap()
            .filter(|item| item.as_ref().unwrap().path().is_dir())
            .count();
        assert_eq!(sets, 1, "{what}");
    }
}

#[test]
fn abandoned_transfer_leaves_no_files() {
    let view = sample_shard().view();
    let (target, stores) = empty_target();
    let directory = target.directory.path();
    let all = frames(&view);
    let discard = {
        let stores = Arc::clone(&stores);
        Arc::new(move |set| stores.discard(set))
    };
    let begin = || SnapshotReceiver::begin(&all[0], ORIGIN, Level::NEWEST, || stores.create_next(), discard.clone()).unwrap();
    let mut half = begin();
    half.push_frame(&all[1]).unwrap();
    let mut complete = begin();
    for frame in &all[1..] {
        complete.push_frame(frame).unwrap();
    }
    assert!(directory.join("2").exists());
    drop((half, complete));
    wait_until_removed(&directory.join("1"));
    wait_until_removed(&directory.join("2"));
}

#[test]
fn install_with_a_mismatched_entry_id_changes_nothing() {
    let view = sample_shard().view();
    let (mut target, stores) = empty_target();
    let received = receive_into(&frames(&view), ORIGIN, || stores.create_next()).unwrap();
    let other = EntryId {
        index: 1,
        ..view.applied().unwrap()
    };
    let error = target.machine.replace(received.set(), other).unwrap_err();
    assert!(matches!(error, StoreError::BadSnapshot { .. }), "{error}");
    assert_eq!(target.view().applied(), None);
}

#[test]
fn invalid_current_file_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    drop(FjallStoreManager::open(directory.path()).unwrap());
    for found in ["../elsewhere", "", "9", "00", "x"] {
        std::fs::write(directory.path().join("CURRENT"), found).unwrap();
        let error = FjallStoreManager::open(directory.path()).err().unwrap();
        assert!(matches!(error, StoreError::BadCurrentFile { .. }), "{found}: {error}");
    }
    std::fs::write(directory.path().join("CURRENT"), [0xff, 0]).unwrap();
    assert!(FjallStoreManager::open(directory.path()).err().unwrap().is_damage());
    std::fs::remove_file(directory.path().join("CURRENT")).unwrap();
    let error = FjallStoreManager::open(directory.path()).err().unwrap();
    assert!(error.to_string().contains("there is a directory 0"), "{error}");
    std::fs::write(directory.path().join("CURRENT"), "0\n").unwrap();
    FjallStoreManager::open(directory.path()).unwrap();
}
