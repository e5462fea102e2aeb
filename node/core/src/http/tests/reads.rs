//! Tests of multi-key reads, and of scans with a delimiter or a count.

use std::collections::BTreeSet;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;

use super::*;

/// Writes `value` to every key, 1,000 keys per batch.
async fn fill(client: &Client, keys: &[String], value: &str) {
    for chunk in keys.chunks(1_000) {
        let ops: Vec<_> = chunk.iter().map(|key| json!({"op": "put", "key": key, "value": value})).collect();
        assert_eq!(client.post("batch", json!({"ops": ops})).await.status, 200);
    }
}

fn strings(response: &Value, list: &str, field: &str) -> Vec<String> {
    let items = response[list].as_array().unwrap_or_else(|| panic!("no {list}: {response}"));
    items.iter().map(|item| item[field].as_str().unwrap().to_owned()).collect()
}

/// Returns all pages of a scan by following its cursors.
async fn pages(client: &Client, query: &str) -> Vec<Value> {
    let mut pages = Vec::new();
    let mut cursor = String::new();
    loop {
        let page = client.run(&format!("GET keys?{query}{cursor}")).await.json();
        let next = page["cursor"].as_str().map(|next| format!("&cursor={next}"));
        pages.push(page);
        assert!(pages.len() < 1_000, "{query} does not end");
        match next {
            Some(next) => cursor = next,
            None => return pages,
        }
    }
}

