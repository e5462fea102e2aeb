//! History alone, without a state machine: what a reader finds after restarts, torn ends, batches that never were, and too much of it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;

use super::{page::Recent, *};
use crate::state::{Change, ChangeKind, Changes, Keeper, TenantId};

const ACME: TenantId = TenantId(1);
const OTHER: TenantId = TenantId(2);
const BOUNDS: Bounds = Bounds {
    bytes: 64 << 20,
    retention: None,
};
const ALL: Limits = Limits {
    changes: usize::MAX,
    bytes: u64::MAX,
};

/// What tenants are owed: an hour, and so many bytes.
#[derive(Clone, Default)]
struct Terms {
    bytes: Arc<AtomicU64>,
    /// Is no more, from the next start on.
    deleted: Option<TenantId>,
}

impl Owed for Terms {
    fn bytes(&self, tenant: TenantId) -> Option<u64> {
        (self.deleted != Some(tenant)).then(|| self.bytes.load(Ordering::Relaxed))
    }

    fn retention(&self) -> Duration {
        Duration::from_secs(3_600)
    }
}

fn change(tenant: TenantId, revision: u64, value: usize) -> Change {
    Change {
        tenant,
        key: Arc::from(format!("k{revision}")),
        revision,
        time_ms: revision * 1_000,
        kind: if value == 0 { ChangeKind::Delete } else { ChangeKind::Put },
        header: Bytes::from(vec![7; value.min(9)]),
        value: (value > 1_000).then(|| vec![b'v'; value].into()),
        replaces_expired: value > 0 && revision.is_multiple_of(3),
    }
}

/// A batch of one change of this tenant for each revision after `before`.
fn batch(tenant: TenantId, before: u64, after: u64, value: usize) -> Changes {
    Changes {
        before,
        after,
        time_ms: after * 1_000,
        list: (before + 1..=after).map(|revision| change(tenant, revision, value)).collect(),
        deleted: Vec::new(),
    }
}

struct Kept {
    directory: tempfile::TempDir,
    writer: Option<Writer>,
    feeds: Feeds,
    bounds: Bounds,
    terms: Terms,
}

impl Kept {
    fn new(bounds: Bounds) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let terms = Terms::default();
        terms.bytes.store(1 << 30, Ordering::Relaxed);
        let (writer, feeds) = open(directory.path().to_owned(), bounds, Box::new(terms.clone()), 0, 0);
        Kept {
            directory,
            writer: Some(writer),
            feeds,
            bounds,
            terms,
        }
    }

    fn writer(&mut self) -> &mut Writer {
        self.writer.as_mut().unwrap()
    }

    /// The state machine applies a batch.
    fn apply(&mut self, changes: Changes) {
        let after = changes.after;
        self.writer().prepare(changes);
        self.writer().reached(after);
    }

    /// The member starts again, and its store is at this revision.
    fn restart(&mut self, revision: u64) {
        self.writer = None;
        let owed = Box::new(self.terms.clone());
        let (writer, feeds) = open(self.directory.path().to_owned(), self.bounds, owed, revision, revision * 1_000);
        (self.writer, self.feeds) = (Some(writer), feeds);
    }

    /// What the files have after a revision, all pages together.
    fn files(&self, tenant: TenantId, mut after: u64, limits: Limits) -> Result<Vec<u64>, Gone> {
        let follower = self.feeds.follow(tenant, 100).unwrap();
        let mut found = Vec::new();
        loop {
            let page = follower.files().read("", after, limits, &|| true)?;
            if page.through == after {
                return Ok(found);
            }
            after = page.through;
            found.extend(page.changes.iter().map(|change| change.revision));
        }
    }

    /// Waits for the thread that rewrites files.
    fn until(&self, what: &str, condition: impl Fn(&Kept) -> bool) {
        let limit = Instant::now() + Duration::from_secs(30);
        while !condition(self) {
            assert!(Instant::now() < limit, "not {what}: {:?}", self.feeds.figures());
            std::thread::yield_now();
        }
    }

    /// The bound of all, and the file that is written to.
    fn is_small(&self) -> bool {
        self.feeds.figures().bytes <= self.bounds.bytes + (128 << 10)
    }

    /// Whether any file has these bytes.
    fn has(&self, wanted: &[u8]) -> bool {
        let files = self.segments().into_iter().filter_map(|path| std::fs::read(path).ok());
        files
            .into_iter()
            .any(|bytes| bytes.windows(wanted.len()).any(|bytes| bytes == wanted))
    }

    fn segments(&self) -> Vec<std::path::PathBuf> {
        let entries = std::fs::read_dir(self.directory.path()).unwrap();
        let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        paths
    }
}

