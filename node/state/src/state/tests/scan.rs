//! Tests of key scans.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

fn sample_shard() -> TestShard {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run(put_tenant("other", TenantLimits::default()));
    for key in ["a", "a/1", "a/2", "a/2/x", "b", "é", "z"] {
        shard.put(key, "12345");
    }
    shard.run(put_to(TenantId(2), new_put("a/0", "")));
    shard
}

fn keys(shard: &TestShard, range: &ScanRange, limits: ScanLimits) -> (String, Option<String>) {
    let (found, next) = page(&shard.view(), ACME, range, limits, shard.now_ms).unwrap();
    (found.iter().map(|(key, _)| key.as_str()).collect::<Vec<_>>().join(" "), next)
}

#[test]
fn ranges_are_bytewise_and_every_bound_holds() {
    let shard = sample_shard();
    // Prefix, start, end and the last key of the previous page; "" means unset.
    for (prefix, start, end, start_after, reverse, expected) in [
        ("", "", "", "", false, "a a/1 a/2 a/2/x b z é"),
        ("a/", "", "", "", false, "a/1 a/2 a/2/x"),
        ("a/", "", "", "", true, "a/2/x a/2 a/1"),
        ("", "a/2", "b", "", false, "a/2 a/2/x"),
        ("", "a/2", "b", "", true, "a/2/x a/2"),
        ("", "", "", "a/2", false, "a/2/x b z é"),
        ("", "", "", "a/2", true, "a/1 a"),
        ("a", "a/1", "a/2/x", "a/1", false, "a/2"),
        // An empty interval is not an error.
        ("", "z", "a", "", false, ""),
        ("nothing", "", "", "", false, ""),
    ] {
        let [prefix, start, end, start_after] =
            [prefix, start, end, start_after].map(|key| Some(key.to_owned()).filter(|key| !key.is_empty()));
        let range = ScanRange {
            prefix,
            start,
            end,
            start_after,
            reverse,
            ..ScanRange::default()
        };
        assert_eq!(keys(&shard, &range, max_items(100)), (expected.to_owned(), None), "{range:?}");
    }
}

#[test]
fn pages_join_without_gap_or_repetition() {
    let shard = sample_shard();
    for reverse in [false, true] {
        let mut pages = Vec::new();
        let mut range = ScanRange {
            reverse,
            ..ScanRange::default()
        };
        loop {
            let (page, next) = keys(&shard, &range, max_items(2));
            pages.push(page);
            let Some(next) = next else { break };
            range.start_after = Some(next);
        }
        let expected = if reverse {
            ["é z", "b a/2/x", "a/2 a/1", "a"]
        } else {
            ["a a/1", "a/2 a/2/x", "b z", "é"]
        };
        assert_eq!(pages, expected);
    }
    assert_eq!(
        keys(&shard, &ScanRange::default(), max_items(7)).1,
        None,
        "a page that holds the last key has no next"
    );
}

#[test]
fn full_page_ends_before_the_record_that_does_not_fit() {
    /// Accepts a fixed number of records.
    struct BoundedSink(usize);
    impl PageSink for BoundedSink {
        fn add(&mut self, _: &str, _: &Record) -> bool {
            let fits = self.0 > 0;
            self.0 = self.0.saturating_sub(1);
            fits
        }
    }
    let shard = sample_shard();
    let scan = |capacity| {
        let mut page = BoundedSink(capacity);
        let view = shard.view();
        view.scan(ACME, &ScanRange::default(), max_items(100), START, &|| true, &mut page)
            .unwrap()
    };
    assert_eq!(scan(0), PageEnd::NoSpace);
    assert_eq!(scan(2), PageEnd::After(ScanPosition::Key("a/1".to_owned())));
    assert_eq!(scan(7), PageEnd::Complete);
}

/// Counts the rows that range reads return.
struct CountingReader {
    reader: Arc<dyn Reader>,
    rows: Arc<AtomicUsize>,
}

impl Reader for CountingReader {
    fn get(&self, keyspace: Keyspace, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.reader.get(keyspace, key)
    }

    fn range(&self, keyspace: Keyspace, range: KeyRange, direction: Direction) -> storage::Rows {
        let rows = Arc::clone(&self.rows);
        Box::new(self.reader.range(keyspace, range, direction).inspect(move |_| {
            rows.fetch_add(1, Ordering::SeqCst);
        }))
    }
}

