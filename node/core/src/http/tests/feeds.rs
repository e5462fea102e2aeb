//! Tests of the change feed, `GET /changes`.

use std::time::Duration;

use http_body_util::BodyExt;
use kvfleet_api::tenant::Access;
use serde_json::json;

use super::*;
use crate::fixtures::limits;

/// Reads a streaming response line by line.
struct FeedStream {
    body: Body,
    text: String,
}

impl FeedStream {
    async fn open(client: &Client, path: &str, accept: &str) -> Self {
        let request = client.request("GET", path, &[("accept", accept)], "");
        let response = Arc::clone(&client.port).handle(request).await;
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()["content-type"], accept);
        FeedStream {
            body: response.into_body(),
            text: String::new(),
        }
    }

    /// Returns the next non-empty line, or `None` at the end of the stream.
    async fn line(&mut self) -> Option<String> {
        loop {
            if let Some((line, rest)) = self.text.split_once('\n') {
                let line = line.to_owned();
                let rest = rest.to_owned();
                self.text = rest;
                if !line.is_empty() {
                    return Some(line);
                }
                continue;
            }
            let part = tokio::time::timeout(TEST_TIMEOUT, self.body.frame()).await.unwrap()?;
            self.text += std::str::from_utf8(&part.unwrap().into_data().unwrap()).unwrap();
        }
    }

    async fn json(&mut self) -> Value {
        serde_json::from_str(&self.line().await.unwrap()).unwrap()
    }
}

