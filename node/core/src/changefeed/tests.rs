//! Tests of history without a state machine: restarts, torn tails, uncommitted batches and retention.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::FutureExt as _;

use super::{page::CacheRead, waiters::MAX_MISSES, *};
use crate::{
    state::{Change, ChangeBatch, ChangeKind, ChangeSink, TenantId},
    storage::{FjallStore, Store as _},
};

const ACME: TenantId = TenantId(1);
const OTHER: TenantId = TenantId(2);
const LIMITS: HistoryLimits = HistoryLimits {
    bytes: 64 << 20,
    retention: None,
};
const ALL: ReadLimits = ReadLimits {
    changes: usize::MAX,
    bytes: u64::MAX,
};

/// Retains one hour and a configurable number of bytes.
#[derive(Clone, Default)]
struct FakePolicy {
    bytes: Arc<AtomicU64>,
    /// A tenant that counts as deleted after the next restart.
    deleted: Option<TenantId>,
}

impl RetentionPolicy for FakePolicy {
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

/// Builds a batch with one change for each revision in `before + 1..=after`.
fn batch(tenant: TenantId, before: u64, after: u64, value: usize) -> ChangeBatch {
    ChangeBatch {
        before,
        after,
        time_ms: after * 1_000,
        changes: (before + 1..=after).map(|revision| change(tenant, revision, value)).collect(),
        deleted_tenants: Vec::new(),
    }
}

struct Fixture {
    directory: tempfile::TempDir,
    writer: Option<HistoryWriter>,
    feeds: Feeds,
    history_limits: HistoryLimits,
    policy: FakePolicy,
}

impl Fixture {
    fn new(history_limits: HistoryLimits) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let policy = FakePolicy::default();
        policy.bytes.store(1 << 30, Ordering::Relaxed);
        let (writer, feeds) = open(directory.path().to_owned(), history_limits, Box::new(policy.clone()), 0, 0);
        Fixture {
            directory,
            writer: Some(writer),
            feeds,
            history_limits,
            policy,
        }
    }

    fn writer(&mut self) -> &mut HistoryWriter {
        self.writer.as_mut().unwrap()
    }

    /// Applies a batch as the state machine would.
    fn apply(&mut self, changes: ChangeBatch) {
        self.writer().prepare(changes);
        self.writer().publish();
        self.feeds.0.files.write_buffered();
    }

    /// Applies a change of one key.
    fn write(&mut self, key: &str, revision: u64) {
        let mut changes = batch(ACME, revision - 1, revision, 5);
        changes.changes[0].key = key.into();
        self.apply(changes);
    }

    /// Returns a subscriber that has read to the end of the feed.
    fn caught_up(&self, filter: KeyFilter) -> Subscriber {
        let mut subscriber = self.feeds.subscribe(ACME, filter, usize::MAX).unwrap();
        subscriber.read_cached(subscriber.last_revision(), ALL);
        subscriber
    }

    /// Reopens history with the store at `revision`.
    fn restart(&mut self, revision: u64) {
        self.writer = None;
        let policy = Box::new(self.policy.clone());
        let (writer, feeds) = open(
            self.directory.path().to_owned(),
            self.history_limits,
            policy,
            revision,
            revision * 1_000,
        );
        self.writer = Some(writer);
        self.feeds = feeds;
    }

    /// Reads all pages after a revision from the files, and returns the revisions of their changes.
    fn revisions(&self, tenant: TenantId, mut after: u64, limits: ReadLimits) -> Result<Vec<u64>, Compacted> {
        let mut revisions = Vec::new();
        loop {
            let page = self.feeds.reader(tenant).read(&KeyFilter::all(), after, limits, &|| true)?;
            if page.through == after {
                return Ok(revisions);
            }
            after = page.through;
            revisions.extend(page.changes.iter().map(|change| change.revision));
        }
    }

