//! Tests of a tenant that acts as a cache and evicts its least recently used records.

use kvfleet_api::tenant::Eviction;
use serde_json::json;

use super::*;

async fn cache(quota_keys: u64) -> Client {
    let client = Client::upgraded().await;
    let limits = TenantLimits {
        quota_keys,
        quota_storage: 10_000,
        eviction: Eviction::LeastRecentlyUsed,
        ..TenantLimits::default()
    };
    client.member.tenant("acme", 1, limits).await;
    client
}

/// Returns the existing keys. A scan does not count as a use.
async fn keys(client: &Client) -> String {
    let page = client.run("GET keys?keys_only=true").await.json();
    let items = page["items"].as_array().unwrap_or_else(|| panic!("{page}")).clone();
    items.iter().map(|item| item["key"].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn least_recently_used_key_is_evicted() {
    let client = cache(3).await;
    for key in ["a", "b", "c"] {
        assert_eq!(client.put(key, "1").await.status, 201);
    }
    assert_eq!(client.get("a").await.status, 200);
    let written = client.put("d", "1").await;
    assert_eq!(written.status, 201);
    assert_eq!(client.get("b").await.error(), (404, Code::KeyNotFound));
    assert_eq!(keys(&client).await, "acd");
    // A multi-key read and an overwrite both count as a use.
    let multi_get = client.post("batch/get", json!({"keys": ["c", "x"]})).await;
    assert_eq!(multi_get.status, 200, "{:?}", multi_get.body);
    assert_eq!(client.put("a", "2").await.status, 204);
    assert_eq!(client.put("e", "1").await.status, 201);
    assert_eq!(keys(&client).await, "ace");
    assert_eq!(client.usage().await.1, 3);

    let since = written.revision() - 2;
    let feed = client.run(&format!("GET changes?since={since}")).await.json();
    let changes: Vec<_> = feed["changes"].as_array().unwrap_or_else(|| panic!("{feed}")).iter().collect();
    let evict = changes.iter().position(|change| change["type"] == "evict").unwrap();
    assert_eq!(changes[evict]["key"], "b");
    assert_eq!(changes[evict]["revision"].as_u64(), Some(written.revision() - 1));
    assert_eq!(
        (&changes[evict + 1]["type"], &changes[evict + 1]["key"]),
        (&json!("put"), &json!("d"))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_write_evicts_nothing() {
    let client = cache(3).await;
    for key in ["a", "b", "c"] {
        assert_eq!(client.put(key, "1").await.status, 201);
    }
    let put = |key: &str| json!({"op": "put", "key": key, "value": "1"});
    let atomic = async |ops: Value| client.post("batch", json!({"atomic": true, "ops": ops})).await;
    let missing = json!({"op": "put", "key": "f", "value": "1", "if": {"revision": 99}});
    let refused = atomic(json!([put("d"), put("e"), missing])).await;
    assert_eq!(refused.status, 412, "{:?}", refused.body);
    let refused = atomic(json!([put("d"), put("e"), put("f"), put("g")])).await;
    assert_eq!(refused.status, 403, "four do not fit: {:?}", refused.body);
    let large = client.call("PUT", "keys/d", &[], vec![b'x'; 10_001]).await;
    assert_eq!(large.limit_error(), (403, Code::StorageQuotaExceeded, Some(10_000)));
    assert_eq!(keys(&client).await, "abc");

    let applied = atomic(json!([put("d"), put("e")])).await;
    assert_eq!(applied.status, 200, "{:?}", applied.body);
    assert_eq!(
        keys(&client).await,
        "cde",
        "the two coldest were evicted; the refused writes had no effect"
    );
    let applied = client.post("batch", json!({"ops": [put("f"), put("g")]})).await;
    assert_eq!(applied.status, 200, "{:?}", applied.body);
    assert_eq!(keys(&client).await, "efg");
}

/// With concurrent writers at the storage quota, no write is refused and the quota holds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_cache_accepts_concurrent_writes() {
    let client = cache(1_000).await;
    let put = |number: usize| {
        let client = client.clone();
        async move { client.call("PUT", &format!("keys/{number:04}"), &[], vec![b'x'; 496]).await.status }
    };
    for round in 0..4 {
        let statuses = futures::future::join_all((0..30).map(|number| put(30 * round + number))).await;
        assert!(statuses.iter().all(|status| *status == 201), "{statuses:?}");
    }
    assert_eq!(client.usage().await, (10_000, 20));
}
