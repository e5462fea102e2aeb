//! Tests of maintenance on a real database, with a simulated clock.

use std::{ops::Range, path::Path};

use bytes::Bytes;
use fjall::AbstractTree as _;
use kvfleet_harness::wait;

use super::{
    filter_upgrade::{FilterUpgrade, unfiltered_tables},
    *,
};
use crate::storage::{Direction, FjallStore, KeyRange, Keyspace, Reader, RowWrite, Store as _, reclaim::Compactor};

const MIB: u64 = 1 << 20;
const AMPLE: CompactionLimits = CompactionLimits {
    spare_bytes: u64::MAX / 2,
    uses_reserve: false,
    amplification: AMPLIFICATION,
};

fn key(number: u32) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}

fn engine(store: &FjallStore) -> Arc<Engine> {
    store.flush_monitor().engine().unwrap()
}

fn write(store: &mut FjallStore, keyspace: Keyspace, numbers: impl Iterator<Item = u32>, bytes: Option<usize>) {
    let value = bytes.map(|bytes| Bytes::from(vec![7; bytes]));
    let row = |number| RowWrite {
        keyspace,
        key: key(number),
        value: value.clone(),
    };
    store.write(numbers.map(row).collect());
    store.commit();
}

fn flush(store: &FjallStore, keyspace: Keyspace) {
    engine(store).keyspaces.get(keyspace).rotate_memtable_and_wait().unwrap();
}

/// Writes `files` files of 100 rows each.
fn fill(store: &mut FjallStore, keyspace: Keyspace, files: Range<u32>, bytes: usize) {
    for file in files {
        write(store, keyspace, file * 100..(file + 1) * 100, Some(bytes));
        flush(store, keyspace);
    }
}

fn file_bytes(directory: &Path) -> u64 {
    let size = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => file_bytes(&entry.path()),
        metadata => metadata.map_or(0, |metadata| metadata.len()),
    };
    std::fs::read_dir(directory).unwrap().flatten().map(size).sum()
}

fn used_bytes(store: &FjallStore, keyspace: Keyspace) -> u64 {
    file_bytes(engine(store).keyspaces.get(keyspace).path())
}

fn keys(reader: &dyn Reader, keyspace: Keyspace) -> Vec<Vec<u8>> {
    let rows = reader.range(keyspace, KeyRange::ALL, Direction::Ascending);
    rows.map(|row| row.unwrap().0.to_vec()).collect()
}

/// Runs the reclaimer for a simulated minute.
fn reclaim(store: &FjallStore, limits: CompactionLimits) {
    let now = Instant::now();
    let mut reclaimer = Reclaimer::new(now);
    for second in 0..60 {
        reclaimer.run(&engine(store), &|| Some(limits), now + INTERVAL * second).unwrap();
    }
}

/// On a busy machine, a worker of the engine may still hold the old files, and the cooldown of a pass may exceed the simulated minute.
fn reclaim_below(store: &FjallStore, keyspace: Keyspace, bytes: u64) {
    let deadline = Instant::now() + 2 * wait::TIMEOUT;
    while used_bytes(store, keyspace) >= bytes {
        assert!(Instant::now() < deadline, "timed out: the files of {keyspace:?} are not rewritten");
        reclaim(store, AMPLE);
        std::thread::yield_now();
    }
}

#[test]
fn deleted_rows_free_their_space_while_the_latest_reader_stays_open() {
    for keyspace in [Keyspace::Records, Keyspace::Values] {
        let directory = tempfile::tempdir().unwrap();
        let mut store = FjallStore::open(directory.path()).unwrap();
        fill(&mut store, keyspace, 0..24, 20_000);
        // Every file keeps some rows.
        write(&mut store, keyspace, (0..2_400).filter(|number| number % 10 != 0), None);
        let reader = store.reader();
        let before = used_bytes(&store, keyspace);
        reclaim_below(&store, keyspace, before / 4);
        let kept: Vec<_> = (0..2_400).step_by(10).map(key).collect();
        assert_eq!(keys(&*reader, keyspace), kept);
        drop(reader);
        store.reopen().unwrap();
        assert_eq!(keys(&*store.reader(), keyspace), kept);
    }
}

#[test]
fn a_single_partly_used_blob_file_is_rewritten() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = FjallStore::open(directory.path()).unwrap();
    fill(&mut store, Keyspace::Values, 0..1, 50_000);
    write(&mut store, Keyspace::Values, 10..100, None);
    reclaim_below(&store, Keyspace::Values, MIB);
    store.reopen().unwrap();
    let rows = store.reader().range(Keyspace::Values, KeyRange::ALL, Direction::Ascending);
    let expected = (0..10).map(|number| (Bytes::from(key(number)), Bytes::from(vec![7; 50_000])));
    assert!(rows.map(Result::unwrap).eq(expected));
}

