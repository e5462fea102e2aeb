//! A linearizable read reports an expiry only when the log has recorded it, so that no crash can undo it.

use std::time::Duration;

use kvfleet_api::admin::Settings;
use serde_json::json;

use super::{Client, eventually};

/// Stores `key` with a short TTL on a member that does not sweep, and returns its expiry once the shard's time has passed it.
async fn expire_unrecorded(client: &Client, key: &str) -> u64 {
    assert_eq!(client.put(&format!("{key}?ttl=1s"), "v").await.status, 201);
    let view = client.member.app.latest_view();
    let record = view.get(view.tenant("acme").unwrap().id, key, 0).unwrap().unwrap();
    let expires_ms = record.expires_at_ms.unwrap();
    eventually("the record has expired", || client.member.app.now_ms() >= expires_ms).await;
    expires_ms
}

async fn without_sweeps() -> Client {
    let client = Client::new().await;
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
async fn expiry_is_logged_before_a_get_reports_it() {
    let client = without_sweeps().await;
    let expires_ms = expire_unrecorded(&client, "a").await;
    assert_eq!(client.get("a").await.status, 404);
    assert!(client.member.app.latest_view().clock_ms() >= expires_ms);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expiry_is_logged_before_a_scan_reports_it() {
    let client = without_sweeps().await;
    let expires_ms = expire_unrecorded(&client, "a").await;
    assert_eq!(client.run("GET keys").await.json()["items"], json!([]));
    assert!(client.member.app.latest_view().clock_ms() >= expires_ms);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_without_an_expiry_add_no_log_entry() {
    let client = without_sweeps().await;
    let other = client.other_tenant().await;
    expire_unrecorded(&client, "a").await;
    // A sweep that runs anyway adds both an entry and a revision, so it does not affect the difference.
    let entries_without_revision = || {
        let view = client.member.app.latest_view();
        view.applied().unwrap().index - view.revision()
    };
    let before = entries_without_revision();
    assert_eq!(client.get("b").await.status, 404);
    assert_eq!(client.get("a?consistency=any").await.status, 404);
    assert_eq!(other.run("GET keys").await.status, 200);
    assert_eq!(entries_without_revision(), before);
}
