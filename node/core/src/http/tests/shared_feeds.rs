//! Tests of feeds that share the encodings of their events.

use kvfleet_api::access::{Permissions, Rule};
use serde_json::json;
use tokio::time::Instant;

use super::{credentials::TestTenant, *};
use crate::{
    app::{Feed, FeedStart, tests::RevisionFormat},
    changefeed::{self, HistoryLimits, KeyFilter, ReadLimits},
    state::{Change, ChangeBatch, ChangeKind, ChangeSink as _},
};

const NDJSON: &str = "application/x-ndjson";
const SSE: &str = "text/event-stream";
const LIMITS: ReadLimits = ReadLimits {
    changes: 1_000,
    bytes: 64 << 10,
};

async fn open_feed(client: &Client, since: u64) -> Feed {
    let principal = client.own_principal();
    let deadline = Instant::now() + TEST_TIMEOUT;
    let opened = client
        .member
        .app
        .open_feed(&principal, "acme", KeyFilter::all(), FeedStart::Revision(since), deadline);
    opened.await.unwrap()
}

/// Writes 300 records, more than a page may encode on an async thread. Returns the revisions before and after them.
async fn write_records(client: &Client) -> (u64, u64) {
    let since = client.put("first", "v").await.revision();
    for batch in 0..6 {
        let puts = (0..50).map(|number| json!({"op": "put", "key": format!("k{batch}-{number}"), "value": "v"}));
        assert_eq!(client.post("batch", json!({"ops": puts.collect::<Vec<_>>()})).await.status, 200);
    }
    (since, client.member.app.latest_view().revision())
}

/// Reads a feed up to `end`, and returns the revisions of its events.
async fn follow(feed: &mut Feed, end: u64, limits: ReadLimits, format: &RevisionFormat) -> Vec<u64> {
    let mut revisions = Vec::new();
    while feed.through() < end {
        let page = feed.next(limits, Instant::now() + TEST_TIMEOUT, format).await.unwrap();
        assert!(page.bytes <= limits.bytes && page.events.len() <= limits.changes);
        revisions.extend(format.revisions(&page));
    }
    revisions
}

/// Returns the text of a feed up to the change of a key that ends with `last`, without bookmarks.
async fn feed_text(client: &Client, query: &str, accept: &str) -> String {
    let request = client.request("GET", &format!("changes?{query}"), &[("accept", accept)], "");
    let response = Arc::clone(&client.port).handle(request).await;
    assert_eq!(response.status(), 200);
    let mut body = response.into_body();
    let mut text = String::new();
    let deadline = tokio::time::Instant::now() + TEST_TIMEOUT;
    while !text.contains("last\"") {
        let frame = tokio::time::timeout_at(deadline, body.frame()).await.unwrap();
        let chunk = frame.unwrap().unwrap().into_data().unwrap();
        let chunk = std::str::from_utf8(&chunk).unwrap();
        if !chunk.contains("\"type\":\"bookmark\"") {
            text += chunk;
        }
        assert!(
            !(query.ends_with("prefix=a/") && text.contains("\"b/")),
            "a key outside the prefix: {text}"
        );
    }
    text
}

#[tokio::test]
async fn idle_feed_needs_no_history_of_other_keys() {
    let client = Client::new().await;
    let app = &client.member.app;
    let start = app.latest_view().revision();
    // This history keeps only the latest batch.
    let directory = tempfile::tempdir().unwrap();
    let limits = HistoryLimits { bytes: 0, retention: None };
    let (mut history, feeds) = changefeed::open(directory.path().to_owned(), limits, Box::new(app.views().clone()), start, 0);
    feeds.set_cache_bytes(0);
    let app = app.clone().with_feeds(feeds);
    let principal = client.own_principal();
    let deadline = Instant::now() + TEST_TIMEOUT;
    let opened = app.open_feed(&principal, "acme", KeyFilter::Key("own".into()), FeedStart::Now, deadline);
    let mut feed = opened.await.unwrap();
    feed.probe().await.unwrap();

    for (key, revision) in ["a", "b", "c", "own"].into_iter().zip(start + 1..) {
        let change = Change {
            tenant: feed.admission().tenant().id,
            key: key.into(),
            revision,
            time_ms: 0,
            kind: ChangeKind::Delete,
            header: Bytes::new(),
            value: None,
            replaces_expired: false,
        };
        history.prepare(ChangeBatch {
            before: revision - 1,
            after: revision,
            time_ms: 0,
            changes: vec![change],
            deleted_tenants: Vec::new(),
        });
        history.publish();
    }

    let format = RevisionFormat::default();
    let revisions = feed.next(LIMITS, deadline, &format).await.map(|page| format.revisions(&page));
    assert_eq!(revisions.ok(), Some(vec![start + 4]));
}

#[tokio::test]
async fn feeds_encode_each_change_once_from_memory_and_from_files() {
    for cache_bytes in [8 << 20, 0] {
        let client = Client::new().await;
        client.member.feeds.set_cache_bytes(cache_bytes);
        let (since, end) = write_records(&client).await;
        let mut feeds = Vec::new();
        for _ in 0..20 {
            feeds.push(open_feed(&client, since).await);
        }
        let format = RevisionFormat::default();
        for (number, feed) in feeds.iter_mut().enumerate() {
            // The pages of each feed end at other changes.
            let limits = ReadLimits {
                changes: LIMITS.changes >> (number % 6),
                bytes: LIMITS.bytes >> (number % 8),
            };
            assert_eq!(follow(feed, end, limits, &format).await, Vec::from_iter(since + 1..=end));
        }
        assert_eq!(format.encodings(), 300, "with a cache of {cache_bytes} bytes");
    }
}