#[test]
fn rewriting_a_row_never_undoes_a_concurrent_batch() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = FjallStore::open(directory.path()).unwrap();
    let engine = engine(&store);
    let is_done = AtomicBool::new(false);
    let undone = std::thread::scope(|scope| {
        let _done = kvfleet_harness::wait::SetOnDrop(&is_done);
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                engine.rewrite(Keyspace::Elements, &key(0)).unwrap();
            }
        });
        (1..2_000).find(|length| {
            write(&mut store, Keyspace::Elements, 0..1, Some(*length));
            std::thread::yield_now();
            engine.keyspaces.get(Keyspace::Elements).size_of(key(0)).unwrap() != u32::try_from(*length).ok()
        })
    });
    assert_eq!(undone, None);
}

#[test]
fn a_reader_of_an_earlier_batch_keeps_its_rows() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = FjallStore::open(directory.path()).unwrap();
    fill(&mut store, Keyspace::Values, 0..2, 20_000);
    let reader = store.reader();
    write(&mut store, Keyspace::Values, 0..200, None);
    reclaim(&store, AMPLE);
    assert_eq!(keys(&*reader, Keyspace::Values).len(), 200);

    drop(reader);
    reclaim_below(&store, Keyspace::Values, MIB);
}

#[test]
fn files_that_the_engine_has_replaced_are_deleted_without_further_writes() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = FjallStore::open(directory.path()).unwrap();
    fill(&mut store, Keyspace::Records, 0..1, 20_000);
    let engine = engine(&store);
    let before = used_bytes(&store, Keyspace::Records);
    let now = Instant::now();
    engine.keyspaces.get(Keyspace::Records).major_compact().unwrap();
    assert!(used_bytes(&store, Keyspace::Records) > before + MIB);
    Flusher::new(now)
        .run(&engine, VolumeBudget::new(None), now + 60 * INTERVAL)
        .unwrap();
    assert!(used_bytes(&store, Keyspace::Records) < before + MIB);
}

#[test]
fn deletions_before_a_restart_are_reclaimed() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = FjallStore::open(directory.path()).unwrap();
    fill(&mut store, Keyspace::Values, 0..2, 20_000);
    write(&mut store, Keyspace::Values, 0..200, None);
    store.reopen().unwrap();
    reclaim_below(&store, Keyspace::Values, MIB);
    // The journal still has the rows, and replays them.
    store.reopen().unwrap();
    assert_eq!(keys(&*store.reader(), Keyspace::Values).len(), 0);
}

#[test]
fn a_small_deletion_rewrites_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = FjallStore::open(directory.path()).unwrap();
    fill(&mut store, Keyspace::Records, 0..2, 100_000);
    write(&mut store, Keyspace::Records, 0..20, None);
    reclaim(&store, AMPLE);
    assert_eq!(engine(&store).keyspaces.get(Keyspace::Records).tree.tombstone_count(), 20);
}

#[test]
fn a_keyspace_that_is_larger_than_the_free_space_is_compacted_in_steps() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = FjallStore::open(directory.path()).unwrap();
    fill(&mut store, Keyspace::Records, 0..24, 20_000);
    write(&mut store, Keyspace::Records, 0..600, None);
    let before = used_bytes(&store, Keyspace::Records);
    let limits = CompactionLimits {
        spare_bytes: 20 * MIB,
        ..AMPLE
    };
    // The simulated minute may pass while another thread still holds an old snapshot or the old files.
    crate::fixtures::wait_until("the deletion of the old tables", || {
        reclaim(&store, limits);
        engine(&store).delete_obsolete_files().unwrap();
        used_bytes(&store, Keyspace::Records) < before / 5 * 4
    });
    assert_eq!(keys(&*store.reader(), Keyspace::Records), (600..2_400).map(key).collect::<Vec<_>>());
}

#[test]
fn a_full_journal_is_deleted_although_a_keyspace_in_it_was_compacted_to_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = FjallStore::open(directory.path()).unwrap();
    let engine = engine(&store);
    // The memtables of two keyspaces keep the first journal file.
    write(&mut store, Keyspace::Usage, 0..1, Some(1));
    write(&mut store, Keyspace::Records, 0..1, None);
    fill(&mut store, Keyspace::Values, 0..9, 80_000);
    let reclaim = Compactor {
        engine: &engine,
        keyspace: Keyspace::Records,
        limits: &|| Some(AMPLE),
    };
    assert!(reclaim.reclaim_deleted().unwrap());
    assert_eq!(engine.database.journal_count(), 2);

    let mut now = Instant::now();
    let mut flusher = Flusher::new(now);
    let deadline = now + 120 * INTERVAL;
    while engine.database.journal_count() > 1 {
        // The simulated clock advances only between flushes.
        let is_idle = || !Keyspace::ALL.into_iter().any(|keyspace| engine.is_flushing(keyspace));
        wait::blocking(wait::TIMEOUT, || is_idle().then_some(())).unwrap();
        assert!(now < deadline, "the journal file is never deleted");
        now += INTERVAL;
        flusher.run(&engine, VolumeBudget::new(None), now).unwrap();
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn memtables_are_flushed_early_with_little_memory_only() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = FjallStore::open(directory.path()).unwrap();
    write(&mut store, Keyspace::Values, 0..100, Some(30_000));
    let engine = engine(&store);
    let now = Instant::now();
    for (limit, is_flushed) in [(512 * MIB, false), (320 * MIB, true)] {
        let budget = VolumeBudget::new(None).with_memtable_memory(MemoryBudget::for_limit(limit).memtables);
        Flusher::new(now).run(&engine, budget, now).unwrap();
        let memtable = engine.keyspaces.get(Keyspace::Values).tree.active_memtable();
        assert_eq!(memtable.is_empty(), is_flushed, "{limit} bytes");
    }
}