#[test]
fn files_have_every_change_as_it_was_after_a_restart() {
    let mut kept = Kept::new(BOUNDS);
    let large = 3 << 20;
    for (tenant, before, after, value) in [(ACME, 0, 3, 5), (OTHER, 3, 5, 2_000), (ACME, 5, 6, large), (ACME, 7, 9, 0)] {
        if before == 7 {
            // A tenant's configuration takes a revision, and changes no record.
            kept.apply(batch(ACME, 6, 6, 0));
            kept.apply(Changes {
                list: Vec::new(),
                ..batch(ACME, 6, 7, 0)
            });
        }
        kept.apply(batch(tenant, before, after, value));
    }
    for restarted in [false, true] {
        if restarted {
            kept.restart(9);
        }
        assert_eq!(kept.files(ACME, 0, ALL), Ok(vec![1, 2, 3, 6, 8, 9]));
        assert_eq!(kept.files(ACME, 2, ALL), Ok(vec![3, 6, 8, 9]));
        let one = Limits { changes: 1, bytes: 1 };
        assert_eq!(kept.files(ACME, 0, one), Ok(vec![1, 2, 3, 6, 8, 9]), "one at a time");
        assert_eq!(kept.files(OTHER, 0, ALL), Ok(vec![4, 5]));
        let page = kept.feeds.follow(ACME, 100).unwrap().files().read("k6", 3, ALL, &|| true).unwrap();
        assert_eq!(page.changes, [change(ACME, 6, large)]);
        assert_eq!(page.through, 9);
    }
}

#[test]
fn changes_that_the_store_has_not_taken_never_were() {
    let mut kept = Kept::new(BOUNDS);
    kept.apply(batch(ACME, 0, 2, 5));
    // The disk was full, and the store is opened again without the batch.
    kept.writer().prepare(batch(ACME, 2, 9, 3_000));
    assert_eq!(kept.files(ACME, 0, ALL), Ok(vec![1, 2]), "not before the store has them");
    kept.writer().reached(2);
    kept.apply(batch(OTHER, 2, 3, 5));
    assert_eq!(kept.files(ACME, 0, ALL), Ok(vec![1, 2]));
    // The process is killed between the file and the store.
    kept.writer().prepare(batch(ACME, 3, 5, 5));
    kept.restart(3);
    assert_eq!(kept.files(ACME, 0, ALL), Ok(vec![1, 2]));
    kept.apply(batch(ACME, 3, 4, 5));
    kept.restart(4);
    assert_eq!(kept.files(ACME, 0, ALL), Ok(vec![1, 2, 4]));
    assert_eq!(kept.files(OTHER, 0, ALL), Ok(vec![3]));
}

/// After a power cut the file may end anywhere, and the store's rows may be on disk without their changes.
#[test]
fn a_torn_end_is_cut_off_or_told() {
    let mut kept = Kept::new(BOUNDS);
    kept.apply(batch(ACME, 0, 2, 5));
    let whole = std::fs::metadata(&kept.segments()[0]).unwrap().len();
    kept.apply(batch(ACME, 2, 4, 5));
    let end = std::fs::metadata(&kept.segments()[0]).unwrap().len();
    let bytes = std::fs::read(&kept.segments()[0]).unwrap();
    for cut in whole..end {
        for zeros in [false, true] {
            kept.writer = None;
            for path in kept.segments() {
                std::fs::remove_file(path).unwrap();
            }
            let mut torn = bytes[..cut as usize].to_vec();
            if zeros {
                torn.resize(end as usize, 0);
            }
            let path = kept.directory.path().join("00000000000000000000.seg");
            std::fs::write(&path, &torn).unwrap();
            kept.restart(2);
            assert_eq!(
                kept.files(ACME, 0, ALL),
                Ok(vec![1, 2]),
                "the store has gone back, too: cut at {cut}"
            );
            std::fs::write(&path, &torn).unwrap();
            kept.restart(4);
            assert_eq!(kept.files(ACME, 0, ALL), Err(Gone { oldest: 4 }), "a hole: cut at {cut}");
            kept.apply(batch(ACME, 4, 5, 5));
            assert_eq!(kept.files(ACME, 4, ALL), Ok(vec![5]));
        }
    }
    assert_eq!(kept.feeds.figures().lost, 1);
}

