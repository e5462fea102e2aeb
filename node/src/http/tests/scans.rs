//! Tests of paginated scans.

use super::*;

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
        let (mut all, mut query) = (Vec::new(), base.clone());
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
    let long = format!("prefix={}", "p".repeat(2_049));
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
    let (mut pages, mut query) = (Vec::new(), "max_bytes=8000000".to_owned());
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
    let head = client.run("HEAD keys?limit=3").await;
    let length: usize = head.header("content-length").unwrap().parse().unwrap();
    assert_eq!((length, head.body.len()), (scan("limit=3").await.body.len(), 0));
}