#[test]
fn memtables_are_flushed_early_on_a_small_volume_only() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = FjallStore::open(directory.path()).unwrap();
    write(&mut store, Keyspace::Values, 0..100, Some(30_000));
    let engine = engine(&store);
    let now = Instant::now();
    for (volume, is_flushed) in [(10_000 * MIB, false), (256 * MIB, true)] {
        Flusher::new(now).run(&engine, VolumeBudget::new(Some(volume)), now).unwrap();
        let memtable = engine.keyspaces.get(Keyspace::Values).tree.active_memtable();
        assert_eq!(memtable.is_empty(), is_flushed, "{volume} bytes");
    }
}

/// Opens a store with the options of release 0.1.0, and with 20,000 records in several tables without filters.
fn store_without_filters(directory: &Path) -> FjallStore {
    let database = fjall::Database::builder(directory).worker_threads(2).open().unwrap();
    let options = || fjall::KeyspaceCreateOptions::default().expect_point_read_hits(true);
    // As in a real store, the options of `records` do not have the lowest sequence number.
    database.keyspace("meta", options).unwrap();
    let records = database.keyspace("records", options).unwrap();
    (0..20_000).for_each(|number| records.insert(key(number), [7; 100]).unwrap());
    records.rotate_memtable_and_wait().unwrap();
    records.tree.major_compact(MIB / 4, u64::MAX).unwrap();
    assert!(unfiltered_tables(&records).len() > 4);
    drop((records, database));
    FjallStore::open(directory).unwrap()
}

#[test]
fn store_of_an_earlier_release_gains_filters_and_keeps_concurrent_writes() {
    for is_large in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let keyspace = Keyspace::Records;
        let mut store = store_without_filters(directory.path());
        let unfiltered = |store: &FjallStore| unfiltered_tables(store.tree(keyspace).unwrap());
        reclaim(&store, CompactionLimits { spare_bytes: MIB, ..AMPLE });
        reclaim(
            &store,
            CompactionLimits {
                uses_reserve: true,
                ..AMPLE
            },
        );
        assert!(unfiltered(&store).len() > 4, "a full volume postpones the work");
        write(&mut store, keyspace, 0..100, None);
        write(&mut store, keyspace, 100..200, Some(1));
        if is_large {
            let mut upgrade = FilterUpgrade::Sampling(unfiltered(&store).into_iter().map(|(id, _)| id).collect());
            let engine = &*engine(&store);
            let limits = &|| Some(AMPLE);
            while !matches!(upgrade, FilterUpgrade::Finished) {
                upgrade.run(&Compactor { engine, keyspace, limits }).unwrap();
            }
        } else {
            reclaim(&store, AMPLE);
        }
        store.reopen().unwrap();
        assert_eq!(unfiltered(&store), [], "large: {is_large}");
        let reader = store.reader();
        for (numbers, length) in [
            (0..100, None),
            (100..200, Some(1)),
            (200..20_000, Some(100)),
            (20_000..20_100, None),
        ] {
            let expected = length.map(|length| Bytes::from(vec![7; length]));
            numbers.for_each(|number| assert_eq!(reader.get(keyspace, &key(number)).unwrap(), expected, "{number}"));
        }
    }
}

#[test]
fn upgraded_options_equal_those_of_a_new_store_after_later_keyspaces_are_added() {
    let directory = tempfile::tempdir().unwrap();
    drop(store_without_filters(directory.path()));
    let open = || fjall::Database::builder(directory.path()).worker_threads(2).open().unwrap();
    // fjall compacts its options whenever it creates a keyspace.
    for name in ["a", "b", "c"] {
        open().keyspace(name, Default::default).unwrap();
    }
    let filters = |options: fjall::KeyspaceCreateOptions| {
        let partitioning = (options.index_block_partitioning_policy, options.filter_block_partitioning_policy);
        (options.expect_point_read_hits, options.filter_policy, partitioning)
    };
    let upgraded = open().keyspace("records", Default::default).unwrap().config.clone();
    assert_eq!(filters(upgraded), filters(crate::storage::options::options(Keyspace::Records)));
}