#[test]
fn what_is_damaged_is_told_and_never_passed_over() {
    let small = Bounds { bytes: 1 << 20, ..BOUNDS };
    let mut kept = Kept::new(small);
    kept.feeds.0.recent().set_most(0);
    for before in 0..7 {
        kept.apply(batch(ACME, before, before + 1, 40_000));
    }
    let segments = kept.segments();
    assert_eq!(segments.len(), 4, "a file holds two: {segments:?}");
    // One bit of another tenant's eyes would not matter: this one is of a value.
    let mut bytes = std::fs::read(&segments[1]).unwrap();
    bytes[30_000] ^= 1;
    std::fs::write(&segments[1], bytes).unwrap();
    assert_eq!(kept.files(ACME, 0, ALL), Err(Gone { oldest: 4 }));
    assert_eq!(kept.files(ACME, 4, ALL), Ok(vec![5, 6, 7]));
    // A file that is missing between two others.
    std::fs::remove_file(&segments[2]).unwrap();
    kept.writer = None;
    std::fs::write(&segments[0], b"no segment").unwrap();
    kept.restart(7);
    assert!(matches!(kept.files(ACME, 0, ALL), Err(Gone { oldest: 6 })));
}

#[test]
fn the_oldest_go_by_bytes_and_by_age() {
    let mut kept = Kept::new(Bounds { bytes: 1 << 20, ..BOUNDS });
    kept.feeds.0.recent().set_most(0);
    for before in 0..100 {
        kept.apply(batch(ACME, before, before + 1, 40_000));
    }
    let Gone { oldest } = kept.files(ACME, 0, ALL).unwrap_err();
    assert!((70..80).contains(&oldest), "{oldest}");
    assert_eq!(kept.files(ACME, oldest, ALL), Ok((oldest + 1..=100).collect()));
    kept.until("small", Kept::is_small);
    // An hour is kept, and a revision is a second here.
    kept.apply(Changes {
        time_ms: 4_000_000,
        ..batch(ACME, 100, 101, 80_000)
    });
    kept.apply(Changes {
        time_ms: 8_000_000,
        ..batch(ACME, 101, 102, 5)
    });
    assert_eq!(kept.files(ACME, 100, ALL), Err(Gone { oldest: 101 }));
    kept.feeds.give_way();
    assert_eq!(kept.files(ACME, 101, ALL), Ok(vec![102]), "the file that is written to stays");
}

#[test]
fn a_moment_is_found() {
    let mut kept = Kept::new(Bounds { bytes: 1 << 20, ..BOUNDS });
    for before in 0..5 {
        kept.apply(batch(ACME, before, before + 1, 40_000));
    }
    let before = |kept: &Kept, time_ms| kept.feeds.follow(ACME, 100).unwrap().files().before(time_ms);
    for (time_ms, revision) in [(0, 0), (1_000, 0), (1_001, 1), (3_000, 2), (3_500, 3), (5_000, 4), (9_000, 5)] {
        assert_eq!(before(&kept, time_ms), Ok(revision), "{time_ms}");
    }
    kept.writer().begin(50, 50_000);
    assert_eq!(
        before(&kept, 50_000),
        Err(Gone { oldest: 50 }),
        "something may have been at that very moment"
    );
    assert_eq!(before(&kept, 50_001), Ok(50));
}

