//! Tests of requests for a range of keys: range deletes and paginated scans.

use kvfleet_api::{
    range::{RangeDeleted, RangeLeft},
    tenant::bounds::BATCH_OPERATIONS,
};
use serde_json::json;

use super::*;
use crate::fixtures::limits;

impl Client {
    async fn delete_range(&self, query: &str) -> (u16, RangeDeleted) {
        let response = self.run(&format!("DELETE keys?{query}")).await;
        let result: RangeDeleted = serde_json::from_slice(&response.body).unwrap_or_else(|_| panic!("{:?}", response.body));
        let header = response.header("kv-revision").map(|revision| revision.parse().unwrap());
        assert_eq!(header, result.revision);
        assert_eq!(response.header("location"), result.progress.as_deref());
        (response.status.as_u16(), result)
    }

    async fn count(&self) -> u64 {
        self.run("GET keys?count=true").await.json()["count"].as_u64().unwrap()
    }

    async fn fill(&self, prefix: &str, count: usize) {
        let keys: Vec<_> = (0..count).map(|n| format!("{prefix}{n:05}")).collect();
        for keys in keys.chunks(BATCH_OPERATIONS) {
            let puts: Vec<_> = keys.iter().map(|key| json!({"op": "put", "key": key, "value": "v"})).collect();
            assert_eq!(self.post("batch", json!({"ops": puts})).await.status, 200);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_with_the_prefix_are_deleted() {
    let client = Client::new().await;
    client.fill("a/", 1_000).await;
    client.put("b", "v").await;
    let before = client.member.app.latest_view().revision();

    let (status, dry_run) = client.delete_range("prefix=a/&dry_run=true").await;
    assert_eq!((status, dry_run.would_delete, dry_run.deleted), (200, Some(1_000), None));
    assert_eq!((client.count().await, client.member.app.latest_view().revision()), (1_001, before));

    let (status, result) = client.delete_range("prefix=a/&ack=all").await;
    let revision = Some(before + 1);
    let deleted = Some(1_000);
    assert_eq!(
        (status, result),
        (
            200,
            RangeDeleted {
                deleted,
                revision,
                ..RangeDeleted::default()
            }
        )
    );
    assert_eq!(client.usage().await, (2, 1));
    let (status, none) = client.delete_range("prefix=a/").await;
    assert_eq!((status, none.deleted, none.revision), (200, Some(0), None));

    // A single `key=` deletes one record and is not a range delete.
    let one = client.run("DELETE keys?key=b").await;
    assert_eq!((one.status.as_u16(), one.header("kv-existed")), (204, Some("true")));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_range_is_hidden_immediately_and_later_writes_survive() {
    const KEYS: usize = 3_000;
    let client = Client::with_limits(limits(|limits| limits.quota_keys = KEYS as u64)).await;
    client.fill("a/", KEYS).await;
    let (status, result) = client.delete_range("all=true").await;
    assert_eq!((status, result.deleted), (202, None));
    assert_eq!(client.count().await, 0);
    let found = client.get(&format!("a/{:05}", KEYS - 1)).await;
    assert_eq!(found.error(), (404, Code::KeyNotFound));
    // The last record is hidden, so a put creates a new one.
    assert_eq!(client.put(&format!("a/{:05}", KEYS - 1), "new").await.status, 201);

    let progress = result.progress.unwrap();
    let finished = async {
        loop {
            let response = client.run(&format!("GET {progress}")).await;
            let RangeLeft { left, more } = serde_json::from_slice(&response.body).unwrap();
            assert!(left <= KEYS as u64 && !more);
            if left == 0 {
                break;
            }
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, finished).await.unwrap();
    assert_eq!(client.count().await, 1);
    assert_eq!(client.get(&format!("a/{:05}", KEYS - 1)).await.body.as_ref(), b"new");
}

/// Hidden records do not block writes: a write that needs their quota has some of them reaped first.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenant_at_its_quota_can_write_after_a_range_delete() {
    const KEYS: usize = 3_000;
    let client = Client::with_limits(limits(|limits| limits.quota_keys = KEYS as u64)).await;
    client.fill("a/", KEYS).await;
    assert_eq!(client.put("b", "v").await.error(), (403, Code::KeyCountExceeded));
    assert_eq!(client.delete_range("prefix=a/").await.0, 202);
    client.fill("b/", KEYS).await;
    assert_eq!(client.count().await, KEYS as u64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ambiguous_or_unauthorized_range_delete_is_refused() {
    let client = Client::new().await;
    client.put("a", "v").await;
    for (query, pointer) in [
        ("", "all"),
        ("prefix=", "all"),
        ("prefix=&all=false", "all"),
        ("dry_run=true", "all"),
        ("prefix=a&all=true", "all"),
        ("prefix=a&start=b", "start"),
        ("prefix=a&key=a", "prefix"),
        ("prefix=a&dry_run", "dry_run"),
    ] {
        let problem = client.run(&format!("DELETE keys?{query}")).await.problem();
        assert_eq!((problem.status, problem.code), (400, Code::InvalidParameter), "{query}");
        assert_eq!(problem.pointer.as_deref(), Some(pointer), "{query}");
    }
    let conditional = client.call("DELETE", "keys?prefix=a", &[("if-match", "*")], "").await;
    assert_eq!(conditional.error(), (400, Code::InvalidParameter));
    let reader = client.with_claims(|claims| claims.scope = "read".to_owned());
    for query in ["prefix=a", "prefix=a&dry_run=true"] {
        let refused = reader.run(&format!("DELETE keys?{query}")).await;
        assert_eq!(refused.error(), (403, Code::ScopeMissing));
    }
    assert_eq!(
        client.at_tenant("other").run("DELETE keys?prefix=a").await.error(),
        (403, Code::TenantForbidden)
    );
    assert_eq!(client.run("GET deletions/x").await.error(), (404, Code::RouteNotFound));
    assert_eq!(client.count().await, 1);
}

fn keys(page: &Value) -> Vec<&str> {
    let items = page["items"].as_array().unwrap();
    items.iter().map(|item| item["key"].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn range_is_paginated_in_bytewise_order() {
    let client = Client::new().await;
    for key in ["b", "a/2", "a/10", "a/1", "a%2Fz", "A", "%C3%BC", "a/"] {
        let path = format!("keys/{key}");
        let put = client.call("PUT", &path, &[("content-type", "text/plain")], "v");
        assert_eq!(put.await.status, 201);
    }
    let scan = async |query: &str| client.run(&format!("GET keys?{query}")).await.json();
    assert_eq!(keys(&scan("").await), ["A", "a/", "a/1", "a/10", "a/2", "a/z", "b", "ü"]);
    assert_eq!(keys(&scan("prefix=a/").await), ["a/", "a/1", "a/10", "a/2", "a/z"]);
    assert_eq!(keys(&scan("start=a/10&end=b").await), ["a/10", "a/2", "a/z"]);
    assert_eq!(keys(&scan("start_after=a/2&reverse=true&prefix=a").await), ["a/10", "a/1", "a/"]);
    assert_eq!(keys(&scan("prefix=nothing").await), [""; 0]);

    for reverse in [false, true] {
        let base = format!("prefix=a/&limit=2&reverse={reverse}");
        let mut all = Vec::new();
        let mut query = base.clone();
        loop {
            let page = scan(&query).await;
            assert!(keys(&page).len() <= 2);
            all.extend(keys(&page).iter().map(|key| (*key).to_owned()));
            match page["cursor"].as_str() {
                Some(cursor) => query = format!("{base}&cursor={cursor}"),
                None => break,
            }
        }
        let mut expected = ["a/", "a/1", "a/10", "a/2", "a/z"];
        if reverse {
            expected.reverse();
        }
        assert_eq!(all, expected);
    }
    let page = scan("limit=1").await;
    let first = &page["items"][0];
    assert_eq!((first["value"].as_str(), first["kind"].as_str()), (Some("v"), Some("string")));
    assert_eq!(page["revision"].as_u64(), Some(client.member.app.latest_view().revision()));
    let short = scan("limit=1&keys_only=true").await;
    assert_eq!((short["items"][0].get("value"), short["items"][0].get("meta")), (None, None));
    assert!(short["items"][0]["revision"].as_u64().is_some());
    // The byte limit applies, but the first record is always returned.
    assert_eq!(keys(&scan("max_bytes=1").await), ["A"]);

    let cursor = page["cursor"].as_str().unwrap();
    let refused = async |query: &str| client.run(&format!("GET keys?{query}")).await.limit_error();
    let bad_cursor = (400, Code::InvalidCursor, None);
    assert_eq!(refused(&format!("prefix=b&cursor={cursor}")).await, bad_cursor);
    assert_eq!(refused("cursor=nonsense").await, bad_cursor);
    assert_eq!(refused("limit=1001").await, (400, Code::InvalidParameter, Some(1_000)));
    for query in [
        "limit=0",
        "limit=x",
        "limit=-1",
        "max_bytes=8388609",
        "reverse",
        "keys_only=2",
        "delimiter=",
        "count=10",
        "dry_run=true",
        "consistency=weak",
        "max_staleness=1s",
        "key=a&prefix=b",
    ] {
        assert_eq!(refused(query).await.1, Code::InvalidParameter, "{query}");
    }
    let long = format!("prefix={}", "p".repeat(8_193));
    assert_eq!(refused(&long).await.1, Code::InvalidParameter);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_settings_set_page_size_and_max_timeout() {
    let client = Client::new().await;
    for key in ["a", "b", "c"] {
        client.put(key, "1").await;
    }
    let settings = kvfleet_api::admin::Settings {
        generation: 1,
        scan_items: 2,
        max_request_timeout_ms: 2_000,
        request_timeout_ms: 2_000,
        ..Default::default()
    };
    client.member.settings(settings).await;
    assert_eq!(keys(&client.run("GET keys").await.json()), ["a", "b"]);
    let with_timeout = async |timeout: &str| client.call("GET", "keys/a", &[("kv-timeout", timeout)], "").await;
    assert_eq!(
        with_timeout("2001ms").await.limit_error(),
        (400, Code::InvalidParameter, Some(2_000))
    );
    assert_eq!(with_timeout("2s").await.status, 200);
}

/// A control character is one byte in a value and six in JSON.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn max_bytes_counts_keys_values_and_metadata_and_the_json_has_its_own_limit() {
    let client = Client::new().await;
    for key in ["a", "b", "c", "d", "e"] {
        let path = format!("keys/{key}");
        let put = client.call(
            "PUT",
            &path,
            &[("content-type", "text/plain"), ("kv-meta-x", "y")],
            vec![1; 800_000],
        );
        assert_eq!(put.await.status, 201);
    }
    let scan = async |query: &str| client.call("GET", &format!("keys?{query}"), &[("kv-timeout", "60s")], "").await;
    let mut pages = Vec::new();
    let mut query = "max_bytes=8000000".to_owned();
    loop {
        let page = scan(&query).await;
        assert_eq!(page.header("content-type"), Some("application/json"));
        let page = page.json();
        pages.push(keys(&page).join(" "));
        let Some(cursor) = page["cursor"].as_str() else { break };
        query = format!("max_bytes=8000000&cursor={cursor}");
    }
    assert_eq!(pages, ["a b", "c d", "e"], "three records have more than 12 MiB of JSON");
    assert_eq!(keys(&scan("max_bytes=1600006").await.json()), ["a", "b"]);
    assert_eq!(keys(&scan("max_bytes=1600005").await.json()), ["a"]);
    assert_eq!(keys(&scan("max_bytes=4&keys_only=true").await.json()), ["a", "b", "c", "d"]);
    let head = client.call("HEAD", "keys?limit=3", &[("kv-timeout", "60s")], "").await;
    let length: usize = head.header("content-length").unwrap().parse().unwrap();
    assert_eq!((length, head.body.len()), (scan("limit=3").await.body.len(), 0));
}
