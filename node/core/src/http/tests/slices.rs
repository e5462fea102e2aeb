//! Tests of the writes that take several log entries while tenants compete.

use std::{future::poll_fn, pin::pin, task::Poll};

use kvfleet_api::{
    admin::Settings,
    error::Outcome,
    tenant::{Access, Eviction},
};
use serde_json::json;

use super::*;

/// Starts a member whose timeout is so long that no slice has to grow.
async fn start(limits: TenantLimits) -> Client {
    let client = Client::new().await;
    client.member.tenant("acme", 2, limits).await;
    let settings = Settings {
        request_timeout_ms: 600_000,
        max_request_timeout_ms: 600_000,
        ..client.member.app.latest_view().settings().clone()
    };
    client.member.settings(settings).await;
    client.with_claims(|_| {})
}

async fn contended(limits: TenantLimits) -> Client {
    let client = start(limits).await;
    client.member.keep_contended();
    client
}

fn applied(client: &Client) -> u64 {
    client.member.app.latest_view().applied().unwrap().index
}

fn puts(count: usize) -> Vec<Value> {
    (0..count)
        .map(|number| json!({"op": "put", "key": format!("k{number:03}"), "value": "v"}))
        .collect()
}

fn batch(operations: &[Value]) -> String {
    json!({"atomic": false, "ops": operations}).to_string()
}

fn lines(count: usize) -> String {
    (0..count)
        .map(|number| format!("{}\n", json!({"key": format!("k{number:03}"), "value": "v"})))
        .collect()
}

/// Returns the response to a POST, and the number of its log entries.
async fn post(client: &Client, path: &str, headers: &[(&str, &str)], body: String) -> (TestResponse, u64) {
    let before = applied(client);
    (client.call("POST", path, headers, body).await, applied(client) - before)
}

#[tokio::test]
async fn sliced_writes_get_the_responses_of_whole_ones() {
    let alone = start(TenantLimits::default()).await;
    let sliced = contended(TenantLimits::default()).await;
    let mut mixed = vec![json!({"op": "add", "key": "n", "add": 1, "max": 100}); 128];
    mixed.push(json!({"op": "put", "key": "k".repeat(2_000), "value": "v"}));
    for (path, body, status, slices) in [
        ("batch", batch(&puts(64)), 200, 1),
        ("batch", batch(&puts(65)), 200, 2),
        ("batch", batch(&mixed), 207, 3),
        ("import?on_conflict=skip", lines(130), 200, 3),
        ("import", lines(200), 200, 4),
    ] {
        let (expected, whole) = post(&alone, path, &[], body.clone()).await;
        let (response, entries) = post(&sliced, path, &[], body).await;
        assert_eq!((response.status.as_u16(), whole, entries), (status, 1, slices), "{path}");
        assert_eq!(response.body, expected.body, "{path}");
    }
}

#[tokio::test]
async fn indivisible_writes_take_one_entry() {
    let client = contended(TenantLimits::default()).await;
    let pushes = vec![json!({"op": "push", "key": "list", "values": ["v"]}); 65];
    let mut outcomes = Vec::new();
    for (path, headers, body) in [
        ("import?on_conflict=fail", &[][..], lines(65)),
        ("batch", &[], json!({"ops": puts(65)}).to_string()),
        ("txn", &[], json!({"then": puts(65)}).to_string()),
        ("batch", &[], batch(&pushes)),
        ("batch", &[("idempotency-key", "once")], batch(&puts(65))),
    ] {
        let (response, entries) = post(&client, path, headers, body).await;
        outcomes.push((response.status.as_u16(), entries));
    }
    assert_eq!(outcomes, [(200, 1); 5]);
}

#[tokio::test]
async fn failure_after_a_slice_has_an_unknown_outcome() {
    for (path, body) in [("batch", batch(&puts(400))), ("import", lines(400))] {
        let client = contended(TenantLimits::default()).await;
        let before = applied(&client);
        let mut request = pin!(client.call("POST", path, &[], body));
        // The request proposes no slice while it is not polled.
        poll_fn(|context| {
            if applied(&client) > before {
                Poll::Ready(())
            } else {
                request.as_mut().poll(context).map(drop)
            }
        })
        .await;
        let read_only = TenantLimits {
            access: Access::ReadOnly,
            ..TenantLimits::default()
        };
        client.member.tenant("acme", 3, read_only).await;
        let problem = request.await.problem();
        assert_eq!((problem.status, problem.outcome), (504, Some(Outcome::Unknown)), "{problem:?}");
        let (_, keys) = client.with_claims(|_| {}).usage().await;
        assert!((64..400).contains(&keys), "{keys}");
        assert!(
            path == "batch" || problem.detail.contains(&format!("{keys} records were imported")),
            "{problem:?}"
        );
    }
}

#[tokio::test]
async fn refused_import_names_its_line_and_counts_earlier_slices() {
    let client = contended(TenantLimits {
        quota_keys: 100,
        ..TenantLimits::default()
    })
    .await;
    let Problem { code, detail, .. } = client.call("POST", "import", &[], lines(200)).await.problem();
    assert!(
        detail.starts_with("line 101:") && detail.contains("64 records were imported"),
        "{detail}"
    );
    assert_eq!((code, client.usage().await.1), (Code::KeyCountExceeded, 64));
}

#[tokio::test]
async fn slice_evicts_no_record_of_its_batch() {
    let client = contended(TenantLimits {
        quota_keys: 64,
        eviction: Eviction::LeastRecentlyUsed,
        ..TenantLimits::default()
    })
    .await;
    assert_eq!(client.call("POST", "batch", &[], batch(&puts(70))).await.status, 207);
    assert_eq!(client.run("GET keys?end=k064&count=true").await.json()["count"], 64);
}

#[tokio::test]
async fn sliced_range_delete_removes_every_record() {
    let client = contended(TenantLimits::default()).await;
    assert_eq!(client.call("POST", "batch", &[], batch(&puts(200))).await.status, 200);
    let before = applied(&client);
    let started = std::time::Instant::now();
    let response = client.run("DELETE keys?prefix=k").await;
    // A slow removal uses larger slices, or is left to the leader.
    if started.elapsed().as_millis() < 700 {
        assert_eq!(response.json()["deleted"], 200);
        assert!(applied(&client) - before > 2);
    }
    assert_eq!(client.run("GET keys?count=true").await.json()["count"], 0);
}
