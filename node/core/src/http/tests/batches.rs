//! Tests of batches and transactions, and of the methods in the OpenAPI document.

use serde_json::json;

use super::*;

const JSON: &[(&str, &str)] = &[("content-type", "application/json")];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_is_atomic() {
    let client = Client::new().await;
    client.put("old", "1").await;
    let response = client
        .post(
            "batch",
            json!({"ops": [
                {"op": "put", "key": "a", "value": "1"},
                {"op": "add", "key": "n", "add": 2},
                {"op": "delete", "key": "old", "if": {"exists": true}},
                {"op": "delete", "key": "none"},
            ]}),
        )
        .await;
    assert_eq!(response.status, 200, "{:?}", response.body);
    let body = response.json();
    assert_eq!(body["updated"], json!(["a", "n", "old"]));
    let statuses: Vec<_> = body["results"]
        .as_array()
        .unwrap()
        .iter()
        .map(|result| result["status"].as_u64().unwrap())
        .collect();
    assert_eq!((statuses, &body["results"][1]["value"]), (vec![201, 201, 204, 204], &json!("2")));
    assert_eq!(body["revision"], body["results"][2]["revision"]);

    let before = (client.usage().await, client.member.app.latest_view().revision());
    let refused = client
        .post(
            "batch",
            json!({"ops": [
                {"op": "put", "key": "b", "value": "1"},
                {"op": "update", "key": "none", "value": "1"},
                {"op": "put", "key": "c", "value": "1"},
            ]}),
        )
        .await;
    assert_eq!(refused.error(), (404, Code::KeyNotFound));
    assert_eq!(refused.problem().pointer.as_deref(), Some("/ops/1"));
    assert_eq!(client.get("b").await.status, 404);
    assert_eq!((client.usage().await, client.member.app.latest_view().revision()), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn non_atomic_batch_is_applied_partially() {
    let client = Client::new().await;
    client.put("a", "1").await;
    let update = |key: &str| json!({"op": "update", "key": key, "value": "2"});
    let partial = client
        .post("batch", json!({"atomic": false, "ops": [update("a"), update("b")]}))
        .await;
    assert_eq!((partial.status.as_u16(), &partial.json()["updated"]), (207, &json!(["a"])));
    assert_eq!(partial.json()["results"][1]["code"], "key-not-found");
    let all = client.post("batch", json!({"atomic": false, "ops": [update("a")]})).await;
    assert_eq!(all.status, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_of_1000_is_one_log_entry() {
    let client = Client::new().await;
    let index = || client.member.app.latest_view().applied().unwrap().index;
    let ops = |count: usize| -> Vec<Value> {
        (0..count)
            .map(|number| json!({"op": "put", "key": format!("k{number}"), "value": "v"}))
            .collect()
    };
    client.post("batch", json!({"ops": ops(1)})).await;
    let before = index();
    assert_eq!(client.post("batch", json!({"ops": ops(1_000)})).await.status, 200);
    assert_eq!(index(), before + 1);
    let many = client.post("batch", json!({"ops": ops(1_001)})).await;
    assert_eq!((many.error(), many.problem().limit), ((413, Code::BatchTooLarge), Some(1_000)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_error_points_to_the_invalid_field() {
    let client = Client::new().await;
    for (operation, pointer) in [
        (json!({"key": "a", "value": "1"}), "/ops/0"),
        (json!({"op": "put", "key": "a"}), "/ops/0"),
        (json!({"op": "put", "key": "a", "value": "1", "if": {}}), "/ops/0/if"),
        (json!({"op": "put", "key": "a", "value": "1", "add": 1}), "/ops/0/add"),
        (json!({"op": "delete", "key": "a", "value": "1"}), "/ops/0/value"),
        (json!({"op": "add", "key": "a"}), "/ops/0"),
        (json!({"op": "add", "key": "a", "add": "1.5"}), "/ops/0/add"),
        (json!({"op": "put", "key": "a", "value_base64": "*"}), "/ops/0/value_base64"),
        (json!({"op": "put", "key": "a", "value": "1", "ttl": "0.5s"}), "/ops/0/ttl"),
        (json!({"op": "jump", "key": "a"}), "/ops/0/op"),
        (json!({"op": "delete", "key": "a".repeat(8_193)}), "/ops/0/key"),
        (json!({"op": "put", "key": "a", "value": "1", "meta": {"A": "1"}}), "/ops/0/meta/A"),
        (
            json!({"op": "put", "key": "a", "value": "1", "meta": {"a/b": "1"}}),
            "/ops/0/meta/a~1b",
        ),
        (
            json!({"op": "put", "key": "a", "value": "1", "meta": {"a": "1\n"}}),
            "/ops/0/meta/a",
        ),
        (
            json!({"op": "put", "key": "a", "value": "1", "content_type": "a/b\r\n"}),
            "/ops/0/content_type",
        ),
    ] {
        let refused = client.post("batch", json!({"ops": [operation]})).await.problem();
        assert_eq!(
            (refused.status, refused.pointer.as_deref()),
            (400, Some(pointer)),
            "{operation}: {}",
            refused.detail
        );
    }
    // The tenant's limits apply as they do to a PUT.
    let long = |field: &str, length: usize| match field {
        "key" => json!({"op": "put", "key": "k".repeat(length), "value": ""}),
        "meta" => json!({"op": "put", "key": "a", "value": "", "meta": {"m": "v".repeat(length)}}),
        _ => json!({"op": "put", "key": "a", "value": "v".repeat(length)}),
    };
    for (operation, status, code) in [
        (long("key", 513), 400, Code::InvalidKey),
        (long("meta", 1_024), 400, Code::InvalidParameter),
        (long("value", (1 << 20) + 1), 413, Code::ValueTooLarge),
    ] {
        let refused = client.post("batch", json!({"ops": [operation]})).await;
        assert_eq!(refused.error(), (status, code));
        assert_eq!(refused.problem().pointer.as_deref(), Some("/ops/0"));
    }
    assert_eq!(client.usage().await, (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_transaction_without_an_else_branch_has_no_results() {
    let client = Client::new().await;
    client.put("lock", "a").await;
    let empty = client.post("txn", json!({"if": [{"key": "lock", "revision": 1}]})).await.json();
    assert_eq!((&empty["succeeded"], &empty["results"]), (&json!(false), &json!([])));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusal_names_the_operation_and_its_reason() {
    let client = Client::new().await;
    client.put("a", "1").await;
    client.call("PUT", "keys/o", JSON, r#"{"n":1}"#).await;
    let create = json!({"op": "create", "key": "a", "value": "2"});
    let partial = client.post("batch", json!({"atomic": false, "ops": [create]})).await.json();
    assert_eq!(
        (&partial["results"][0]["status"], &partial["results"][0]["code"]),
        (&json!(409), &json!("key-exists"))
    );
    let other = client
        .post(
            "txn",
            json!({"if": [{"key": "a", "exists": false}], "else": [{"op": "delete", "key": "b"}, create]}),
        )
        .await;
    assert_eq!(
        (other.error(), other.problem().pointer.as_deref()),
        ((409, Code::KeyExists), Some("/else/1"))
    );
    // A JSON string has the kind `string` whatever it contains. An update that changes nothing is refused.
    for (operation, expected) in [
        (json!({"op": "update", "key": "o", "value": "5"}), (409, Code::KindMismatch)),
        (json!({"op": "update", "key": "a", "value": 5}), (409, Code::KindMismatch)),
        (
            json!({"op": "update", "key": "a", "content_type": "text/csv"}),
            (400, Code::InvalidBody),
        ),
    ] {
        assert_eq!(
            client.post("batch", json!({"ops": [operation]})).await.error(),
            expected,
            "{operation}"
        );
    }
    let surrogate = r#"{"ops":[{"op":"put","key":"s","value":"\ud800"}]}"#;
    assert_eq!(
        client.call("POST", "batch", JSON, surrogate).await.error(),
        (400, Code::InvalidBody)
    );
    // PHP and Gson escape base64 like this.
    let escaped = r#"{"ops":[{"op":"put","key":"e","value_base64":"\/w\u003d\u003d"}]}"#;
    assert_eq!(client.call("POST", "batch", JSON, escaped).await.status, 200);
    assert_eq!(client.get("e").await.body.as_ref(), [0xff]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn openapi_methods_match_the_allow_header() {
    let client = Client::new().await;
    let response = client
        .send(Request::builder().uri("/api/v1/openapi.json").body(Body::empty()).unwrap())
        .await;
    assert_eq!(
        (response.status.as_u16(), response.header("content-type")),
        (200, Some("application/json"))
    );
    let document = response.json();
    for (path, methods) in document["paths"].as_object().unwrap() {
        let uri = path
            .replace("{tenant}", "acme")
            .replace("{key}", "a")
            .replace("{code}", "internal")
            .replace("{revision}", "7");
        let refused = client.call("TRACE", &uri, &[], "").await;
        assert_eq!(refused.error(), (405, Code::MethodNotAllowed), "{path}");
        let mut allowed: Vec<String> = refused.header("allow").unwrap().split(", ").map(str::to_lowercase).collect();
        let mut described: Vec<String> = methods.as_object().unwrap().keys().cloned().collect();
        allowed.sort();
        described.sort();
        assert_eq!(allowed, described, "{path}");
    }
}
