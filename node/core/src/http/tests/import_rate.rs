//! Tests of how an import counts against its tenant's rate limit, regardless of its compressed size.

use std::time::{Duration, Instant};

use kvfleet_api::tenant::RateLimit;

use super::{bodies::gzip, rates::rate_limited, *};
use crate::fixtures::request_rate;

const PLAIN: &[(&str, &str)] = &[("content-type", "application/x-ndjson")];
const GZIP: &[(&str, &str)] = &[("content-type", "application/x-ndjson"), ("content-encoding", "gzip")];

async fn import(client: &Client, lines: &str) -> TestResponse {
    client.call("POST", "import", GZIP, gzip(lines.as_bytes())).await
}

fn records(count: usize) -> String {
    (0..count)
        .map(|number| format!("{{\"key\":\"k{number}\",\"value\":\"\"}}\n"))
        .collect()
}

/// Returns the remaining byte quota from the `RateLimit` header.
fn bytes_left(response: &TestResponse) -> u64 {
    let (_, bytes) = response.header("ratelimit").unwrap().split_once("\"bytes\";r=").unwrap();
    bytes.split(';').next().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn import_costs_one_request_per_500_lines() {
    let client = rate_limited(request_rate(2, 1)).await;
    let expired = "{\"key\":\"k\",\"value\":\"\",\"expires_at\":\"2020-01-01T00:00:00Z\"}\n".repeat(2_000);
    let end = "{\"end\":true}\n\n".repeat(1_000);
    for (lines, (imported, skipped)) in [(records(2_000), (2_000, 0)), (expired, (0, 2_000)), (end, (0, 0))] {
        // The burst is one request, so the import must wait for three of the four requests that it costs.
        let started = Instant::now();
        let response = loop {
            let response = import(&client, &lines).await;
            if response.status != 429 {
                break response;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        };
        assert_eq!(response.status, 200, "{:?}", response.body);
        let summary = response.json();
        assert_eq!((&summary["imported"], &summary["skipped"]), (&imported.into(), &skipped.into()));
        assert!(started.elapsed() >= Duration::from_millis(1_500), "{:?}", started.elapsed());
    }
}

/// A client that sends 500 records in each request pays once for each.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn short_import_costs_one_request() {
    let client = rate_limited(request_rate(1, 2)).await;
    for _ in 0..2 {
        assert_eq!(import(&client, &records(500)).await.status, 200);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn import_is_throttled_by_its_decoded_bytes() {
    const RATE: u64 = 500_000;
    let client = rate_limited(RateLimit {
        bytes_per_second: Some(RATE),
        ..RateLimit::HIGHEST
    })
    .await;
    let line = format!("{{\"key\":\"k\",\"value\":\"\"{}}}\n", " ".repeat(9_977));
    assert_eq!(line.len(), 10_000);
    let response = client.call("POST", "import", PLAIN, line.repeat(20)).await;
    assert_eq!(response.status, 200);
    assert!(
        bytes_left(&response) >= RATE - 200_000 - 1_000,
        "the bytes count once: {}",
        bytes_left(&response)
    );
    // The import has 1.5 MB. Up to one second of the rate may still be overdrawn when it ends.
    let started = Instant::now();
    assert_eq!(import(&client, &line.repeat(150)).await.status, 200);
    assert!(started.elapsed() >= Duration::from_millis(1_900), "{:?}", started.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn too_many_blank_lines_are_refused() {
    let client = Client::new().await;
    let record = records(1);
    let blank = "\n".repeat(1_000);
    let response = import(&client, &format!("{record}{blank}{record}{blank}")).await;
    assert_eq!((response.status.as_u16(), &response.json()["imported"]), (200, &2.into()));
    let response = import(&client, &format!("{record}{blank} \t\r\n{record}")).await;
    assert_eq!(response.error(), (400, Code::InvalidBody));
    let problem = response.problem();
    assert!(
        problem.detail.starts_with("line 1002: more than 1000 blank lines"),
        "{}",
        problem.detail
    );
    assert_eq!(problem.pointer.as_deref(), Some("/1002"));
}
