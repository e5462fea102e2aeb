//! Tests of a tenant's size limits and quotas: a write that exceeds one is refused, unless a cache can evict records for it.

use kvfleet_api::tenant::Eviction;
use serde_json::json;

use super::*;

fn small_limits() -> TenantLimits {
    TenantLimits {
        quota_storage: 64 << 10,
        quota_keys: 5,
        max_key_length: 32,
        max_value_size: 16 << 10,
        max_metadata_size: 16,
        ..TenantLimits::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sizes_are_limited() {
    let client = Client::with_limits(small_limits()).await;
    // Characters, not bytes.
    assert_eq!(client.put(&"%C3%BC".repeat(32), "1").await.status, 201);
    assert_eq!(client.put("v", "").await.status, 201);
    let full = vec![b'x'; 16 << 10];
    assert_eq!(client.call("PUT", "keys/v", &[], full.clone()).await.status, 204);
    let with_metadata = async |value: &str| client.call("PUT", "keys/m", &[("kv-meta-abcdefgh", value)], "").await;
    assert_eq!(with_metadata("12345678").await.status, 201);
    let before = client.usage().await;

    let long = "k".repeat(33);
    assert_eq!(client.put(&long, "1").await.limit_error(), (400, Code::InvalidKey, Some(32)));
    assert_eq!(
        client.get(&long).await.error(),
        (404, Code::KeyNotFound),
        "a key over the limit cannot exist"
    );
    let over = [&full[..], b"x"].concat();
    let large = client.call("PUT", "keys/v", &[], over.clone()).await;
    assert_eq!(large.limit_error(), (413, Code::ValueTooLarge, Some(16 << 10)));
    let streamed = async |value: &[u8]| {
        let chunks = value
            .chunks(1_000)
            .map(|chunk| Ok::<_, std::io::Error>(Bytes::copy_from_slice(chunk)));
        let body = Body::from_stream(futures::stream::iter(chunks.collect::<Vec<_>>()));
        client.call("PUT", "keys/v", &[], body).await
    };
    assert_eq!(streamed(&over).await.error(), (413, Code::ValueTooLarge));
    assert_eq!(streamed(&full).await.status, 204, "exactly the limit, chunked");
    assert_eq!(client.get("v").await.body, full);
    assert_eq!(
        with_metadata("123456789").await.limit_error(),
        (400, Code::InvalidParameter, Some(16))
    );
    let json = client.call("PUT", "keys/v", &[("content-type", "application/json")], "{").await;
    assert_eq!(json.error(), (400, Code::InvalidBody));
    assert_eq!(json.problem().pointer.as_deref(), Some(""));
    assert_eq!(client.usage().await, before, "refused requests write nothing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quotas_are_enforced() {
    let client = Client::with_limits(small_limits()).await;
    let put = async |key: &str, size: usize| client.call("PUT", &format!("keys/{key}"), &[], vec![b'x'; size]).await;
    for key in ["a", "b", "c"] {
        assert_eq!(put(key, 16 << 10).await.status, 201);
    }
    let free = (64 << 10) - usize::try_from(client.usage().await.0).unwrap() - 1;
    let over = put("d", free + 1).await;
    assert_eq!(over.limit_error(), (403, Code::StorageQuotaExceeded, Some(64 << 10)));
    assert_eq!(client.get("d").await.status, 404);
    assert_eq!(put("d", free).await.status, 201, "exactly full fits");
    assert_eq!(client.usage().await, (64 << 10, 4));
    assert_eq!(put("a", 16 << 10).await.status, 204, "an overwrite of the same size is accepted");
    assert_eq!(put("e", 0).await.error(), (403, Code::StorageQuotaExceeded));
    assert_eq!(put("a", 0).await.status, 204);
    assert_eq!(put("e", 1).await.status, 201);
    assert_eq!(put("f", 1).await.limit_error(), (403, Code::KeyCountExceeded, Some(5)));
    assert_eq!(put("e", 2).await.status, 204, "an overwrite adds no key");

    // A quota below the usage keeps existing records, allows shrinking and refuses growth. It applies as soon as the update returns.
    let lowered = TenantLimits {
        quota_storage: 1 << 10,
        ..small_limits()
    };
    client.member.tenant("acme", 1, lowered).await;
    assert_eq!(put("b", (16 << 10) - 1).await.status, 204);
    assert_eq!(put("b", 16 << 10).await.error(), (403, Code::StorageQuotaExceeded));
    assert_eq!(client.get("c").await.body.len(), 16 << 10);
    assert_eq!(client.run("DELETE keys/b").await.status, 204);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn expired_records_free_their_quota() {
    let limits = TenantLimits {
        quota_storage: 100,
        ..small_limits()
    };
    let client = Client::with_limits(limits).await;
    // Prevent background sweeps during this test.
    let no_sweeps = kvfleet_api::admin::Settings {
        generation: 1,
        sweep_interval_ms: 3_600_000,
        ..Default::default()
    };
    client.member.settings(no_sweeps).await;
    let put_large = async |key: &str| client.call("PUT", key, &[], "0123456789".repeat(7)).await.status;
    assert_eq!(put_large("keys/a?ttl=1s").await, 201);
    client.wait_expired("a").await;
    assert_eq!(put_large("keys/b").await, 201);
    assert_eq!(client.usage().await, (71, 1));
}

async fn cache(quota_keys: u64) -> Client {
    let client = Client::new().await;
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