#[test]
fn page_ends_at_its_work_limit_and_the_next_resumes() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    for number in 0..20 {
        // All but the last expire.
        let ttl = if number == 19 { Ttl::Never } else { Ttl::For(1_000) };
        shard.run(put_with(&format!("k{number:02}"), &"v".repeat(1_000), ttl, Condition::None));
    }
    shard.advance(1_000);
    let scan_all = |limits: ScanLimits, reverse: bool| {
        let mut pages = 0;
        let mut visible = Vec::new();
        let mut range = ScanRange {
            reverse,
            ..ScanRange::default()
        };
        loop {
            let (found, next) = keys(&shard, &range, limits);
            pages += 1;
            visible.extend(Some(found).filter(|found| !found.is_empty()));
            let Some(next) = next else { return (pages, visible.join(" ")) };
            range.start_after = Some(next);
        }
    };
    let few_rows = ScanLimits { rows: 7, ..max_items(100) };
    let few_bytes = ScanLimits {
        read_bytes: 3_500,
        ..max_items(100)
    };
    for reverse in [false, true] {
        assert_eq!(scan_all(max_items(100), reverse), (1, "k19".to_owned()));
        assert_eq!(
            scan_all(few_rows, reverse),
            (3, "k19".to_owned()),
            "two pages of 7 rows, and one of 6"
        );
        // A row costs its key, its value and some overhead, so the fourth reaches the limit.
        assert_eq!(
            scan_all(few_bytes, reverse),
            (6, "k19".to_owned()),
            "five pages of 4 rows, then an empty one"
        );
    }
}

#[test]
fn cancelled_scan_stops_at_the_next_row() {
    let shard = sample_shard();
    let rows = Arc::new(AtomicUsize::new(0));
    let view = shard.view().with_reader(|reader| {
        let rows = Arc::clone(&rows);
        Arc::new(CountingReader { reader, rows })
    });
    let checks = AtomicUsize::new(0);
    let keep_going = || checks.fetch_add(1, Ordering::SeqCst) < 2;
    let end = view.scan(
        ACME,
        &ScanRange::default(),
        max_items(100),
        START,
        &keep_going,
        &mut RecordSink::default(),
    );
    assert_eq!(end.unwrap(), PageEnd::Cancelled);
    assert_eq!(rows.load(Ordering::SeqCst), 2);
    let end = view.scan(
        ACME,
        &ScanRange::default(),
        max_items(100),
        START,
        &|| false,
        &mut RecordSink::default(),
    );
    assert_eq!(end.unwrap(), PageEnd::Cancelled);
    assert_eq!(rows.load(Ordering::SeqCst), 2, "no further row is read");
}

/// Collects keys, and common prefixes with `*` appended.
#[derive(Default)]
struct PrefixSink(Vec<String>);

impl PageSink for PrefixSink {
    fn add(&mut self, key: &str, _: &Record) -> bool {
        self.0.push(key.to_owned());
        true
    }

    fn add_prefix(&mut self, prefix: &str) -> bool {
        self.0.push(format!("{prefix}*"));
        true
    }
}

#[test]
fn common_prefix_costs_one_row_read() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    for key in ["a", "b/", "b0", "c"] {
        shard.put(key, "v");
    }
    for number in 0..100 {
        shard.put(&format!("b/{number}"), "v");
    }
    let rows = Arc::new(AtomicUsize::new(0));
    let view = shard.view().with_reader(|reader| {
        let rows = Arc::clone(&rows);
        Arc::new(CountingReader { reader, rows })
    });
    for (reverse, expected) in [(false, ["a", "b/*", "b0", "c"]), (true, ["c", "b0", "b/*", "a"])] {
        let range = ScanRange {
            reverse,
            delimiter: Some("/".to_owned()),
            ..ScanRange::default()
        };
        let mut page = PrefixSink::default();
        let end = view.scan(ACME, &range, max_items(100), shard.now_ms, &|| true, &mut page);
        assert_eq!((end.unwrap(), page.0), (PageEnd::Complete, expected.map(str::to_owned).to_vec()));
        assert_eq!(rows.swap(0, Ordering::SeqCst), 4);
    }
}

#[test]
fn expired_records_are_skipped_and_end_no_page() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    let short = Ttl::For(1_000);
    for (key, ttl) in [("a", short), ("b", Ttl::Never), ("c", short), ("d", short)] {
        shard.run(put_with(key, "v", ttl, Condition::None));
    }
    shard.advance(1_000);
    assert_eq!(
        keys(&shard, &ScanRange::default(), max_items(1)),
        ("b".to_owned(), None),
        "nothing visible comes after it"
    );
}