#[tokio::test]
async fn single_feed_stores_no_encodings() {
    let client = Client::new().await;
    let (since, end) = write_records(&client).await;
    let format = RevisionFormat::default();
    for _ in 0..2 {
        follow(&mut open_feed(&client, since).await, end, LIMITS, &format).await;
    }
    assert_eq!(format.encodings(), 600);
}

#[tokio::test]
async fn page_of_shared_events_holds_its_memory_until_it_is_dropped() {
    let client = Client::new().await;
    let (since, _) = write_records(&client).await;
    let mut feeds = [open_feed(&client, since).await, open_feed(&client, since).await];
    let app = &client.member.app;
    let format = RevisionFormat::default();
    for feed in &mut feeds {
        let page = feed.next(LIMITS, Instant::now() + TEST_TIMEOUT, &format).await.unwrap();
        assert!(page.bytes > crate::app::UNTRACKED_BYTES);
        assert_eq!(app.memory_held(), page.bytes);
        drop(page);
        assert_eq!(app.memory_held(), 0);
    }
}

#[tokio::test]
async fn shared_events_equal_unshared_ones_in_every_format() {
    let client = Client::new().await;
    let (since, _) = write_records(&client).await;
    let json = [("content-type", "application/json")];
    let text = [("content-type", "text/plain")];
    client.call("PUT", "keys/json?ttl=1h", &json, "{\n  \"n\": 1.0\r\n}").await;
    client.call("PUT", "keys/text", &text, "a\u{2028}\u{1}\"").await;
    client.call("PUT", "keys/bytes", &[], vec![0xff; 2_000]).await;
    for length in [100_000, 400_000] {
        let put = client.call("PUT", "keys/large", &text, "v".repeat(length)).await;
        assert!(put.status.is_success());
    }
    client.call("PATCH", "keys/bytes?ttl=1h", &[], "").await;
    client.call("DELETE", "keys/text", &[], "").await;
    client.put("last", "v").await;
    let read_all = async || {
        let poll = format!("since={since}&limit=1000&max_bytes=1000000");
        let short_poll = client.run(&format!("GET changes?since={since}&max_bytes=5000")).await;
        [
            String::from_utf8(short_poll.body.to_vec()).unwrap(),
            feed_text(&client, &poll, "application/json").await,
            feed_text(&client, &format!("since={since}"), NDJSON).await,
            feed_text(&client, &format!("since={since}"), SSE).await,
        ]
    };
    let unshared = Box::pin(read_all()).await;
    assert_eq!(unshared[2].lines().count(), 308);
    let _other_feed = open_feed(&client, since).await;
    for round in ["encoding", "reusing"] {
        assert!(Box::pin(read_all()).await == unshared, "{round}");
    }
}

#[tokio::test]
async fn poll_fills_max_bytes_without_exceeding_it() {
    let client = Client::new().await;
    let (since, _) = write_records(&client).await;
    // A change takes less than 300 bytes, so these limits cover every remainder.
    for max_bytes in (600..900).step_by(10).chain([20_000]) {
        let query = format!("GET changes?since={since}&limit=1000&max_bytes={max_bytes}");
        let length = client.run(&query).await.body.len();
        assert!((max_bytes - 400..=max_bytes).contains(&length), "{length} of {max_bytes}");
    }
}

#[tokio::test]
async fn value_that_was_read_from_the_store_is_not_shared() {
    let client = Client::new().await;
    let since = client.call("PUT", "keys/a", &[], "v".repeat(5_000)).await.revision();
    client.call("PATCH", "keys/a?ttl=1h", &[], "").await;
    let _other_feed = open_feed(&client, since).await;
    let has_value = async || {
        let page = client.run(&format!("GET changes?since={since}")).await.json();
        page["changes"][0]["item"].get("value").is_some()
    };
    assert!(Box::pin(has_value()).await);
    client.put("a", "small").await;
    assert!(!Box::pin(has_value()).await);
}

#[tokio::test]
async fn shared_events_stay_within_the_tenant_prefix_and_permissions() {
    let (tenant, _) = TestTenant::start(Vec::new()).await;
    let admin = &tenant.admin;
    let other = tenant.admin.other_tenant().await;
    let (reader, token_id) = tenant.issue(&Permissions::rules([Rule::read("a/")])).await;
    let since = tenant.revision();
    let _other_feed = open_feed(&tenant.own(), since).await;
    for key in ["a/1", "b/1", "a/2", "b/2", "a/last"] {
        admin.put(key, "acme").await;
        other.put(key, "other").await;
    }
    let records = async |client: &Client, prefix: &str| {
        let text = Box::pin(feed_text(client, &format!("since={since}&prefix={prefix}"), NDJSON)).await;
        let items = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["item"].take());
        Value::from_iter(items.map(|item| json!([item["key"], item["value"]])))
    };
    assert_eq!(records(admin, "").await.as_array().unwrap().len(), 5);
    for (client, value) in [(&reader, "acme"), (&other, "other")] {
        assert_eq!(
            records(client, "a/").await,
            json!([["a/1", value], ["a/2", value], ["a/last", value]])
        );
    }

    let request = reader.request("GET", &format!("changes?since={since}&prefix=a/"), &[("accept", NDJSON)], "");
    let unread = Arc::clone(&reader.port).handle(request).await;
    assert_eq!(admin.run(&format!("DELETE tokens/{token_id}")).await.status, 204);
    let body = tokio::time::timeout(TEST_TIMEOUT, unread.into_body().collect()).await;
    let text = String::from_utf8(body.unwrap().unwrap().to_bytes().to_vec()).unwrap();
    assert!(text.contains("token-invalid") && !text.contains("a/1"), "{text}");
}
