//! A tenant that sends too much is told so, and no other notices.

use std::time::Instant;

use kvfleet_api::tenant::RateLimit;
use serde_json::json;

use super::*;
use crate::limits::rate::Way;

/// So slow that a test sees what a burst leaves.
const SLOW: RateLimit = RateLimit {
    requests_per_second: 1,
    burst: 20,
    bytes_per_second: None,
};

async fn limited(limits: TenantLimits) -> Client {
    let client = Client::levelled().await;
    client.member.tenant("acme", 1, limits).await;
    client
}

pub(super) async fn slowed(rate_limit: RateLimit) -> Client {
    limited(TenantLimits {
        rate_limit,
        ..TenantLimits::default()
    })
    .await
}

/// What one of the headers says of requests: `"requests";r=3;t=2` has `r`.
fn told(answer: &Answer, header: &str, parameter: &str) -> u64 {
    let value = answer.header(header).unwrap_or_else(|| panic!("no {header}: {:?}", answer.headers));
    let first = value.split(',').next().unwrap();
    let mut parameters = first.strip_prefix("\"requests\";").unwrap().split(';');
    let found = parameters.find_map(|found| found.strip_prefix(parameter)?.strip_prefix('='));
    found.unwrap().parse().unwrap()
}

/// covers row 23
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whatever_comes_above_the_rate_is_refused_and_another_tenant_is_served() {
    let client = slowed(SLOW).await;
    let other = client.other().await;
    assert_eq!(client.put("a", "1").await.status, 201);
    let begun = Instant::now();
    let mut served = 1;
    while client.get("a").await.status == 200 {
        served += 1;
        assert!(served <= 21 + begun.elapsed().as_secs(), "more than the burst");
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
        let kind: &[(&str, &str)] = if method == "POST" {
            &[("content-type", "application/json")]
        } else {
            &[]
        };
        // A machine that stands still for a second lets one more through.
        let refused = loop {
            let answer = client.call(method, path, kind, body.clone()).await;
            if answer.status == 429 {
                break answer;
            }
            assert!(
                answer.status.as_u16() < 300 && served <= 22 + begun.elapsed().as_secs(),
                "{request}: {}",
                answer.status
            );
            served += 1;
        };
        assert_eq!(refused.header("retry-after"), Some("1"), "{request}");
        assert_eq!(refused.header("ratelimit-policy"), Some("\"requests\";q=20;w=20"), "{request}");
        assert_eq!(
            (told(&refused, "ratelimit", "r"), told(&refused, "ratelimit", "t")),
            (0, 1),
            "{request}"
        );
        if method != "HEAD" {
            assert_eq!(refused.refused(), (429, Code::RateLimited), "{request}");
        }
    }
    // Local reads count by themselves.
    assert!(client.ask("GET keys/none?consistency=any").await.status == 404);
    for number in 0..50 {
        assert!(other.put(&format!("k{number}"), "1").await.status.is_success());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_counts_once_and_a_write_says_what_is_left() {
    let client = slowed(SLOW).await;
    let json = [("content-type", "application/json")];
    let mut left = 20;
    let mut counted = |answer: &Answer| {
        assert!(answer.status.is_success(), "{answer:?}", answer = answer.body);
        let now = told(answer, "ratelimit", "r");
        assert!(now + 1 >= left, "{now} of {left}");
        assert!(now < 20 && told(answer, "ratelimit-policy", "q") == 20);
        left = now;
    };
    counted(&client.call("PUT", "keys/a", &json, "{\"n\":1}").await);
    // It reads, writes, and reads again.
    let merge = [("content-type", "application/merge-patch+json")];
    counted(&client.call("PATCH", "keys/a", &merge, "{\"n\":2}").await);
    counted(&client.post("batch/get", json!({"keys": ["a"]})).await);
    let many: Vec<_> = (0..100)
        .map(|n| json!({"op": "put", "key": format!("k{n}"), "value": "1"}))
        .collect();
    counted(&client.post("batch", json!({"ops": many})).await);
    let read = client.get("a").await;
    assert_eq!(
        (read.header("ratelimit"), read.header("ratelimit-policy")),
        (None, None),
        "each header costs"
    );
}

/// Who may not come in cannot use up what the tenant may send.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_token_counts_for_nobody() {
    let client = slowed(SLOW).await;
    let old = client.claiming(|claims| claims.r#gen += 1);
    for _ in 0..30 {
        assert_eq!(old.put("a", "1").await.refused(), (401, Code::TokenInvalid));
        assert_eq!(old.get("a").await.refused(), (401, Code::TokenInvalid));
    }
    assert_eq!(told(&client.put("a", "1").await, "ratelimit", "r"), 19);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_limit_holds_from_its_entry_on() {
    let client = slowed(RateLimit { burst: 1, ..SLOW }).await;
    while client.get("a").await.status != 429 {}
    client.member.tenant("acme", 1, TenantLimits::default()).await;
    for _ in 0..100 {
        assert_eq!(client.get("a").await.status, 404);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_count_in_both_directions() {
    let client = slowed(RateLimit {
        bytes_per_second: Some(100_000),
        ..RateLimit::HIGHEST
    })
    .await;
    let large = vec![b'x'; 90_000];
    let answer = client.call("PUT", "keys/a", &[], large.clone()).await;
    assert_eq!(answer.status, 201);
    let policy = answer.header("ratelimit-policy").unwrap();
    assert!(policy.ends_with(", \"bytes\";q=100000;w=1;qu=\"content-bytes\""), "{policy}");
    // However slow the machine is: what is read costs more time than reading it takes.
    let begun = Instant::now();
    let mut read = 90_000;
    let refused = loop {
        let answer = client.get("a").await;
        if answer.status == 429 {
            break answer;
        }
        read += answer.body.len() as u64;
        assert!(u128::from(read) <= 190_000 + 100 * begun.elapsed().as_millis() + 90_000, "{read}");
    };
    assert_eq!(refused.refused(), (429, Code::RateLimited));
    // A body that is refused is not read: this one would never come.
    let never = Body::from_stream(futures::stream::pending::<Result<Bytes, std::io::Error>>());
    let tenant = client.member.app.latest().tenant("acme").unwrap().id;
    client.member.app.spend(tenant, Way::Leader, 10_000_000, 0);
    let refused = tokio::time::timeout(LIMIT, client.call("PUT", "keys/b", &[], never));
    assert_eq!(refused.await.unwrap().refused(), (429, Code::RateLimited));
}

/// covers row 6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_may_be_as_large_as_the_tenant_says() {
    let client = limited(TenantLimits {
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
    // Bytes as they are stored, not as JSON writes them.
    assert_eq!(batch(&["\u{1}\u{1}\u{1}\u{1}\u{1}\u{1}\u{1}\u{1}\u{1}\u{1}"]).await.status, 200);
    assert_eq!(
        batch(&["123", "456", "78901"]).await.limited(),
        (413, Code::BatchTooLarge, Some(10))
    );
    assert_eq!(batch(&["1", "2", "3", "4"]).await.limited(), (413, Code::BatchTooLarge, Some(3)));
    let put = json!({"op": "put", "key": "k", "value": "123456"});
    let both = client.post("txn", json!({"then": [put], "else": [put]})).await;
    assert_eq!(both.limited(), (413, Code::BatchTooLarge, Some(10)), "both lists are logged");

    let most = TenantLimits {
        max_batch_operations: 10_000,
        max_batch_size: 16 << 20,
        max_value_size: 8 << 20,
        ..TenantLimits::default()
    };
    client.member.tenant("acme", 1, most).await;
    assert_eq!(batch(&["1"; 10_000]).await.status, 200, "the ceiling of operations");
    assert_eq!(batch(&["1"; 10_001]).await.limited(), (413, Code::BatchTooLarge, Some(10_000)));
    let half = "x".repeat(8 << 20);
    assert_eq!(batch(&[&half, &half]).await.status, 200, "the ceiling of bytes");
    assert_eq!(
        batch(&[&half, &half, "1"]).await.limited(),
        (413, Code::BatchTooLarge, Some(16 << 20))
    );
}