/// Returns the type, key and revision of each change in the response.
fn events_of(response: &TestResponse) -> Vec<(String, String, u64)> {
    let text = |change: &Value, name: &str| change[name].as_str().unwrap().to_owned();
    let changes = response.json()["changes"].as_array().unwrap().clone();
    let events = changes
        .iter()
        .map(|change| (text(change, "type"), text(change, "key"), change["revision"].as_u64().unwrap()));
    events.collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_change_is_delivered_once_in_order() {
    let client = Client::new().await;
    let begin = client.run("GET changes?timeout=0s").await.json()["revision"].as_u64().unwrap();
    let text = [("content-type", "text/plain"), ("kv-meta-by", "me")];
    let first = client.call("PUT", "keys/a", &text, "1").await.revision();
    let second = client.call("PUT", "keys/a", &text, "2").await.revision();
    let third = client.put("b/c", "x").await.revision();
    client.call("DELETE", "keys/a", &[], "").await;
    client.call("DELETE", "keys/a", &[], "").await;
    let all = client.run(&format!("GET changes?since={begin}")).await;
    let event = |kind: &str, key: &str, revision| (kind.to_owned(), key.to_owned(), revision);
    assert_eq!(
        events_of(&all),
        [
            event("put", "a", first),
            event("put", "a", second),
            event("put", "b/c", third),
            event("delete", "a", third + 1)
        ]
    );
    assert_eq!(all.json()["revision"], third + 1);
    assert_eq!(all.header("cache-control"), Some("no-store"));
    let item = &all.json()["changes"][0]["item"];
    assert_eq!(
        (&item["value"], &item["revision"], &item["meta"]),
        (&json!("1"), &json!(first), &json!({"by": "me"})),
        "the record as written, not its current state"
    );
    assert_eq!(all.json()["changes"][3].get("item"), None);

    let rest = client.run(&format!("GET changes?since={first}&limit=1")).await;
    assert_eq!(
        (events_of(&rest), rest.json()["revision"].as_u64()),
        (vec![event("put", "a", second)], Some(second))
    );
    let part = client.run(&format!("GET changes?since={begin}&prefix=b/")).await;
    assert_eq!(events_of(&part), [event("put", "b/c", third)]);
    let time = all.json()["changes"][2]["time"].as_str().unwrap().to_owned();
    let later = events_of(&client.run(&format!("GET changes?since_time={time}")).await);
    assert!(
        later.ends_with(&[event("put", "b/c", third), event("delete", "a", third + 1)]),
        "{later:?}"
    );
    let small = client.run(&format!("GET changes?since={begin}&max_bytes=1")).await;
    assert_eq!(events_of(&small).len(), 1, "the first change is returned regardless of its size");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_poll_waits_for_a_matching_change() {
    let client = Client::new().await;
    let other = client.other_tenant().await;
    let now = client.run("GET changes?timeout=0s").await.json()["revision"].as_u64().unwrap();
    let waiting = {
        let client = client.clone();
        tokio::spawn(async move { client.run(&format!("GET changes?since={now}&prefix=a")).await })
    };
    while client.member.feeds.stats().subscribers == 0 {
        tokio::task::yield_now().await;
    }
    other.put("a", "not for you").await;
    client.put("b", "1").await;
    let put = client.put("a", "1").await;
    let response = tokio::time::timeout(Duration::from_secs(5), waiting).await.unwrap().unwrap();
    assert_eq!(events_of(&response), [("put".to_owned(), "a".to_owned(), put.revision())]);
    // An empty response still has the revision to resume from.
    let none = client.run(&format!("GET changes?since={now}&prefix=none&timeout=20ms")).await;
    assert_eq!(
        (events_of(&none).len(), none.json()["revision"].as_u64()),
        (0, Some(put.revision()))
    );
    let other_feed = other.run("GET changes?since=0&timeout=0s").await;
    assert_eq!(other_feed.json()["changes"].as_array().unwrap().len(), 1);
    assert_eq!(
        client.at_tenant("other").run("GET changes").await.error(),
        (403, Code::TenantForbidden)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn event_includes_a_value_that_the_update_kept() {
    let client = Client::new().await;
    let large = "v".repeat(5_000);
    let put = client
        .call("PUT", "keys/a", &[("content-type", "text/plain")], large.clone())
        .await
        .revision();
    client.call("PATCH", "keys/a?ttl=1h", &[], "").await;
    let all = client.run(&format!("GET changes?since={}", put - 1)).await.json();
    assert_eq!(
        (&all["changes"][0]["item"]["value"], &all["changes"][1]["item"]["value"]),
        (&json!(large), &json!(large))
    );
    assert_eq!(all["changes"][1]["item"]["ttl_seconds"], 3_600);
    client.put("a", "small").await;
    let all = client.run(&format!("GET changes?since={}", put - 1)).await.json();
    assert_eq!(all["changes"][0]["item"]["value"], json!(large));
    assert_eq!(
        all["changes"][1]["item"].get("value"),
        None,
        "omitted: the previous put has the same value"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compacted_start_revision_returns_410() {
    let client = Client::new().await;
    let directory = tempfile::tempdir().unwrap();
    let (mut history, feeds) = crate::changefeed::open(
        directory.path().to_owned(),
        crate::changefeed::HistoryLimits {
            bytes: 1 << 20,
            retention: None,
        },
        Box::new(client.member.app.views().clone()),
        0,
        0,
    );
    // Reset the history, as installing a snapshot does.
    let revision = client.put("a", "1").await.revision();
    crate::state::ChangeSink::reset(&mut history, revision, 0);
    let port = DataPort {
        app: client.member.app.clone().with_feeds(feeds),
        accounts: Accounts::new(client.member.app.clone()),
        auth: client.member.auth.clone(),
        metrics: RequestMetrics::default(),
        name: client.port.name.clone(),
        spans: None,
        relay: Arc::clone(&client.port.relay),
    };
    let client = Client {
        port: Arc::new(port),
        ..client
    };
    for path in ["changes?since=1", "changes?since_time=0"] {
        let compacted = client.run(&format!("GET {path}")).await;
        assert_eq!(compacted.error(), (410, Code::RevisionCompacted), "{path}");
        assert_eq!(compacted.problem().oldest_revision, Some(revision));
    }
    for (path, headers) in [
        ("changes?since=1", &[("accept", "application/x-ndjson")][..]),
        ("changes?since=1", &[("accept", "text/event-stream")]),
        ("changes?initial=true", &[("accept", "text/event-stream"), ("last-event-id", "1")]),
    ] {
        let compacted = client.call("GET", path, headers, "").await;
        assert_eq!(compacted.status, 410, "{headers:?}: {:?}", compacted.body);
        assert_eq!(compacted.problem().oldest_revision, Some(revision));
    }
    let retained = client.run(&format!("GET changes?since={revision}&timeout=0s")).await;
    assert_eq!(retained.json(), json!({"changes": [], "revision": revision}));
    let ahead = client.call("GET", "changes?since=999999", &[("kv-timeout", "50ms")], "").await;
    assert_eq!(ahead.error(), (503, Code::TooStale));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn feeds_per_tenant_are_limited() {
    let client = Client::new().await;
    let limits = limits(|limits| limits.max_feeds = 2);
    client.member.tenant("acme", 1, limits).await;
    let first = FeedStream::open(&client, "changes", "application/x-ndjson").await;
    let _second = FeedStream::open(&client, "changes", "text/event-stream").await;
    let refused = client.run("GET changes").await;
    assert_eq!(refused.limit_error(), (429, Code::TooManyFeeds, Some(2)));
    assert!(refused.header("retry-after").is_some());
    drop(first);
    assert_eq!(client.run("GET changes?timeout=0s").await.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn usage_reports_the_history_size() {
    let client = Client::new().await;
    let other = client.other_tenant().await;
    let usage = async |client: &Client| client.run("GET usage").await.json();
    assert_eq!(usage(&client).await["history"], json!({"used": 0}));
    for written in 1..20 {
        client.put("a", "1").await;
        let first = usage(&client).await;
        assert!(first["history"]["used"].as_u64() >= Some(written * 50), "{first}");
        assert_eq!(usage(&client).await, first, "nothing was written between them");
    }
    assert_eq!(usage(&other).await["history"], json!({"used": 0}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn event_stream_resumes_from_last_event_id() {
    let client = Client::new().await;
    let mut stream = FeedStream::open(&client, "changes", "text/event-stream").await;
    let begin = stream.line().await.unwrap();
    assert!(begin.starts_with("id: "), "{begin}");
    assert!(stream.line().await.unwrap().contains("\"bookmark\""));
    let pretty = "{\n  \"n\": 1.0\r\n}";
    let first = client
        .call("PUT", "keys/a", &[("content-type", "application/json")], pretty)
        .await
        .revision();
    assert_eq!(stream.line().await.unwrap(), format!("id: {first}"));
    let data = stream.line().await.unwrap();
    let change: Value = serde_json::from_str(data.strip_prefix("data: ").unwrap()).unwrap();
    assert_eq!((&change["type"], &change["item"]["value"]), (&json!("put"), &json!({"n": 1.0})));
    assert!(data.contains("1.0"), "as it was sent: {data}");
    drop(stream);
    let second = client.put("a", "2").await.revision();
    let resume = [("accept", "text/event-stream"), ("last-event-id", &*first.to_string())];
    let request = client.request("GET", "changes?initial=true", &resume, "");
    let mut stream = FeedStream {
        body: Arc::clone(&client.port).handle(request).await.into_body(),
        text: String::new(),
    };
    assert_eq!(stream.line().await.unwrap(), format!("id: {first}"), "a bookmark");
    stream.line().await;
    assert_eq!(stream.line().await.unwrap(), format!("id: {second}"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_can_start_with_the_current_records() {
    let client = Client::new().await;
    for key in ["a", "b", "c"] {
        client.put(key, "1").await;
    }
    client.call("DELETE", "keys/b", &[], "").await;
    let mut stream = FeedStream::open(&client, "changes?initial=true", "application/x-ndjson").await;
    for key in ["a", "c"] {
        let record = stream.json().await;
        assert_eq!(
            (&record["type"], &record["key"], &record["item"]["value"]),
            (&json!("put"), &json!(key), &json!("1"))
        );
    }
    let bookmark = stream.json().await;
    assert_eq!(bookmark["type"], "bookmark");
    let put = client.put("b", "2").await.revision();
    let change = stream.json().await;
    assert_eq!((&change["key"], change["revision"].as_u64()), (&json!("b"), Some(put)));
    let lines = [("accept", "application/x-ndjson")];
    for (path, headers, pointer) in [
        ("changes?initial=true", &[][..], "initial"),
        ("changes?initial=true&since=1", &lines[..], "initial"),
        ("changes?limit=5", &lines[..], "limit"),
        ("changes?limit=5000", &[][..], "limit"),
        ("changes?timeout=31s", &[][..], "timeout"),
        ("changes?since=1&since_time=0", &[][..], "since_time"),
        ("changes?start=a", &[][..], "start"),
    ] {
        let refused = client.call("GET", path, headers, "").await;
        assert_eq!(refused.error(), (400, Code::InvalidParameter), "{path}");
        assert_eq!(refused.problem().pointer.as_deref(), Some(pointer));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn feed_ends_on_suspension_and_on_drain() {
    let client = Client::new().await;
    let other = client.other_tenant().await;
    let mut suspended = FeedStream::open(&client, "changes", "application/x-ndjson").await;
    let mut drained = FeedStream::open(&other, "changes", "application/x-ndjson").await;
    assert_eq!(suspended.json().await["type"], "bookmark");
    assert_eq!(drained.json().await["type"], "bookmark");
    let put = client.put("a", "1").await.revision();
    assert_eq!(suspended.json().await["revision"], put);
    let limits = limits(|limits| limits.access = Access::Suspended);
    client.member.tenant("acme", 1, limits).await;
    let end = suspended.json().await;
    assert_eq!((&end["type"], &end["problem"]["code"]), (&json!("end"), &json!("tenant-suspended")));
    assert!(end["revision"].as_u64() >= Some(put));
    assert_eq!(suspended.line().await, None);
    client.member.feeds.close();
    let end = drained.json().await;
    assert_eq!((&end["type"], &end["problem"]["code"]), (&json!("end"), &json!("draining")));
    assert_eq!(drained.line().await, None);
    assert_eq!(other.run("GET changes").await.error(), (503, Code::Draining));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn interrupted_initial_records_offer_no_resume_point() {
    let client = Client::new().await;
    for key in ["a", "b", "c"] {
        // Each record fills one chunk of the stream.
        client.call("PUT", &format!("keys/{key}"), &[], "v".repeat(60_000)).await;
    }
    let mut events = FeedStream::open(&client, "changes?initial=true", "text/event-stream").await;
    let mut lines = FeedStream::open(&client, "changes?initial=true", "application/x-ndjson").await;
    let mut unread = FeedStream::open(&client, "changes?initial=true", "application/x-ndjson").await;
    assert!(events.line().await.unwrap().starts_with("data: "));
    let first = lines.json().await;
    let limits = limits(|limits| limits.access = Access::Suspended);
    client.member.tenant("acme", 1, limits).await;
    let event = events.line().await.unwrap();
    let data = event.strip_prefix("data: ").unwrap_or_else(|| panic!("not a data line: {event}"));
    for end in [serde_json::from_str(data).unwrap(), lines.json().await, unread.json().await] {
        assert_eq!((&end["type"], end.get("revision")), (&json!("end"), None), "{end}");
        assert_eq!(end["initial"], true);
    }
    assert_eq!(events.line().await, None);
    assert_eq!((&first["key"], &first["initial"]), (&json!("a"), &json!(true)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_over_an_expired_record_is_preceded_by_its_expire() {
    let client = Client::new().await;
    let rare_sweeps = kvfleet_api::admin::Settings {
        sweep_interval_ms: 3_600_000,
        ..Default::default()
    };
    client.member.settings(rare_sweeps).await;
    let begin = client.put("live", "1").await.revision();
    let write = async |ttl: &str| {
        let operations = json!([
            {"op": "create", "key": "lock", "value": "v", "ttl": ttl},
            {"op": "add", "key": "counter", "add": 1, "ttl": ttl},
            {"op": "push", "key": "list", "values": ["x"], "ttl": ttl},
        ]);
        client.post("batch", json!({"ops": operations})).await.status
    };
    assert_eq!(write("1s").await, 200);
    let rewritten = async { while write("1h").await != 200 {} };
    tokio::time::timeout(TEST_TIMEOUT, rewritten).await.unwrap();
    client.put("live", "2").await;

    let all = events_of(&client.run(&format!("GET changes?since={begin}")).await);
    let types = |key: &str| -> Vec<&str> { all.iter().filter(|event| event.1 == key).map(|event| event.0.as_str()).collect() };
    for key in ["lock", "counter", "list"] {
        assert_eq!(types(key), ["put", "expire", "put"], "{key}");
    }
    assert_eq!(types("live"), ["put"]);
    assert!(all.is_sorted_by_key(|change| change.2), "{all:?}");
    assert_eq!(
        client
            .member
            .app
            .latest_view()
            .change_counts()
            .get(crate::state::ChangeKind::Expire),
        3
    );
    // A consumer that stops after any event and resumes from its revision misses nothing.
    for (position, (.., revision)) in all.iter().enumerate() {
        let rest = events_of(&client.run(&format!("GET changes?since={revision}&timeout=0s")).await);
        assert!(rest.ends_with(&all[position + 1..]), "after {revision}: {rest:?}");
    }
    for limit in [1, 2, 3] {
        let mut paged = Vec::new();
        let mut since = begin;
        while paged.len() < all.len() {
            let page = client.run(&format!("GET changes?since={since}&limit={limit}&timeout=0s")).await;
            assert!((1..=limit.max(2)).contains(&events_of(&page).len()), "{:?}", page.body);
            paged.extend(events_of(&page));
            since = page.json()["revision"].as_u64().unwrap();
        }
        assert_eq!(paged, all, "limit={limit}");
    }
    let mut stream = FeedStream::open(&client, &format!("changes?since={begin}"), "application/x-ndjson").await;
    assert_eq!(stream.json().await["type"], "bookmark");
    for (kind, key, _) in &all {
        let change = stream.json().await;
        assert_eq!((&change["type"], &change["key"]), (&json!(kind), &json!(key)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_escape_unicode_line_separators() {
    let client = Client::new().await;
    let text = "a\u{2028}b\u{2029}c\u{85}d\u{2027}\u{a0}";
    let begin = client.put("z", "1").await.revision();
    let record = json!({"key": text, "value": {"text": text}, "meta": {"note": text}});
    assert_eq!(client.post("keys", record).await.status, 201);
    for accept in ["application/x-ndjson", "text/event-stream"] {
        for path in ["changes?initial=true".to_owned(), format!("changes?since={begin}")] {
            let mut stream = FeedStream::open(&client, &path, accept).await;
            let mut line = String::new();
            while !line.contains("\"put\"") {
                line = stream.line().await.unwrap();
            }
            assert!(!line.contains(['\u{2028}', '\u{2029}', '\u{85}']), "{accept} {path}: {line}");
            let change: Value = serde_json::from_str(line.trim_start_matches("data: ")).unwrap();
            let item = &change["item"];
            for found in [&change["key"], &item["value"]["text"], &item["meta"]["note"]] {
                assert_eq!(found, text);
            }
        }
    }
}
