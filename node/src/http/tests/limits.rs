//! Tests that every limit is refused with its status and code, and that nothing is written.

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