    /// Waits for the compactor to make `condition` true.
    fn wait_until(&self, what: &str, condition: impl Fn(&Fixture) -> bool) {
        let deadline = Instant::now() + Duration::from_secs(30);
        while !condition(self) {
            assert!(
                Instant::now() < deadline,
                "timed out waiting until history is {what}: {:?}",
                self.feeds.stats()
            );
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Checks the size limit, allowing for the active segment.
    fn is_within_limit(&self) -> bool {
        self.feeds.stats().bytes <= self.history_limits.bytes + (128 << 10)
    }

    /// Checks whether any segment file contains `needle`.
    fn contains_bytes(&self, needle: &[u8]) -> bool {
        let files = self.segments().into_iter().filter_map(|path| std::fs::read(path).ok());
        files
            .into_iter()
            .any(|bytes| bytes.windows(needle.len()).any(|bytes| bytes == needle))
    }

    fn segments(&self) -> Vec<std::path::PathBuf> {
        let entries = std::fs::read_dir(self.directory.path()).unwrap();
        let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        paths.sort();
        paths
    }
}

#[test]
fn changes_survive_a_restart() {
    let mut fixture = Fixture::new(LIMITS);
    let large = 3 << 20;
    for (tenant, before, after, value) in [(ACME, 0, 3, 5), (OTHER, 3, 5, 2_000), (ACME, 5, 6, large), (ACME, 7, 9, 0)] {
        if before == 7 {
            // A tenant configuration change uses a revision without changing a record.
            fixture.apply(batch(ACME, 6, 6, 0));
            fixture.apply(ChangeBatch {
                changes: Vec::new(),
                ..batch(ACME, 6, 7, 0)
            });
        }
        fixture.apply(batch(tenant, before, after, value));
    }
    for restarted in [false, true] {
        if restarted {
            fixture.restart(9);
        }
        assert_eq!(fixture.revisions(ACME, 0, ALL), Ok(vec![1, 2, 3, 6, 8, 9]));
        assert_eq!(fixture.revisions(ACME, 2, ALL), Ok(vec![3, 6, 8, 9]));
        let one = ReadLimits { changes: 1, bytes: 1 };
        assert_eq!(fixture.revisions(ACME, 0, one), Ok(vec![1, 2, 3, 6, 8, 9]), "one at a time");
        assert_eq!(fixture.revisions(OTHER, 0, ALL), Ok(vec![4, 5]));
        let page = fixture
            .feeds
            .reader(ACME)
            .read(&KeyFilter::Prefix("k6".into()), 3, ALL, &|| true)
            .unwrap();
        assert_eq!(page.changes, [change(ACME, 6, large)]);
        assert_eq!(page.through, 9);
    }
}

#[test]
fn uncommitted_changes_are_discarded() {
    let mut fixture = Fixture::new(LIMITS);
    fixture.apply(batch(ACME, 0, 2, 5));
    fixture.writer().prepare(batch(ACME, 2, 9, 3_000));
    assert_eq!(
        fixture.revisions(ACME, 0, ALL),
        Ok(vec![1, 2]),
        "changes are invisible until they are published"
    );
    fixture.restart(2);
    fixture.apply(batch(OTHER, 2, 3, 5));
    assert_eq!(fixture.revisions(ACME, 0, ALL), Ok(vec![1, 2]));
    // The process is killed between the file write and the store's commit.
    fixture.apply(batch(ACME, 3, 5, 5));
    fixture.restart(3);
    assert_eq!(fixture.revisions(ACME, 0, ALL), Ok(vec![1, 2]));
    fixture.apply(batch(ACME, 3, 4, 5));
    fixture.restart(4);
    assert_eq!(fixture.revisions(ACME, 0, ALL), Ok(vec![1, 2, 4]));
    assert_eq!(fixture.revisions(OTHER, 0, ALL), Ok(vec![3]));
}

#[test]
fn segments_are_not_compacted_before_the_store_commits_them() {
    let directory = tempfile::tempdir().unwrap();
    let status = Arc::default();
    let mut store = FjallStore::open(directory.path()).unwrap();
    let _control = store.control();
    store.set_commit_status(&status);
    let mut fixture = Fixture::new(HistoryLimits { bytes: 1 << 20, ..LIMITS });
    fixture.writer().set_commit_status(status);
    fixture.policy.bytes.store(1, Ordering::Relaxed);
    fixture.apply(batch(OTHER, 0, 1, 5));
    // Most of the first segment is dropped, while the store stays at revision 1.
    store.write(Vec::new());
    (1..5).for_each(|before| fixture.apply(batch(ACME, before, before + 1, 70_000)));
    let has_task = |committed| {
        fixture
            .feeds
            .0
            .files
            .index()
            .next_task(committed, 64 << 10, 1 << 20, u64::MAX)
            .is_some()
    };
    // Gives a faulty compactor the time to run.
    std::thread::sleep(Duration::from_millis(200));
    assert_eq!([1, 2].map(has_task), [false, true]);
    fixture.restart(1);
    assert_eq!(fixture.revisions(OTHER, 0, ALL), Ok(vec![1]));
}

#[test]
fn buffered_changes_reach_the_file_before_a_read_and_before_their_rows() {
    let directory = tempfile::tempdir().unwrap();
    let status = Arc::default();
    let mut store = FjallStore::open(directory.path()).unwrap();
    let mut fixture = Fixture::new(LIMITS);
    store.set_commit_status(&status);
    fixture.writer().set_commit_status(status);
    fixture.writer().prepare(batch(ACME, 0, 1, 5));
    fixture.writer().publish();
    assert_eq!(fixture.revisions(ACME, 0, ALL), Ok(vec![1]));
    fixture.writer().prepare(batch(ACME, 1, 2, 2_000));
    assert!(!fixture.contains_bytes(&[b'v'; 2_000]));
    let control = store.control();
    let (paused, _resume) = control.pause_at(crate::storage::CommitStage::BeforeWrite);
    store.write(Vec::new());
    control.start_commit();
    paused.recv().unwrap();
    assert!(fixture.contains_bytes(&[b'v'; 2_000]));
}

/// After a power failure the file may end anywhere, and the store's rows may be on disk without their changes.
#[test]
fn torn_tail_is_truncated_or_reported() {
    let mut fixture = Fixture::new(LIMITS);
    fixture.apply(batch(ACME, 0, 2, 5));
    let intact = std::fs::metadata(&fixture.segments()[0]).unwrap().len();
    fixture.apply(batch(ACME, 2, 4, 5));
    let end = std::fs::metadata(&fixture.segments()[0]).unwrap().len();
    let bytes = std::fs::read(&fixture.segments()[0]).unwrap();
    for cut in intact..end {
        for zeros in [false, true] {
            fixture.writer = None;
            for path in fixture.segments() {
                std::fs::remove_file(path).unwrap();
            }
            let mut torn = bytes[..cut as usize].to_vec();
            if zeros {
                torn.resize(end as usize, 0);
            }
            let path = fixture.directory.path().join("00000000000000000000.seg");
            std::fs::write(&path, &torn).unwrap();
            fixture.restart(2);
            assert_eq!(
                fixture.revisions(ACME, 0, ALL),
                Ok(vec![1, 2]),
                "the store lost the batch too: cut at {cut}"
            );
            std::fs::write(&path, &torn).unwrap();
            fixture.restart(4);
            assert_eq!(
                fixture.revisions(ACME, 0, ALL),
                Err(Compacted { oldest: 4 }),
                "history has a gap: cut at {cut}"
            );
            fixture.apply(batch(ACME, 4, 5, 5));
            assert_eq!(fixture.revisions(ACME, 4, ALL), Ok(vec![5]));
        }
    }
    assert_eq!(fixture.feeds.stats().lost, 1);
}

#[test]
fn corruption_is_reported_and_never_skipped() {
    let small = HistoryLimits { bytes: 1 << 20, ..LIMITS };
    let mut fixture = Fixture::new(small);
    fixture.feeds.0.cache().set_max_bytes(0);
    for before in 0..7 {
        fixture.apply(batch(ACME, before, before + 1, 40_000));
    }
    let segments = fixture.segments();
    assert_eq!(segments.len(), 4, "each segment holds two batches: {segments:?}");
    // Corrupt a value of the tenant that reads. Other tenants' bodies are skipped without verification.
    let mut bytes = std::fs::read(&segments[1]).unwrap();
    bytes[30_000] ^= 1;
    std::fs::write(&segments[1], bytes).unwrap();
    assert_eq!(fixture.revisions(ACME, 0, ALL), Err(Compacted { oldest: 4 }));
    assert_eq!(fixture.revisions(ACME, 4, ALL), Ok(vec![5, 6, 7]));
    // A segment is missing between two others.
    std::fs::remove_file(&segments[2]).unwrap();
    fixture.writer = None;
    std::fs::write(&segments[0], b"no segment").unwrap();
    fixture.restart(7);
    assert!(matches!(fixture.revisions(ACME, 0, ALL), Err(Compacted { oldest: 6 })));
}

#[test]
fn oldest_changes_are_dropped_by_size_and_age() {
    let mut fixture = Fixture::new(HistoryLimits { bytes: 1 << 20, ..LIMITS });
    fixture.feeds.0.cache().set_max_bytes(0);
    for before in 0..100 {
        fixture.apply(batch(ACME, before, before + 1, 40_000));
    }
    let Compacted { oldest } = fixture.revisions(ACME, 0, ALL).unwrap_err();
    assert!((70..80).contains(&oldest), "{oldest}");
    assert_eq!(fixture.revisions(ACME, oldest, ALL), Ok((oldest + 1..=100).collect()));
    fixture.wait_until("small", Fixture::is_within_limit);
    // Retention is one hour, and each revision takes one second.
    fixture.apply(ChangeBatch {
        time_ms: 4_000_000,
        ..batch(ACME, 100, 101, 80_000)
    });
    fixture.apply(ChangeBatch {
        time_ms: 8_000_000,
        ..batch(ACME, 101, 102, 5)
    });
    assert_eq!(fixture.revisions(ACME, 100, ALL), Err(Compacted { oldest: 101 }));
    fixture.feeds.free_disk();
    assert_eq!(fixture.revisions(ACME, 101, ALL), Ok(vec![102]), "the active segment is kept");
}

#[test]
fn finds_the_revision_before_a_time() {
    let mut fixture = Fixture::new(HistoryLimits { bytes: 1 << 20, ..LIMITS });
    for before in 0..5 {
        fixture.apply(batch(ACME, before, before + 1, 40_000));
    }
    let before = |fixture: &Fixture, time_ms| fixture.feeds.reader(ACME).revision_before(time_ms);
    for (time_ms, revision) in [(0, 0), (1_000, 0), (1_001, 1), (3_000, 2), (3_500, 3), (5_000, 4), (9_000, 5)] {
        assert_eq!(before(&fixture, time_ms), Ok(revision), "{time_ms}");
    }
    fixture.writer().reset(50, 50_000);
    assert_eq!(
        before(&fixture, 50_000),
        Err(Compacted { oldest: 50 }),
        "a change may have happened at exactly that time"
    );
    assert_eq!(before(&fixture, 50_001), Ok(50));
}

/// A failing disk loses the segments, but does not affect subscribers that keep up.
#[test]
fn failed_write_does_not_end_cached_feeds() {
    let mut fixture = Fixture::new(LIMITS);
    fixture.apply(batch(ACME, 0, 1, 5));
    fixture.writer().reset(1, 1_000);
    // Replace the directory with a file, so that no segment can be created.
    std::fs::remove_dir_all(fixture.directory.path()).unwrap();
    std::fs::write(fixture.directory.path(), b"").unwrap();
    fixture.writer().reset(1, 1_000);
    let mut subscriber = fixture.feeds.subscribe(ACME, KeyFilter::all(), 100).unwrap();
    fixture.apply(batch(ACME, 1, 3, 5));
    fixture.writer().flusher()();
    let CacheRead::Page(page) = subscriber.read_cached(1, ALL) else {
        panic!("expected a cache hit")
    };
    assert_eq!(page.changes.iter().map(|change| change.revision).collect::<Vec<_>>(), [2, 3]);
    assert_eq!(subscriber.read_cached(0, ALL), CacheRead::Behind);
    assert_eq!(
        subscriber.reader().read(&KeyFilter::all(), 0, ALL, &|| true),
        Err(Compacted { oldest: 1 })
    );
    assert_eq!(fixture.feeds.stats().lost, 1, "the loss is counted once");
    std::fs::remove_file(fixture.directory.path()).unwrap();
    std::fs::create_dir(fixture.directory.path()).unwrap();
    let mut last = 3;
    while fixture.feeds.stats().bytes == 0 {
        std::thread::sleep(Duration::from_millis(10));
        fixture.apply(batch(ACME, last, last + 1, 5));
        last += 1;
    }
    assert_eq!(fixture.revisions(ACME, last - 1, ALL), Ok(vec![last]), "the disk works again");
}

#[tokio::test]
async fn cache_isolates_tenants_and_reports_lag() {
    let mut fixture = Fixture::new(LIMITS);
    let mut subscriber = fixture.feeds.subscribe(ACME, KeyFilter::all(), 100).unwrap();
    let mut quiet = fixture.feeds.subscribe(OTHER, KeyFilter::all(), 100).unwrap();
    fixture.feeds.0.cache().set_max_bytes(1_000);
    assert!(matches!(quiet.read_cached(0, ALL), CacheRead::Page(_)));
    subscriber.read_cached(0, ALL);
    fixture.apply(batch(ACME, 0, 3, 5));
    subscriber.changed().await;
    let mut narrow = fixture.feeds.subscribe(ACME, KeyFilter::Prefix("k2".into()), 100).unwrap();
    let CacheRead::Page(page) = narrow.read_cached(0, ALL) else {
        panic!("expected a cache hit")
    };
    assert_eq!((page.changes.len(), page.through, page.is_last), (1, 3, true));
    let sleeping = tokio::time::timeout(Duration::from_millis(20), quiet.changed());
    assert!(sleeping.await.is_err(), "a subscriber is not woken for another tenant");
    fixture.apply(batch(ACME, 3, 19, 5));
    assert!(
        matches!(subscriber.read_cached(3, ALL), CacheRead::Page(_)),
        "the latest batch is cached regardless of its size"
    );
    fixture.apply(batch(ACME, 19, 20, 5));
    assert_eq!(subscriber.read_cached(3, ALL), CacheRead::Behind);
    let CacheRead::Page(page) = quiet.read_cached(0, ALL) else {
        panic!("the quiet tenant has missed nothing")
    };
    assert_eq!((page.changes.len(), page.through), (0, 20));
    fixture.writer().wake_subscribers(OTHER);
    quiet.changed().await;
    // A snapshot is installed.
    quiet.read_cached(20, ALL);
    fixture.writer().reset(50, 0);
    quiet.changed().await;
    assert_eq!(quiet.read_cached(20, ALL), CacheRead::Behind);
    assert_eq!(
        quiet.reader().read(&KeyFilter::all(), 20, ALL, &|| true),
        Err(Compacted { oldest: 50 })
    );
    quiet.read_cached(50, ALL);
    fixture.writer = None;
    quiet.changed().await;
    assert_eq!(quiet.read_cached(50, ALL), CacheRead::Closed);
}

fn is_woken(subscriber: &Subscriber) -> bool {
    subscriber.changed().now_or_never().is_some()
}

#[test]
fn change_wakes_exactly_the_subscribers_that_select_it() {
    // All words of up to three letters. Two of the letters have the same first byte.
    let mut words = vec![String::new()];
    for index in 0..13 {
        words.extend(['a', 'é', 'ü'].map(|letter| format!("{}{letter}", words[index])));
    }
    let mut fixture = Fixture::new(LIMITS);
    let mut rng = fastrand::Rng::with_seed(1);
    for revision in 1..=200 {
        let filters = words
            .iter()
            .flat_map(|word| [KeyFilter::Key, KeyFilter::Prefix].map(|filter| filter(word.as_str().into())));
        let filters: Vec<_> = filters.filter(|_| rng.bool()).collect();
        let subscribers: Vec<_> = filters.iter().map(|filter| fixture.caught_up(filter.clone())).collect();
        // A subscriber that leaves does not take the signal of another with it.
        filters.iter().for_each(|filter| drop(fixture.caught_up(filter.clone())));

        let key = &words[rng.usize(1..words.len())];
        fixture.write(key, revision);
        let written = Change {
            key: key.as_str().into(),
            ..change(ACME, revision, 5)
        };
        for (filter, subscriber) in filters.iter().zip(&subscribers) {
            assert_eq!(is_woken(subscriber), filter.selects(&written), "{filter:?} and {key}");
        }
    }
}

#[test]
fn long_search_wakes_the_remaining_prefixes() {
    for (misses, extra) in [(MAX_MISSES, 0), (MAX_MISSES + 3, 3)] {
        let mut fixture = Fixture::new(LIMITS);
        let subscribe = |prefix: String| fixture.caught_up(KeyFilter::Prefix(prefix.into()));
        let others: Vec<_> = (1..=misses).map(|length| subscribe("b".repeat(length) + "a")).collect();
        let selecting = subscribe("b".to_owned());
        fixture.write(&"b".repeat(100), 1);
        assert!(is_woken(&selecting));
        assert_eq!(others.iter().filter(|other| is_woken(other)).count(), extra);
    }
}

#[test]
fn subscriber_skips_only_changes_that_it_does_not_select() {
    let mut fixture = Fixture::new(LIMITS);
    let mut subscriber = fixture.caught_up(KeyFilter::Key("own".into()));
    fixture.apply(batch(ACME, 0, 10, 5));
    assert_eq!(subscriber.skip_unselected(0), 10);

    fixture.write("own", 11);
    fixture.write("own", 12);
    fixture.apply(batch(ACME, 12, 20, 5));
    assert_eq!([0, 11].map(|after| subscriber.skip_unselected(after)), [10, 11]);

    // A feed may deliver only a part of what it has read.
    subscriber.read_cached(10, ALL);
    assert_eq!([11, 12].map(|after| subscriber.skip_unselected(after)), [11, 20]);

    fixture.writer().reset(50, 0);
    assert_eq!(subscriber.skip_unselected(12), 20, "a snapshot may contain changes of the key");
}

#[test]
fn cache_evicts_the_oldest_changes_of_any_tenant() {
    let mut fixture = Fixture::new(LIMITS);
    // Four deletes fit.
    fixture.feeds.set_cache_bytes(700);
    let tenants = [ACME, ACME, OTHER, ACME, ACME, ACME, OTHER, OTHER];
    let mut mixed = batch(ACME, 0, 8, 0);
    mixed
        .changes
        .iter_mut()
        .zip(tenants)
        .for_each(|(change, tenant)| change.tenant = tenant);
    fixture.apply(mixed);
    fixture.apply(batch(ACME, 8, 9, 0));
    let cache = fixture.feeds.0.cache();
    let cached = |tenant| Vec::from_iter(cache.changes_after(tenant, 0).map(|change| change.revision));
    assert_eq!((cached(ACME), cached(OTHER)), (vec![6, 9], vec![7, 8]));
    assert_eq!((cache.complete_after(ACME), cache.complete_after(OTHER)), (5, 3));
    assert_eq!([4, 5].map(|revision| cache.covers(ACME, revision)), [false, true]);
}

#[test]
fn feed_limit_is_per_tenant() {
    let fixture = Fixture::new(LIMITS);
    let mut open: Vec<_> = (0..100)
        .map(|_| fixture.feeds.subscribe(ACME, KeyFilter::all(), 100).unwrap())
        .collect();
    assert_eq!(
        fixture.feeds.subscribe(ACME, KeyFilter::all(), 100).err(),
        Some(TooManyFeeds { limit: 100 })
    );
    assert!(fixture.feeds.subscribe(OTHER, KeyFilter::all(), 100).is_ok());
    open.pop();
    assert!(fixture.feeds.subscribe(ACME, KeyFilter::all(), 100).is_ok());
}

/// Only a tenant's own writes shorten its history, also across restarts.
#[test]
fn busy_tenant_does_not_evict_other_history() {
    let mut fixture = Fixture::new(HistoryLimits { bytes: 1 << 20, ..LIMITS });
    fixture.feeds.0.cache().set_max_bytes(0);
    fixture.apply(batch(OTHER, 0, 1, 5));
    let mut last = 1;
    // Write many times the limit, with an occasional write by the quiet tenant.
    for round in 0..4 {
        for _ in 0..100 {
            fixture.apply(batch(ACME, last, last + 1, 40_000));
            last += 1;
        }
        fixture.apply(batch(OTHER, last, last + 1, 5));
        last += 1;
        fixture.wait_until("small", Fixture::is_within_limit);
        let quiet: Vec<_> = (0..=round + 1)
            .map(|written| if written == 0 { 1 } else { 1 + written * 101 })
            .collect();
        assert_eq!(
            fixture.revisions(OTHER, 0, ALL),
            Ok(quiet),
            "the quiet tenant keeps all its changes"
        );
        assert!(
            fixture.revisions(ACME, 0, ALL).is_err(),
            "the busy tenant has lost its oldest changes"
        );
        let begins = fixture.feeds.reader(OTHER).revision_before(500);
        assert_eq!(begins, Ok(0));
        assert!(fixture.feeds.reader(ACME).revision_before(3_000).is_err());
        let used = fixture.feeds.used(OTHER);
        fixture.restart(last);
        fixture.feeds.0.cache().set_max_bytes(0);
        assert_eq!(fixture.feeds.used(OTHER), used);
    }
    // A tenant that has written nothing can resume from any revision.
    assert_eq!(fixture.revisions(TenantId(3), 7, ALL), Ok(Vec::new()));
}

#[test]
fn history_is_trimmed_to_the_retained_bytes() {
    let mut fixture = Fixture::new(HistoryLimits { bytes: 1 << 20, ..LIMITS });
    fixture.policy.bytes.store(300_000, Ordering::Relaxed);
    for before in 0..40 {
        fixture.apply(batch(ACME, before, before + 1, 40_000));
    }
    // A new segment has just started, so the next batch trims nothing more.
    fixture.apply(batch(ACME, 40, 41, 5));
    let used = fixture.feeds.used(ACME);
    assert!((300_000..420_000).contains(&used), "{used}");
    assert_eq!(fixture.feeds.used(OTHER), 0);
}

/// A rewritten segment records its gaps. One that was not rewritten still holds its dropped changes after a restart.
#[test]
fn dropped_changes_stay_dropped_after_a_restart() {
    let mut fixture = Fixture::new(HistoryLimits { bytes: 1 << 20, ..LIMITS });
    fixture.feeds.0.cache().set_max_bytes(0);
    let [first, deleted, second, third, fourth] = [2, 3, 4, 5, 6].map(TenantId);
    // Three segments, each with one extent of `ACME` and a majority of other tenants' data.
    let writes = [(ACME, 20_000), (first, 50_000)]
        .into_iter()
        .chain([(ACME, 20_000), (deleted, 5_000), (second, 50_000)])
        .chain([(ACME, 20_000), (third, 50_000)]);
    for (before, (tenant, value)) in (0..).zip(writes) {
        fixture.apply(batch(tenant, before, before + 1, value));
    }
    let is_sealed = |path: &std::path::PathBuf| std::fs::read(path).is_ok_and(|bytes| bytes.ends_with(b"kvfl-end"));
    fixture.wait_until("sealed", |fixture| fixture.segments().iter().take(2).all(is_sealed));
    // The next rotation drops the first two extents without rewriting their segments.
    fixture.policy.bytes.store(15_000, Ordering::Relaxed);
    fixture.apply(batch(fourth, 7, 8, 5));
    assert_eq!(fixture.revisions(ACME, 2, ALL), Err(Compacted { oldest: 3 }));
    fixture.apply(ChangeBatch {
        deleted_tenants: vec![deleted],
        changes: Vec::new(),
        ..batch(ACME, 8, 9, 0)
    });
    let length = |fixture: &Fixture, index: usize| std::fs::metadata(&fixture.segments()[index]).map_or(u64::MAX, |file| file.len());
    fixture.wait_until("rewritten", |fixture| length(fixture, 1) < 60_000);
    assert!(length(&fixture, 0) > 70_000, "the first segment was not rewritten");
    let used = fixture.feeds.used(ACME);
    fixture.restart(9);
    fixture.feeds.0.cache().set_max_bytes(0);
    assert_eq!(fixture.revisions(ACME, 2, ALL), Err(Compacted { oldest: 3 }));
    fixture.apply(batch(fourth, 9, 10, 70_000));
    fixture.apply(batch(fourth, 10, 11, 5));
    assert_eq!(
        fixture.revisions(ACME, 2, ALL),
        Err(Compacted { oldest: 3 }),
        "a page must not skip the third change"
    );
    assert_eq!(fixture.revisions(ACME, 3, ALL), Ok(vec![6]));
    assert_eq!(fixture.feeds.used(ACME), used);
}

/// A tenant that holds just under half of each segment loses only enough to meet the limit, and the others lose nothing.
#[test]
fn space_is_reclaimed_from_segments_less_than_half_dead() {
    let mut fixture = Fixture::new(HistoryLimits { bytes: 1 << 20, ..LIMITS });
    let others: Vec<_> = (2..7).map(TenantId).collect();
    let mut last = 0;
    for _ in 0..20 {
        for (tenant, value) in [(ACME, 30_000)].into_iter().chain(others.iter().map(|other| (*other, 7_300))) {
            fixture.apply(batch(tenant, last, last + 1, value));
            last += 1;
        }
    }
    for other in &others {
        assert_eq!(
            fixture.revisions(*other, 0, ALL).map(|revisions| revisions.len()),
            Ok(20),
            "{other:?}"
        );
    }
    let used = fixture.feeds.used(ACME) + others.iter().map(|other| fixture.feeds.used(*other)).sum::<u64>();
    assert!(used > 850_000, "{used}");
    fixture.wait_until("small", Fixture::is_within_limit);
}

#[test]
fn deleted_tenant_is_erased_from_disk() {
    for at_startup in [false, true] {
        let mut fixture = Fixture::new(LIMITS);
        fixture.apply(batch(ACME, 0, 3, 2_000));
        fixture.apply(batch(OTHER, 3, 4, 5));
        fixture.apply(batch(ACME, 4, 5, 2_000));
        assert!(fixture.contains_bytes(&[b'v'; 2_000]));
        if at_startup {
            // The member stopped right after the deletion.
            fixture.policy.deleted = Some(ACME);
            fixture.restart(5);
        } else {
            fixture.apply(ChangeBatch {
                deleted_tenants: vec![ACME],
                changes: Vec::new(),
                ..batch(ACME, 5, 6, 0)
            });
        }
        fixture.wait_until("compacted", |fixture| {
            fixture
                .feeds
                .0
                .files
                .index()
                .next_task(u64::MAX, u64::MAX, u64::MAX, u64::MAX)
                .is_none()
        });
        assert!(!fixture.contains_bytes(&[b'v'; 100]));
        assert_eq!(fixture.revisions(OTHER, 0, ALL), Ok(vec![4]));
        assert_eq!(fixture.feeds.used(ACME), 0);
    }
}

#[test]
fn segment_count_is_bounded() {
    let mut fixture = Fixture::new(HistoryLimits { bytes: 1 << 20, ..LIMITS });
    let mut last = 0;
    for _ in 0..300 {
        fixture.apply(batch(ACME, last, last + 1, 70_000));
        fixture.apply(batch(OTHER, last + 1, last + 2, 5));
        last += 2;
    }
    fixture.wait_until("merged", |fixture| fixture.segments().len() <= 66);
    assert_eq!(fixture.revisions(OTHER, 0, ALL), Ok((1..=300).map(|written| written * 2).collect()));
    fixture.restart(last);
    assert_eq!(fixture.revisions(OTHER, 0, ALL).map(|revisions| revisions.len()), Ok(300));
}

/// Without files, a live feed depends on the cache alone.
#[test]
fn large_batch_does_not_end_a_current_feed() {
    let mut fixture = Fixture::new(HistoryLimits { bytes: 0, ..LIMITS });
    let mut subscriber = fixture.feeds.subscribe(ACME, KeyFilter::all(), 100).unwrap();
    for before in [0, 5] {
        fixture.apply(batch(ACME, before, before + 5, 8 << 20));
        let CacheRead::Page(page) = subscriber.read_cached(before, ALL) else {
            panic!("expected a cache hit")
        };
        assert_eq!(page.changes.len(), 5);
    }
}

#[test]
fn batch_encoding_round_trips() {
    let sent = batch(ACME, 4, 7, 40_000);
    assert_eq!(decode_batch(encode_batch(&sent)), Some(sent.clone()));
    let encoded = encode_batch(&sent);
    assert_eq!(decode_batch(encoded.slice(..encoded.len() - 1)), None);
    assert_eq!(decode_batch(Bytes::new()), None);
}

#[test]
fn replaces_expired_flag_survives_restart_and_transfer() {
    let mut fixture = Fixture::new(LIMITS);
    let written = batch(ACME, 0, 3, 2_000);
    assert_eq!(written.changes.iter().map(Change::event_count).collect::<Vec<_>>(), [1, 1, 2]);
    fixture.apply(written.clone());
    fixture.restart(3);
    assert_eq!(
        fixture
            .feeds
            .reader(ACME)
            .read(&KeyFilter::all(), 0, ALL, &|| true)
            .unwrap()
            .changes,
        written.changes
    );
    assert_eq!(decode_batch(encode_batch(&written)), Some(written));
}
