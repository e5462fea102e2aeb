//! Tests of `Idempotency-Key`: a retry gets the first response, and nothing is applied twice.

use serde_json::json;

use super::*;

const JSON: (&str, &str) = ("content-type", "application/json");

async fn post(client: &Client, key: &str, path: &str, body: Value) -> TestResponse {
    client.call("POST", path, &[JSON, ("idempotency-key", key)], body.to_string()).await
}

/// Returns the parts of a response that describe the write: status, body and the relevant headers.
fn observed(response: &TestResponse) -> (u16, Bytes, Vec<Option<&str>>) {
    let names = ["etag", "kv-revision", "location", "kv-expires", "preference-applied"];
    let headers = names.map(|name| response.header(name));
    (response.status.as_u16(), response.body.clone(), headers.into())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_write_route_is_applied_once() {
    let client = Client::new().await;
    let requests = [
        ("counters/n", json!({"add": 5})),
        ("lists/l", json!({"op": "push", "values": ["a", "b"], "ttl": "1h"})),
        ("lists/l", json!({"op": "pop"})),
        ("keys", json!({"key": "made", "value": "one", "ttl": "1h"})),
        (
            "batch",
            json!({"ops": [{"op": "add", "key": "n", "add": 1}, {"op": "create", "key": "b", "value": 1}]}),
        ),
        (
            "batch",
            json!({"atomic": false, "ops": [{"op": "add", "key": "n", "add": 1}, {"op": "create", "key": "b", "value": 1}]}),
        ),
        (
            "txn",
            json!({"if": [{"key": "lock", "exists": false}], "then": [{"op": "put", "key": "lock", "value": "x"}], "else": []}),
        ),
    ];
    let mut first = Vec::new();
    for (number, (path, body)) in requests.iter().enumerate() {
        let response = post(&client, &format!("k{number}"), path, body.clone()).await;
        assert!(response.status.is_success(), "{path}: {:?}", response.body);
        first.push(response);
    }
    assert_eq!(first[5].status, 207);
    let revision = client.member.app.latest_view().revision();
    for (number, (path, body)) in requests.iter().enumerate() {
        let again = post(&client, &format!("\"k{number}\""), path, body.clone()).await;
        assert_eq!(observed(&again), observed(&first[number]), "{path} {body}");
    }
    assert_eq!(client.member.app.latest_view().revision(), revision, "the retries changed nothing");
    assert_eq!(client.get("n").await.body, "7");

    let other_tenant = client.other_tenant().await;
    assert_eq!(
        post(&other_tenant, "k0", "counters/n", json!({"add": 6})).await.json()["value"],
        "6"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_duplicates_get_the_same_response() {
    let client = Client::new().await;
    let duplicates = (0..20).map(|_| post(&client, "k", "counters/n", json!({"add": 1})));
    for response in futures::future::join_all(duplicates).await {
        assert_eq!(
            (response.status.as_u16(), &response.json()["value"]),
            (200, &json!("1")),
            "{:?}",
            response.body
        );
    }
    assert_eq!(client.get("n").await.body, "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_returns_the_record_as_written() {
    let client = Client::new().await;
    let prefer_record = [JSON, ("idempotency-key", "made"), ("prefer", "return=representation")];
    let body = r#"{"key":"a","value":{"n":1,"m":1},"ttl":"1h"}"#;
    let created = client.call("POST", "keys", &prefer_record, body).await;
    assert_eq!((created.status.as_u16(), &created.json()["value"]), (201, &json!({"n": 1, "m": 1})));

    let remove = async |key| {
        let headers = [("content-type", "application/json-patch+json"), ("idempotency-key", key)];
        client.call("PATCH", "keys/a", &headers, r#"[{"op":"remove","path":"/n"}]"#).await
    };
    let patched = remove("patched").await;
    assert_eq!((patched.status.as_u16(), &patched.json()["value"]), (200, &json!({"m": 1})));
    client.put("a", "other").await;

    assert_eq!(
        observed(&client.call("POST", "keys", &prefer_record, body).await),
        observed(&created)
    );
    assert_eq!(
        observed(&remove("patched").await),
        observed(&patched),
        "although there is nothing to patch now"
    );
    assert_eq!(remove("new").await.error(), (409, Code::KindMismatch));
    assert_eq!(client.get("a").await.body, "other");

    // A large record is not cached with the response. Once it has been overwritten, a retry gets it from the recent changes.
    let patch = async || {
        let headers = [("idempotency-key", "large"), ("content-type", "text/plain")];
        client.call("PATCH", "keys/t", &headers, "x".repeat(2_000)).await
    };
    client.call("PUT", "keys/t", &[("content-type", "text/plain")], "t").await;
    let first = patch().await;
    assert_eq!(observed(&patch().await), observed(&first));
    client.call("PUT", "keys/t", &[("content-type", "text/plain")], "u").await;
    assert_eq!(observed(&patch().await), observed(&first));

    // The change lacks a large value that the write has not replaced.
    let touch = async || client.call("PATCH", "keys/t?ttl=0", &[("idempotency-key", "touch")], "").await;
    client.call("PUT", "keys/t", &[], "x".repeat(2_000)).await;
    let first = touch().await;
    client.call("PUT", "keys/t", &[], "y".repeat(2_000)).await;
    let again = touch().await;
    assert_eq!((again.status.as_u16(), again.header("etag")), (204, first.header("etag")));

    let writer = client.with_claims(|claims| claims.scope = "write".to_owned());
    let hidden = writer.call("POST", "keys", &prefer_record, body).await;
    assert_eq!(
        (hidden.status.as_u16(), hidden.body.len()),
        (201, 0),
        "a token without the read scope gets no record"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_routes_refuse_the_header() {
    let client = Client::new().await;
    for (method, path, body) in [
        ("GET", "keys/a", ""),
        ("POST", "batch/get", r#"{"keys":["a"]}"#),
        ("POST", "import", ""),
    ] {
        let refused = client.call(method, path, &[JSON, ("idempotency-key", "k")], body).await;
        assert_eq!(refused.error(), (400, Code::InvalidParameter), "{method} {path}");
        assert_eq!(refused.problem().pointer.as_deref(), Some("Idempotency-Key"), "{method} {path}");
    }
    let long = "k".repeat(256);
    for key in ["", "\"", "a b", &long] {
        let refused = post(&client, key, "counters/n", json!({"add": 1})).await;
        assert_eq!(refused.error(), (400, Code::InvalidParameter), "{key}");
    }
    assert_eq!(client.get("n").await.error(), (404, Code::KeyNotFound));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retry_may_be_serialized_differently() {
    let client = Client::new().await;
    client.call("PUT", "keys/doc", &[JSON], "{}").await;
    let json = JSON.1;
    let merge = "application/merge-patch+json";
    let json_patch = "application/json-patch+json";
    let counter = [
        r#"{"add": 1, "max": 9}"#,
        r#"{"max":9,"add":1}"#,
        r#"{"add":1,"max":9}"#,
        "{\n  \"max\": 9,\n  \"\\u0061dd\": 1\n}\n",
    ];
    let batch = [
        r#"{"atomic":true,"ops":[{"op":"put","key":"é/","value":{"b":1,"a":[{"y":1,"x":2}]}}]}"#,
        r#"{"ops":[{"value":{"a":[{"x":2,"y":1}],"b":1},"key":"\u00e9\/","op":"put"}],"atomic":true}"#,
    ];
    let requests: [(&str, &str, &str, &[&str]); 8] = [
        ("POST", "counters/n", json, &counter),
        ("POST", "counters/m", json, &[counter[1], counter[0]]),
        ("POST", "batch", json, &batch),
        ("POST", "keys", json, &[r#"{"key":"a","value":1}"#, r#"{"value":1,"key":"a"}"#]),
        (
            "POST",
            "lists/l",
            json,
            &[r#"{"op":"push","values":["a"]}"#, r#"{"values":["a"],"op":"push"}"#],
        ),
        ("PATCH", "keys/doc", json, &[r#"{"a":0,"b":0}"#, r#"{"b":0,"a":0}"#]),
        ("PATCH", "keys/doc", merge, &[r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#]),
        (
            "PATCH",
            "keys/doc",
            json_patch,
            &[r#"[{"op": "remove", "path": "/a"}]"#, r#"[{"path":"/a","op":"remove"}]"#],
        ),
    ];
    for (number, (method, path, media, bodies)) in requests.into_iter().enumerate() {
        let key = number.to_string();
        let headers = [("content-type", media), ("idempotency-key", &key)];
        let first = client.call(method, path, &headers, bodies[0].to_owned()).await;
        assert!(first.status.is_success(), "{path}: {:?}", first.body);
        for body in bodies {
            let again = client.call(method, path, &headers, (*body).to_owned()).await;
            assert_eq!(observed(&again), observed(&first), "{path} {body}");
        }
    }
    let charset = [("content-type", "application/json; charset=utf-8"), ("idempotency-key", "0")];
    assert_eq!(client.call("POST", "counters/n?ack=all", &charset, counter[0]).await.status, 200);
    assert_eq!(client.get("n").await.body, "1");

    let key = [("idempotency-key", "query")];
    let first = client.call("PATCH", "keys?key=doc&ttl=1h", &key, "").await;
    assert_eq!(
        observed(&client.call("PATCH", "keys?ttl=1h&key=doc", &key, "").await),
        observed(&first)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn different_request_with_the_same_key_is_refused() {
    let client = Client::new().await;
    client.call("PUT", "keys/doc", &[JSON], "{}").await;
    client.call("PUT", "keys/text", &[("content-type", "text/plain")], "").await;
    for (number, (path, media, first, second)) in [
        ("keys/doc", JSON.1, "[1,2]", "[2,1]"),
        ("keys/doc", JSON.1, r#"{"a":1,"b":2}"#, r#"{"a":2,"b":1}"#),
        ("keys/doc", JSON.1, "[10000000000000000000001]", "[10000000000000000000002]"),
        ("keys/doc", JSON.1, r#"["a b"]"#, r#"["ab"]"#),
        ("keys/text", "text/plain", r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#),
    ]
    .into_iter()
    .enumerate()
    {
        let key = number.to_string();
        let kind = if media == JSON.1 { "json" } else { "string" };
        let headers = [("content-type", media), ("kv-kind", kind), ("idempotency-key", &key)];
        assert_eq!(client.call("PATCH", path, &headers, first).await.status, 200);
        let refused = client.call("PATCH", path, &headers, second).await;
        assert_eq!(refused.error(), (422, Code::IdempotencyMismatch), "{second}");
        assert!(refused.problem().detail.contains("would apply it twice"));
    }
}
