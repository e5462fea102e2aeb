//! A linearizable read reports an expiry only when the log has recorded it, so that no crash can undo it.

use std::time::Duration;

use kvfleet_api::admin::Settings;
use serde_json::json;

use super::{Client, LIMIT};

/// Stores `key` with a short TTL on a member that does not sweep, and returns its expiry once the shard's time has passed it.
async fn expire_unrecorded(client: &Client, key: &str) -> u64 {
    assert_eq!(client.put(&format!("{key}?ttl=1s"), "v").await.status, 201);
    let view = client.member.app.latest();
    let record = view.get(view.tenant("acme").unwrap().id, key, 0).unwrap().unwrap();
    let expires_ms = record.expires_at_ms.unwrap();
    let passed = async {
        while client.member.app.now_ms() < expires_ms {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(LIMIT, passed).await.unwrap();
    expires_ms
}

async fn without_sweeps() -> Client {
    let client = Client::levelled().await;
    let settings = Settings {
        generation: 1,
        sweep_interval_ms: 3_600_000,
        ..Settings::default()
    };
    client.member.settings(settings).await;
    // The sweeper reads the setting when its current interval ends.
    tokio::time::sleep(Duration::from_millis(Settings::default().sweep_interval_ms + 200)).await;
    client
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_records_an_expiry_before_a_get_reports_it() {
    let client = without_sweeps().await;
    let expires_ms = expire_unrecorded(&client, "a").await;
    assert_eq!(client.get("a").await.status, 404);
    assert!(client.member.app.latest().stamp_ms() >= expires_ms);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_records_an_expiry_before_a_scan_reports_it() {
    let client = without_sweeps().await;
    let expires_ms = expire_unrecorded(&client, "a").await;
    assert_eq!(client.ask("GET keys").await.json()["items"], json!([]));
    assert!(client.member.app.latest().stamp_ms() >= expires_ms);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_that_meet_no_expiry_add_no_entry_to_the_log() {
    let client = without_sweeps().await;
    let other = client.other().await;
    expire_unrecorded(&client, "a").await;
    // A sweep that comes nevertheless takes an entry and a revision.
    let entries_without_revision = || {
        let view = client.member.app.latest();
        view.applied().unwrap().index - view.revision()
    };
    let before = entries_without_revision();
    assert_eq!(client.get("b").await.status, 404);
    assert_eq!(client.get("a?consistency=any").await.status, 404);
    assert_eq!(other.ask("GET keys").await.status, 200);
    assert_eq!(entries_without_revision(), before);
}
