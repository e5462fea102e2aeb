use mimalloc::MiMalloc;

use super::*;

/// Returns the pages that the allocator has assigned to threads. The other tests use the system's allocator.
fn pages() -> i64 {
    let statistics: serde_json::Value = serde_json::from_str(mimalloc::stats_json().unwrap().as_str()).unwrap();
    statistics["pages"]["current"].as_i64().unwrap()
}

#[test]
fn pages_that_another_thread_has_emptied_are_released_after_the_next_job() {
    // The text of the statistics needs pages too, from the first call on.
    pages();
    let baseline = pages();
    let sizes = [12, 16, 20, 24, 32, 40, 48, 64];
    let results = collecting(|| sizes.map(|kib| Vec::<u8, _>::with_capacity_in(kib << 10, MiMalloc)))();
    std::thread::spawn(|| drop(results)).join().unwrap();
    assert!(pages() > baseline);
    collecting(|| std::thread::sleep(COLLECTION_INTERVAL))();
    assert_eq!(pages(), baseline);
}
