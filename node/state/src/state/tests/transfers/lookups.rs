//! Tests that rows which cannot exist are not looked up, and that this changes no result.

use super::*;
use crate::{
    fixtures::pages::{adopt, new_list},
    state::tests::{pages::put_paged, quota::recording_shard},
};

fn load_keys(keys: &str, value: &str) -> Command {
    load(STAGED, keys.split(' ').map(|key| record(key, value, 7)))
}

#[test]
fn only_a_load_that_may_repeat_a_key_reads_records() {
    let (mut shard, reads) = recording_shard();
    shard.run_all(raise_levels().chain([put_tenant("acme", TenantLimits::default()), stage("t", "acme")]));
    reads();
    for (keys, lookups) in [
        ("b c", 0),
        ("m n", 0),
        ("e f", 0),
        ("a", 0),
        ("b c", 2),
        ("n o", 2),
        ("l m", 2),
        ("x x", 1),
        ("z y", 2),
    ] {
        returned(shard.run(load_keys(keys, "v")));
        assert_eq!(reads(), vec![Keyspace::Records; lookups], "{keys}");
    }
    assert_eq!(shard.view().stored_size(STAGED).1, 12);
    shard.view().scrub().unwrap();
    shard.run(drop_transfers("t", None));
    assert!(shard.view().tables.transfers.loaded_keys.is_empty());
}

#[test]
fn staged_records_are_not_cached() {
    let mut shard = TestShard::with_transfers();
    shard.run_all([stage("t", "acme"), load_keys("k", "v"), put("k", "v")]);
    let is_cached = |id| shard.view().reader.get_cached(Keyspace::Records, &keys::record(id, "k")).is_some();
    assert_eq!([ACME, STAGED].map(is_cached), [true, false]);
}

#[test]
fn only_a_page_that_may_exist_is_read() {
    let (mut shard, reads) = recording_shard();
    shard.run_all((2..=8).map(|level| Command::RaiseLevel { level: Level(level) }));
    shard.run(put_tenant("acme", TenantLimits::default()));
    let record_reads = || reads().into_iter().filter(|keyspace| *keyspace == Keyspace::Records).count();
    reads();
    accepted(&shard.run(put_paged(new_list("q", &elements::numbered(0..500)))));
    assert_eq!(record_reads(), 1, "the owner");
    shard.run(put_paged(new_list("short", &elements::numbered(0..1))));

    let mut paged = *shard.view().header(ACME, "q").unwrap().unwrap().paged().unwrap();
    let pages = [paged.next_page - 1, paged.next_page, paged.next_page].map(|number| PageWrite {
        number,
        value: Some("[]".into()),
    });
    paged.next_page += 1;
    // The header of `short` describes another collection.
    for (key, lookups) in [("q", 2), ("short", 3)] {
        reads();
        accepted(&shard.run(put_paged(PutPaged {
            pages: pages.to_vec(),
            ..adopt(key, paged)
        })));
        assert_eq!(record_reads(), lookups, "{key}");
        shard.view().scrub().unwrap();
    }
}

/// Returns a shard at `level`, and the response to a push that splits a page of a list whose `next_page` is too low.
fn push_with_wrong_header(level: Level) -> (TestShard, Response) {
    let mut shard = TestShard::new();
    shard.run_all((2..=level.0).map(|level| Command::RaiseLevel { level: Level(level) }));
    shard.run(put_tenant("acme", TenantLimits::default()));
    let mut list = new_list("q", &elements::numbered(0..500));
    list.paged.next_page = 2;
    accepted(&shard.run(put_paged(list)));
    let response = shard.run(elements::push("q", ListEnd::Tail, &[&"x".repeat(2_000)]));
    (shard, response)
}

#[test]
fn wrong_header_destroys_no_page_and_keeps_digest_and_usage() {
    let (mut shard, response) = push_with_wrong_header(Level::CHECKED_PAGES);
    assert_eq!(response, refused(Refusal::DamagedCollection));
    let stored = shard.view().get(ACME, "q", START).unwrap().unwrap();
    assert_eq!(
        serde_json::from_slice::<Vec<String>>(&stored.value).unwrap(),
        elements::numbered(0..500)
    );
    shard.run(delete("q"));
    shard.reap_pages();
    assert_eq!((shard.usage(), shard.page_count()), ((0, 0), 0));
    shard.view().scrub().unwrap();
}

/// A log of release 0.5.0 must replay to the same digest.
#[test]
fn wrong_header_is_trusted_at_level_8_and_the_drift_is_corrected_once() {
    let (mut shard, _) = push_with_wrong_header(Level(8));
    let drift = shard.view().begin_scrub()().unwrap();
    assert_ne!(drift, 0);
    let correction = Command::CorrectDigest { drift, previous_ms: 0 };
    shard.run_all([Command::RaiseLevel { level: Level(9) }, put("k", "v")]);
    for _ in 0..2 {
        shard.run(correction.clone());
        assert_eq!(shard.view().begin_scrub()().unwrap(), 0);
    }
}