/// A disk that takes nothing costs the files, and no reader that keeps up.
#[test]
fn a_write_that_fails_ends_no_feed_in_memory() {
    let mut kept = Kept::new(BOUNDS);
    kept.apply(batch(ACME, 0, 1, 5));
    kept.writer().begin(1, 1_000);
    // No file can be made there any more.
    std::fs::remove_dir_all(kept.directory.path()).unwrap();
    std::fs::write(kept.directory.path(), b"").unwrap();
    kept.writer().begin(1, 1_000);
    let mut follower = kept.feeds.follow(ACME, 100).unwrap();
    kept.apply(batch(ACME, 1, 3, 5));
    kept.writer().flush();
    let Recent::Page(page) = follower.recent("", 1, ALL) else {
        panic!("it keeps up")
    };
    assert_eq!(page.changes.iter().map(|change| change.revision).collect::<Vec<_>>(), [2, 3]);
    assert_eq!(follower.recent("", 0, ALL), Recent::Behind);
    assert_eq!(follower.files().read("", 0, ALL, &|| true), Err(Gone { oldest: 1 }));
    assert_eq!(kept.feeds.figures().lost, 1, "told once");
    std::fs::remove_file(kept.directory.path()).unwrap();
    std::fs::create_dir(kept.directory.path()).unwrap();
    let mut last = 3;
    while kept.feeds.figures().bytes == 0 {
        std::thread::sleep(Duration::from_millis(10));
        kept.apply(batch(ACME, last, last + 1, 5));
        last += 1;
    }
    assert_eq!(kept.files(ACME, last - 1, ALL), Ok(vec![last]), "the disk works again");
}

#[tokio::test]
async fn memory_feeds_each_tenant_its_own_and_says_when_it_cannot() {
    let mut kept = Kept::new(BOUNDS);
    let mut follower = kept.feeds.follow(ACME, 100).unwrap();
    let mut quiet = kept.feeds.follow(OTHER, 100).unwrap();
    kept.feeds.0.recent().set_most(1_000);
    assert!(matches!(quiet.recent("", 0, ALL), Recent::Page(_)));
    follower.recent("", 0, ALL);
    kept.apply(batch(ACME, 0, 3, 5));
    follower.news().await;
    let Recent::Page(page) = follower.recent("k2", 0, ALL) else {
        panic!("all is there")
    };
    assert_eq!((page.changes.len(), page.through, page.is_last), (1, 3, true));
    let sleeping = tokio::time::timeout(Duration::from_millis(20), quiet.news());
    assert!(sleeping.await.is_err(), "no follower is woken for another tenant");
    kept.apply(batch(ACME, 3, 19, 5));
    assert!(
        matches!(follower.recent("", 3, ALL), Recent::Page(_)),
        "the last batch is there, however large"
    );
    kept.apply(batch(ACME, 19, 20, 5));
    assert_eq!(follower.recent("", 3, ALL), Recent::Behind);
    let Recent::Page(page) = quiet.recent("", 0, ALL) else {
        panic!("it has missed nothing")
    };
    assert_eq!((page.changes.len(), page.through), (0, 20));
    // A copy of the whole state has come.
    kept.writer().begin(50, 0);
    quiet.news().await;
    assert_eq!(quiet.recent("", 20, ALL), Recent::Behind);
    assert_eq!(quiet.files().read("", 20, ALL, &|| true), Err(Gone { oldest: 50 }));
    kept.writer = None;
    quiet.news().await;
    assert_eq!(quiet.recent("", 50, ALL), Recent::Closed);
}

#[test]
fn a_tenant_has_so_many_feeds_and_others_have_theirs() {
    let kept = Kept::new(BOUNDS);
    let mut open: Vec<_> = (0..100).map(|_| kept.feeds.follow(ACME, 100).unwrap()).collect();
    assert_eq!(kept.feeds.follow(ACME, 100).err(), Some(Full { limit: 100 }));
    assert!(kept.feeds.follow(OTHER, 100).is_ok());
    open.pop();
    assert!(kept.feeds.follow(ACME, 100).is_ok());
}

