//! Tests that one tenant cannot exhaust the memory, scan permits or connections of the others.

use std::time::{Duration, Instant};

use hyper::body::Body as _;
use kvfleet_api::error::Outcome;

use super::*;
use crate::{limits::fair_share::Share, state::TenantId, time_limit};

const MIB: u64 = 1 << 20;

/// Takes all the memory that `acme` alone may hold.
async fn exhaust_memory(client: &Client) -> Share {
    let acme = client.member.app.latest_view().tenant("acme").unwrap().id;
    assert_eq!(acme, TenantId(1));
    let mut share = None;
    client.member.app.tenant_memory(acme).reserve(&mut share, 64 * MIB).await.unwrap();
    share.unwrap()
}

/// Sends a GET that should wait for its short timeout and fail with `expected`. Repeats it if a stall made an earlier step time out.
async fn blocked_get(client: &Client, path: &str, expected: Code) -> TestResponse {
    let started = Instant::now();
    loop {
        let response = Box::pin(client.call("GET", path, &[("kv-timeout", "200ms")], "")).await;
        let (_, code) = response.error();
        if code == expected || !matches!(code, Code::NoLeader | Code::DeadlineExceeded) || started.elapsed() > TEST_TIMEOUT {
            return response;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenant_out_of_memory_does_not_block_others() {
    let client = Client::new().await;
    let other = client.other_tenant().await;
    let large = vec![b'x'; 100_000];
    assert_eq!(client.call("PUT", "keys/large", &[], large.clone()).await.status, 201);
    assert_eq!(client.put("small", "1").await.status, 201);
    let held = exhaust_memory(&client).await;

    let get = |path| blocked_get(&client, path, Code::Overloaded);
    let put = client.call("PUT", "keys/more", &[], large.clone());
    let (value, enveloped, page, put) = tokio::join!(get("keys/large"), get("keys/large?view=item"), get("keys"), put);
    for (refused, outcome) in [(value, None), (enveloped, None), (page, None), (put, Some(Outcome::NotApplied))] {
        assert_eq!(refused.error(), (503, Code::Overloaded));
        assert_eq!(refused.header("retry-after"), Some("1"));
        assert_eq!(refused.problem().outcome, outcome);
    }
    // Small requests need no share of the memory.
    assert_eq!(client.get("small").await.status, 200);
    assert_eq!(client.put("small", "2").await.status, 204);
    assert_eq!(client.run("HEAD usage").await.status, 200);
    // Another tenant has its own share and does not wait.
    let started = Instant::now();
    assert_eq!(other.call("PUT", "keys/a", &[], large.clone()).await.status, 201);
    for request in ["GET keys/a", "GET keys/a?view=item", "GET keys"] {
        assert_eq!(other.run(request).await.status, 200, "{request}");
    }
    time_limit::check("four requests of the other tenant", started.elapsed(), Duration::from_secs(4));

    // A waiting request proceeds when the memory is released.
    let release = async {
        tokio::task::yield_now().await;
        drop(held);
    };
    let (response, ()) = tokio::join!(client.get("large"), release);
    assert_eq!((response.status, response.body), (StatusCode::OK, Bytes::from(large)));
    assert_eq!(client.member.app.memory_held(), 0, "all memory is released");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn response_holds_its_memory_until_it_is_sent() {
    let client = Client::new().await;
    assert_eq!(client.call("PUT", "keys/large", &[], vec![1; 100_000]).await.status, 201);
    assert_eq!(client.member.app.memory_held(), 0);
    for (resource, min_held) in [("keys/large", 100_000), ("keys/large?view=item", 600_000), ("keys", 600_000)] {
        let response = Arc::clone(&client.port).handle(client.request("GET", resource, &[], "")).await;
        let length = response.body().size_hint().exact().unwrap();
        let held = client.member.app.memory_held();
        assert!(held >= min_held && held >= length, "{resource}: {held} of {length}");
        assert!(held <= length + (64 << 10), "{resource}: {held} of {length}");
        drop(response);
        assert_eq!(client.member.app.memory_held(), 0, "{resource}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scans_of_one_tenant_leave_permits_for_others() {
    let client = Client::new().await;
    let other = client.other_tenant().await;
    let permits = client.member.app.take_all_scan_slots(TenantId(1));
    assert!(!permits.is_empty());
    let refused = blocked_get(&client, "keys", Code::DeadlineExceeded).await;
    assert_eq!(refused.error(), (504, Code::DeadlineExceeded));
    assert_eq!(other.run("GET keys").await.status, 200);
    drop(permits);
    assert_eq!(client.run("GET keys").await.status, 200);
}

/// A connection with a request in progress is never closed. Without a per-tenant limit, one tenant's waiting requests could fill the port.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_requests_leave_connections_for_others() {
    let client = Client::new().await;
    let other = client.other_tenant().await;
    let ahead = client.member.app.latest_view().revision() + 100;
    let far = format!("keys/a?consistency=any&min_revision={ahead}");
    let permits = client.member.app.take_all_wait_slots(TenantId(1));

    let started = Instant::now();
    let body = Body::from_stream(futures::stream::pending::<Result<Bytes, std::io::Error>>());
    let upload = client.call("PUT", "keys/a", &[("kv-timeout", "20s")], body).await;
    let read = client.call("GET", &far, &[("kv-timeout", "20s")], "").await;
    for (refused, outcome) in [(upload, Some(Outcome::NotApplied)), (read, None)] {
        assert_eq!(refused.error(), (503, Code::Overloaded));
        assert_eq!(refused.header("retry-after"), Some("1"));
        assert_eq!(refused.problem().outcome, outcome);
    }
    assert!(started.elapsed() < Duration::from_secs(20), "a request waited for its deadline");
    time_limit::check("two rejected requests", started.elapsed(), Duration::from_secs(5));
    // Requests that need not wait still succeed, and another tenant can still wait.
    assert_eq!(client.put("a", "1").await.status, 201);
    assert_eq!(client.get("a").await.status, 200);
    let short_timeout = [("kv-timeout", "100ms")];
    assert_eq!(other.call("GET", &far, &short_timeout, "").await.error(), (503, Code::TooStale));

    drop(permits);
    assert_eq!(client.call("GET", &far, &short_timeout, "").await.error(), (503, Code::TooStale));
}