fn count(pages: &[Value]) -> u64 {
    pages.iter().map(|page| page["count"].as_u64().unwrap()).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn multi_get_keeps_request_order_and_omits_absent_keys() {
    let client = Client::new().await;
    for key in ["a", "b", "c%2Fd"] {
        client.put(key, "v").await;
    }
    let reader = client.with_claims(|claims| claims.scope = "read".into());
    let by_query = reader.run("GET keys?key=c/d&key=none&key=a&key=c/d").await.json();
    let by_body = reader.post("batch/get", json!({"keys": ["c/d", "none", "a", "c/d"]})).await.json();
    assert_eq!(strings(&by_query, "items", "key"), ["c/d", "a", "c/d"]);
    assert_eq!(by_query["revision"].as_u64(), Some(client.member.app.latest_view().revision()));
    assert_eq!((&by_query, by_query.get("left")), (&by_body, None));
    let encoded = reader.run("GET keys?key=Yg&key=YQ&key_encoding=base64url&consistency=any").await;
    assert_eq!(strings(&encoded.json(), "items", "key"), ["b", "a"]);
    assert!(encoded.header("kv-staleness-ms").is_some());
    assert_eq!(
        reader.run("GET keys?key=a").await.body,
        "v",
        "a single key returns the plain record"
    );
    let none = reader.post("batch/get", json!({"keys": []})).await.json();
    assert_eq!(none["items"], json!([]));

    // Keys that do not fit are listed in `left` and can be requested again.
    let mut left = json!(["b", "none", "a", "c/d"]);
    let mut returned = Vec::new();
    while left.is_array() {
        let page = reader.post("batch/get?max_bytes=1", json!({"keys": left})).await.json();
        returned.extend(strings(&page, "items", "key"));
        left = page["left"].clone();
    }
    assert_eq!(returned, ["b", "a", "c/d"]);

    let writer = client.with_claims(|claims| claims.scope = "write".into());
    let refused = writer.post("batch/get", json!({"keys": ["a"]})).await;
    assert_eq!(refused.error(), (403, Code::ScopeMissing));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn multi_get_reads_one_revision() {
    let client = Client::new().await;
    let keys: Vec<_> = (0..100).map(|number| format!("k{number}")).collect();
    fill(&client, &keys, "0").await;
    let other = client.clone();
    let written = keys.clone();
    let writer = tokio::spawn(async move {
        for round in 1..=50 {
            fill(&other, &written, &round.to_string()).await;
        }
    });
    let query = format!("GET keys?key={}", keys.join("&key="));
    let mut observed = BTreeSet::new();
    while !writer.is_finished() {
        for response in [client.run(&query).await, client.post("batch/get", json!({"keys": keys})).await] {
            let values = strings(&response.json(), "items", "value");
            let distinct: BTreeSet<_> = values.iter().cloned().collect();
            assert_eq!((values.len(), distinct.len()), (100, 1), "{distinct:?}");
            observed.extend(distinct);
        }
    }
    writer.await.unwrap();
    assert!(observed.len() > 2, "nothing was written between the reads: {observed:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn multi_get_enforces_limits_and_points_to_errors() {
    let client = Client::new().await;
    client.put("k", "v").await;
    let body = |count: usize| json!({"keys": vec!["k"; count]});
    let query = |count: usize| format!("GET keys?{}", vec!["key=k"; count].join("&"));
    let too_many = (413, Code::BatchTooLarge, Some(1_000));
    assert_eq!(client.post("batch/get", body(1_001)).await.limit_error(), too_many);
    assert_eq!(client.run(&query(1_001)).await.limit_error(), too_many);
    for response in [client.post("batch/get", body(1_000)).await, client.run(&query(1_000)).await] {
        assert_eq!(strings(&response.json(), "items", "key").len(), 1_000);
    }
    for (request, code, pointer) in [
        ("GET keys?key=a&key=b&prefix=a", Code::InvalidParameter, Some("prefix")),
        ("GET keys?key=a&key=b&max_bytes=0", Code::InvalidParameter, Some("max_bytes")),
        ("GET keys?key=a&key=", Code::InvalidKey, None),
        ("PUT keys?key=a&key=b", Code::InvalidParameter, Some("key")),
        ("GET keys?count=true&limit=5", Code::InvalidParameter, Some("limit")),
        ("GET keys?count=true&delimiter=/", Code::InvalidParameter, Some("delimiter")),
        ("GET keys?delimiter=", Code::InvalidParameter, Some("delimiter")),
    ] {
        let refused = client.run(request).await.problem();
        assert_eq!(
            (refused.status, refused.code, refused.pointer.as_deref()),
            (400, code, pointer),
            "{request}"
        );
    }
    for (body, pointer) in [
        (json!({"keys": ["a", ""]}), "/keys/1"),
        (json!({"keys": ["a", 1]}), "/keys/1"),
        (json!({"keys": ["a"], "key": "b"}), "/key"),
    ] {
        let refused = client.post("batch/get", body).await.problem();
        assert!(
            refused.status == 400 && refused.pointer.unwrap().starts_with(pointer),
            "{}",
            refused.detail
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delimited_scan_matches_a_plain_scan_grouped_by_prefix() {
    let client = Client::new().await;
    let seed = fastrand::u64(..);
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut word = |max_len: usize| -> String {
        let length = rng.usize(0..=max_len);
        // `0` comes right after `/`.
        (0..length).map(|_| ['a', '/', '0', 'ü'][rng.usize(..4)]).collect()
    };
    let mut keys: BTreeSet<_> = (0..300).map(|_| format!("{}a", word(6))).collect();
    keys.extend(["/".to_owned(), "a/".to_owned(), word(3) + "/"]);
    fill(&client, &keys.into_iter().collect::<Vec<_>>(), "v").await;
    for round in 0..60 {
        let prefix = word(2);
        let delimiter = ["/", "a/", "ü"][round % 3];
        let reverse = round % 2 == 1;
        let limit = 1 + round % 7;
        let mut query = format!("keys_only=true&reverse={reverse}");
        let bounds = [("prefix", prefix.clone()), ("start", word(2)), ("start_after", word(4))];
        for (name, bound) in bounds.iter().filter(|(_, bound)| !bound.is_empty()) {
            query += &format!("&{name}={}", utf8_percent_encode(bound, NON_ALPHANUMERIC));
        }
        let mut items = Vec::new();
        let mut prefixes = Vec::new();
        for key in pages(&client, &format!("{query}&limit=1000"))
            .await
            .iter()
            .flat_map(|page| strings(page, "items", "key"))
        {
            match key[prefix.len()..].find(delimiter) {
                Some(index) => prefixes.push(key[..prefix.len() + index + delimiter.len()].to_owned()),
                None => items.push(key),
            }
        }
        prefixes.dedup();

        let delimiter = utf8_percent_encode(delimiter, NON_ALPHANUMERIC);
        let folded = pages(&client, &format!("{query}&limit={limit}&delimiter={delimiter}")).await;
        let all = |list, field| folded.iter().flat_map(|page| strings(page, list, field)).collect::<Vec<_>>();
        let context = format!("seed {seed}: {query} {delimiter}");
        assert_eq!(all("items", "key"), items, "{context}");
        assert_eq!(all("prefixes", "prefix"), prefixes, "{context}");
        let lengths = folded
            .iter()
            .map(|page| strings(page, "items", "key").len() + strings(page, "prefixes", "prefix").len());
        assert!(lengths.rev().skip(1).all(|length| length == limit), "{context}");
    }
    // `max_bytes` also limits prefixes, and a cursor is valid only with its delimiter.
    let small = client.run("GET keys?delimiter=/&max_bytes=1").await.json();
    assert_eq!(
        strings(&small, "items", "key").len() + strings(&small, "prefixes", "prefix").len(),
        1
    );
    let other = format!("GET keys?cursor={}", small["cursor"].as_str().unwrap());
    assert_eq!(client.run(&other).await.error(), (400, Code::InvalidCursor));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn count_matches_the_items_and_excludes_expired_records() {
    let client = Client::new().await;
    // Prevent background sweeps during this test.
    let no_sweeps = kvfleet_api::admin::Settings {
        generation: 1,
        sweep_interval_ms: 3_600_000,
        ..Default::default()
    };
    client.member.settings(no_sweeps).await;
    let keys: Vec<_> = (0..10_500).map(|number| format!("k/{number}")).collect();
    fill(&client, &keys, "").await;
    client.put("half/b", "v").await;
    let short = ["gone/a", "gone/b", "half/a"];
    for key in short {
        assert_eq!(client.put(&format!("{key}?ttl=1s"), "v").await.status, 201);
    }
    // Reads return the same results whether or not the records have been swept.
    for key in short {
        client.wait_expired(key).await;
    }
    for reverse in [false, true] {
        let counted = pages(&client, &format!("count=true&reverse={reverse}")).await;
        assert_eq!((count(&counted), counted.len()), (10_501, 1), "a count has no pages");
    }
    for query in [
        "prefix=gone/",
        "prefix=half/",
        "prefix=k/1",
        "start=k/2&end=k/3",
        "start_after=k/9998",
    ] {
        let items = pages(&client, &format!("{query}&keys_only=true&limit=1000")).await;
        let items: usize = items.iter().map(|page| strings(page, "items", "key").len()).sum();
        assert_eq!(
            count(&pages(&client, &format!("{query}&count=true")).await),
            items as u64,
            "{query}"
        );
    }
    assert_eq!(count(&pages(&client, "prefix=gone/&count=true").await), 0);
    let folded = client.run("GET keys?delimiter=/").await.json();
    assert_eq!(
        (strings(&folded, "prefixes", "prefix"), &folded["items"]),
        (vec!["half/".into(), "k/".into()], &json!([]))
    );
}