/// What makes one tenant's history short is its own writes alone, across restarts too.
#[test]
fn a_busy_tenant_shortens_no_other_history() {
    let mut kept = Kept::new(Bounds { bytes: 1 << 20, ..BOUNDS });
    kept.feeds.0.recent().set_most(0);
    kept.apply(batch(OTHER, 0, 1, 5));
    let mut last = 1;
    // Many times the bound; now and then the quiet one writes.
    for round in 0..4 {
        for _ in 0..100 {
            kept.apply(batch(ACME, last, last + 1, 40_000));
            last += 1;
        }
        kept.apply(batch(OTHER, last, last + 1, 5));
        last += 1;
        kept.until("small", Kept::is_small);
        let quiet: Vec<_> = (0..=round + 1)
            .map(|written| if written == 0 { 1 } else { 1 + written * 101 })
            .collect();
        assert_eq!(kept.files(OTHER, 0, ALL), Ok(quiet), "its first change, and all others");
        assert!(kept.files(ACME, 0, ALL).is_err(), "the busy one has lost its own");
        let begins = kept.feeds.follow(OTHER, 100).unwrap().files().before(500);
        assert_eq!(begins, Ok(0));
        assert!(kept.feeds.follow(ACME, 100).unwrap().files().before(3_000).is_err());
        let used = kept.feeds.used(OTHER);
        kept.restart(last);
        kept.feeds.0.recent().set_most(0);
        assert_eq!(kept.feeds.used(OTHER), used);
    }
    // Who has written nothing at all goes on from wherever it was.
    assert_eq!(kept.files(TenantId(3), 7, ALL), Ok(Vec::new()));
}

#[test]
fn a_tenant_keeps_what_it_is_owed_and_little_more() {
    let mut kept = Kept::new(Bounds { bytes: 1 << 20, ..BOUNDS });
    kept.terms.bytes.store(300_000, Ordering::Relaxed);
    for before in 0..40 {
        kept.apply(batch(ACME, before, before + 1, 40_000));
    }
    // The next file has begun: nothing else goes with the next batch.
    kept.apply(batch(ACME, 40, 41, 5));
    let used = kept.feeds.used(ACME);
    assert!((300_000..420_000).contains(&used), "{used}");
    assert_eq!(kept.feeds.used(OTHER), 0);
    // A batch that the store has not taken counts for nothing.
    kept.writer().prepare(batch(ACME, 41, 42, 40_000));
    kept.writer().reached(41);
    assert_eq!(kept.feeds.used(ACME), used);
}

/// A file that was rewritten knows what has gone from it; one that was not has it back after a restart.
#[test]
fn what_has_gone_stays_gone_after_a_restart() {
    let mut kept = Kept::new(Bounds { bytes: 1 << 20, ..BOUNDS });
    kept.feeds.0.recent().set_most(0);
    let [first, deleted, second, third, fourth] = [2, 3, 4, 5, 6].map(TenantId);
    // Three files, each with a part of one tenant's, and most of it others'.
    let writes = [(ACME, 20_000), (first, 50_000)]
        .into_iter()
        .chain([(ACME, 20_000), (deleted, 5_000), (second, 50_000)])
        .chain([(ACME, 20_000), (third, 50_000)]);
    for (before, (tenant, value)) in (0..).zip(writes) {
        kept.apply(batch(tenant, before, before + 1, value));
    }
    let is_finished = |path: &std::path::PathBuf| std::fs::read(path).is_ok_and(|bytes| bytes.ends_with(b"kvfl-end"));
    kept.until("finished", |kept| kept.segments().iter().take(2).all(is_finished));
    // With the next file, the first two parts go, and the files stay as they are.
    kept.terms.bytes.store(15_000, Ordering::Relaxed);
    kept.apply(batch(fourth, 7, 8, 5));
    assert_eq!(kept.files(ACME, 2, ALL), Err(Gone { oldest: 3 }));
    kept.apply(Changes {
        deleted: vec![deleted],
        list: Vec::new(),
        ..batch(ACME, 8, 9, 0)
    });
    let length = |kept: &Kept, at: usize| std::fs::metadata(&kept.segments()[at]).map_or(u64::MAX, |file| file.len());
    kept.until("rewritten", |kept| length(kept, 1) < 60_000);
    assert!(length(&kept, 0) > 70_000, "the first file has all that it had");
    let used = kept.feeds.used(ACME);
    kept.restart(9);
    kept.feeds.0.recent().set_most(0);
    assert_eq!(kept.files(ACME, 2, ALL), Err(Gone { oldest: 3 }));
    kept.apply(batch(fourth, 9, 10, 70_000));
    kept.apply(batch(fourth, 10, 11, 5));
    assert_eq!(
        kept.files(ACME, 2, ALL),
        Err(Gone { oldest: 3 }),
        "no page without the third change"
    );
    assert_eq!(kept.files(ACME, 3, ALL), Ok(vec![6]));
    assert_eq!(kept.feeds.used(ACME), used);
}

