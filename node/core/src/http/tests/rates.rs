//! Tests of per-tenant rate limits and batch size limits.

use std::time::Instant;

use kvfleet_api::tenant::RateLimit;
use serde_json::json;

use super::*;
use crate::{
    fixtures::{limits, request_rate},
    limits::rate::RateScope,
};

/// Refills slowly enough that a test can observe the end of a burst.
const SLOW: RateLimit = request_rate(1, 20);

async fn client_with(limits: TenantLimits) -> Client {
    let client = Client::new().await;
    client.member.tenant("acme", 1, limits).await;
    client
}

pub(super) async fn rate_limited(rate_limit: RateLimit) -> Client {
    client_with(limits(|limits| limits.rate_limit = rate_limit)).await
}

/// Returns a parameter of the `requests` item in a rate limit header, such as `r` in `"requests";r=3;t=2`.
fn rate_param(response: &TestResponse, header: &str, parameter: &str) -> u64 {
    let value = response
        .header(header)
        .unwrap_or_else(|| panic!("no {header}: {:?}", response.headers));
    let first = value.split(',').next().unwrap();
    let mut parameters = first.strip_prefix("\"requests\";").unwrap().split(';');
    let found = parameters.find_map(|found| found.strip_prefix(parameter)?.strip_prefix('='));
    found.unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_above_the_rate_are_refused_and_other_tenants_are_served() {
    let client = rate_limited(SLOW).await;
    let other = client.other_tenant().await;
    let started = Instant::now();
    assert_eq!(client.put("a", "1").await.status, 201);
    let mut served = 1;
    while client.get("a").await.status == 200 {
        served += 1;
        assert!(served <= 21 + started.elapsed().as_secs(), "more than the burst");
    }
    assert!(served >= 20, "the whole burst: {served}");
    let put = json!({"ops": [{"op": "put", "key": "b", "value": "1"}]});
    for request in [
        "GET keys/a",
        "HEAD keys/a",
        "GET keys",
        "GET usage",
        "GET /api/v1/whoami",
        "PUT keys/b",
        "DELETE keys/a",
        "POST batch",
    ] {
        let (method, path) = request.split_once(' ').unwrap();
        let body = if method == "POST" { put.to_string() } else { String::new() };
        let headers: &[(&str, &str)] = if method == "POST" {
            &[("content-type", "application/json")]
        } else {
            &[]
        };
        // If the machine stalls for a second, one more request is admitted.
        let refused = loop {
            let response = client.call(method, path, headers, body.clone()).await;
            if response.status == 429 {
                break response;
            }
            assert!(
                response.status.as_u16() < 300 && served <= 22 + started.elapsed().as_secs(),
                "{request}: {}",
                response.status
            );
            served += 1;
        };
        assert_eq!(refused.header("retry-after"), Some("1"), "{request}");
        assert_eq!(refused.header("ratelimit-policy"), Some("\"requests\";q=20;w=20"), "{request}");
        assert_eq!(
            (rate_param(&refused, "ratelimit", "r"), rate_param(&refused, "ratelimit", "t")),
            (0, 1),
            "{request}"
        );
        if method != "HEAD" {
            assert_eq!(refused.error(), (429, Code::RateLimited), "{request}");
        }
    }
    // Local reads have a separate bucket.
    assert!(client.run("GET keys/none?consistency=any").await.status == 404);
    for number in 0..50 {
        assert!(other.put(&format!("k{number}"), "1").await.status.is_success());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_counts_once_and_writes_report_the_remaining_quota() {
    let client = rate_limited(SLOW).await;
    let json = [("content-type", "application/json")];
    let mut remaining = 20;
    let started = Instant::now();
    let mut assert_counted = |response: &TestResponse| {
        assert!(response.status.is_success(), "{:?}", response.body);
        let now = rate_param(response, "ratelimit", "r");
        assert!(now + 1 >= remaining, "{now} of {remaining}");
        // The bucket regains one request per second, also while a write is in progress.
        assert!(now < 20 + started.elapsed().as_secs(), "{now}");
        assert_eq!(rate_param(response, "ratelimit-policy", "q"), 20);
        remaining = now;
    };
    assert_counted(&client.call("PUT", "keys/a", &json, "{\"n\":1}").await);
    // A merge patch reads, writes and reads again.
    let merge = [("content-type", "application/merge-patch+json")];
    assert_counted(&client.call("PATCH", "keys/a", &merge, "{\"n\":2}").await);
    assert_counted(&client.post("batch/get", json!({"keys": ["a"]})).await);
    let many: Vec<_> = (0..100)
        .map(|n| json!({"op": "put", "key": format!("k{n}"), "value": "1"}))
        .collect();
    assert_counted(&client.post("batch", json!({"ops": many})).await);
    let read = client.get("a").await;
    assert_eq!(
        (read.header("ratelimit"), read.header("ratelimit-policy")),
        (None, None),
        "reads omit the headers to save their cost"
    );
}

/// An unauthenticated client cannot use up the tenant's rate limit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_token_does_not_consume_the_rate() {
    let client = rate_limited(SLOW).await;
    let old = client.with_claims(|claims| claims.r#gen += 1);
    for _ in 0..30 {
        assert_eq!(old.put("a", "1").await.error(), (401, Code::TokenInvalid));
        assert_eq!(old.get("a").await.error(), (401, Code::TokenInvalid));
    }
    let started = Instant::now();
    let remaining = rate_param(&client.put("a", "1").await, "ratelimit", "r");
    assert!((19..=19 + started.elapsed().as_secs()).contains(&remaining), "{remaining}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_request_with_an_invalid_token_consumes_no_bytes() {
    let client = rate_limited(RateLimit {
        bytes_per_second: Some(2_000),
        ..RateLimit::HIGHEST
    })
    .await;
    assert_eq!(client.put("a", "1").await.status, 201);
    let old = client.with_claims(|claims| claims.r#gen += 1);
    for _ in 0..200 {
        assert_eq!(old.run("GET keys/a?consistency=none").await.status, 400);
    }
    assert_eq!(client.get("a").await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_rate_limit_applies_immediately() {
    let client = rate_limited(RateLimit { burst: 1, ..SLOW }).await;
    while client.get("a").await.status != 429 {}
    client.member.tenant("acme", 1, TenantLimits::default()).await;
    for _ in 0..100 {
        assert_eq!(client.get("a").await.status, 404);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_count_in_both_directions() {
    let client = rate_limited(RateLimit {
        bytes_per_second: Some(100_000),
        ..RateLimit::HIGHEST
    })
    .await;
    let large = vec![b'x'; 90_000];
    let response = client.call("PUT", "keys/a", &[], large.clone()).await;
    assert_eq!(response.status, 201);
    let policy = response.header("ratelimit-policy").unwrap();
    assert!(policy.ends_with(", \"bytes\";q=100000;w=1;qu=\"content-bytes\""), "{policy}");
    // Even on a slow machine, a read consumes more of the byte quota than is refilled while it runs.
    let started = Instant::now();
    let mut read = 90_000;
    let refused = loop {
        let response = client.get("a").await;
        if response.status == 429 {
            break response;
        }
        read += response.body.len() as u64;
        assert!(u128::from(read) <= 190_000 + 100 * started.elapsed().as_millis() + 90_000, "{read}");
    };
    assert_eq!(refused.error(), (429, Code::RateLimited));
    // The body of a refused request is not read. This one would never arrive.
    let pending = Body::from_stream(futures::stream::pending::<Result<Bytes, std::io::Error>>());
    let tenant = client.member.app.latest_view().tenant("acme").unwrap().id;
    client.member.app.charge_bytes(tenant, RateScope::Leader, 10_000_000, 0);
    let refused = tokio::time::timeout(TEST_TIMEOUT, client.call("PUT", "keys/b", &[], pending));
    assert_eq!(refused.await.unwrap().error(), (429, Code::RateLimited));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn allowance_for_renewals_is_bounded() {
    let client = rate_limited(request_rate(1, 1)).await;
    let started = Instant::now();
    let renewals = (0..1_000).map(|_| client.call("PATCH", "keys/lock?ttl=1h", &[("kv-if-revision", "1")], ""));
    let responses = futures::future::join_all(renewals).await;
    let served = responses.iter().filter(|response| response.status != 429).count() as u128;
    assert!((200..=203 + started.elapsed().as_millis() / 9).contains(&served), "{served}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_size_follows_the_tenant_limits() {
    let client = client_with(TenantLimits {
        max_batch_operations: 3,
        max_batch_size: 10,
        ..TenantLimits::default()
    })
    .await;
    let batch = async |values: &[&str]| {
        let ops: Vec<_> = values
            .iter()
            .map(|value| json!({"op": "put", "key": "k", "value": value}))
            .collect();
        client.post("batch", json!({"ops": ops})).await
    };
    assert_eq!(batch(&["123", "456", "7890"]).await.status, 200, "exactly both limits");
    // The limit counts stored bytes, not their JSON encoding.
    assert_eq!(batch(&["\u{1}\u{1}\u{1}\u{1}\u{1}\u{1}\u{1}\u{1}\u{1}\u{1}"]).await.status, 200);
    assert_eq!(
        batch(&["123", "456", "78901"]).await.limit_error(),
        (413, Code::BatchTooLarge, Some(10))
    );
    assert_eq!(
        batch(&["1", "2", "3", "4"]).await.limit_error(),
        (413, Code::BatchTooLarge, Some(3))
    );
    let put = json!({"op": "put", "key": "k", "value": "123456"});
    let both = client.post("txn", json!({"then": [put], "else": [put]})).await;
    assert_eq!(
        both.limit_error(),
        (413, Code::BatchTooLarge, Some(10)),
        "both branches count, because both are logged"
    );

    let highest = TenantLimits {
        max_batch_operations: 10_000,
        max_batch_size: 16 << 20,
        max_value_size: 8 << 20,
        ..TenantLimits::default()
    };
    client.member.tenant("acme", 1, highest).await;
    assert_eq!(batch(&["1"; 10_000]).await.status, 200, "the highest operation limit");
    assert_eq!(batch(&["1"; 10_001]).await.limit_error(), (413, Code::BatchTooLarge, Some(10_000)));
    let half = "x".repeat(8 << 20);
    assert_eq!(batch(&[&half, &half]).await.status, 200, "the highest byte limit");
    assert_eq!(
        batch(&[&half, &half, "1"]).await.limit_error(),
        (413, Code::BatchTooLarge, Some(16 << 20))
    );
}