/// Who has a little less than half of each file loses no more than makes room, and others nothing.
#[test]
fn what_goes_makes_room_whatever_its_part_of_a_file() {
    let mut kept = Kept::new(Bounds { bytes: 1 << 20, ..BOUNDS });
    let others: Vec<_> = (2..7).map(TenantId).collect();
    let mut last = 0;
    for _ in 0..20 {
        for (tenant, value) in [(ACME, 30_000)].into_iter().chain(others.iter().map(|other| (*other, 7_300))) {
            kept.apply(batch(tenant, last, last + 1, value));
            last += 1;
        }
    }
    for other in &others {
        assert_eq!(kept.files(*other, 0, ALL).map(|found| found.len()), Ok(20), "{other:?}");
    }
    let used = kept.feeds.used(ACME) + others.iter().map(|other| kept.feeds.used(*other)).sum::<u64>();
    assert!(used > 850_000, "{used}");
    kept.until("small", Kept::is_small);
}

#[test]
fn a_deleted_tenant_leaves_no_byte_behind() {
    for at_the_start in [false, true] {
        let mut kept = Kept::new(BOUNDS);
        kept.apply(batch(ACME, 0, 3, 2_000));
        kept.apply(batch(OTHER, 3, 4, 5));
        kept.apply(batch(ACME, 4, 5, 2_000));
        assert!(kept.has(&[b'v'; 2_000]));
        if at_the_start {
            // The member ended just after the deletion.
            kept.terms.deleted = Some(ACME);
            kept.restart(5);
        } else {
            kept.apply(Changes {
                deleted: vec![ACME],
                list: Vec::new(),
                ..batch(ACME, 5, 6, 0)
            });
        }
        kept.until("without its values", |kept| !kept.has(&[b'v'; 100]));
        assert_eq!(kept.files(OTHER, 0, ALL), Ok(vec![4]));
        assert_eq!(kept.feeds.used(ACME), 0);
    }
}

#[test]
fn files_stay_few() {
    let mut kept = Kept::new(Bounds { bytes: 1 << 20, ..BOUNDS });
    let mut last = 0;
    for _ in 0..300 {
        kept.apply(batch(ACME, last, last + 1, 70_000));
        kept.apply(batch(OTHER, last + 1, last + 2, 5));
        last += 2;
    }
    kept.until("few", |kept| kept.segments().len() <= 66);
    assert_eq!(kept.files(OTHER, 0, ALL), Ok((1..=300).map(|written| written * 2).collect()));
    kept.restart(last);
    assert_eq!(kept.files(OTHER, 0, ALL).map(|found| found.len()), Ok(300));
}

/// Without files a live feed has nothing but memory.
#[test]
fn a_large_batch_ends_no_feed_that_keeps_up() {
    let mut kept = Kept::new(Bounds { bytes: 0, ..BOUNDS });
    let mut follower = kept.feeds.follow(ACME, 100).unwrap();
    for before in [0, 5] {
        kept.apply(batch(ACME, before, before + 5, 8 << 20));
        let Recent::Page(page) = follower.recent("", before, ALL) else {
            panic!("it was there a moment ago")
        };
        assert_eq!(page.changes.len(), 5);
    }
}

#[test]
fn a_batch_travels_to_another_member() {
    let sent = batch(ACME, 4, 7, 40_000);
    assert_eq!(unpack(pack(&sent)), Some(sent.clone()));
    let packed = pack(&sent);
    assert_eq!(unpack(packed.slice(..packed.len() - 1)), None);
    assert_eq!(unpack(Bytes::new()), None);
}

#[test]
fn the_expiry_under_a_put_survives_a_restart_and_reaches_other_members() {
    let mut kept = Kept::new(BOUNDS);
    let written = batch(ACME, 0, 3, 2_000);
    assert_eq!(written.list.iter().map(Change::events).collect::<Vec<_>>(), [1, 1, 2]);
    kept.apply(written.clone());
    kept.restart(3);
    assert_eq!(kept.feeds.kept(ACME).read("", 0, ALL, &|| true).unwrap().changes, written.list);
    assert_eq!(unpack(pack(&written)), Some(written));
}
