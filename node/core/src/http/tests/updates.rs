//! Tests of requests that depend on the stored record: `PATCH`, `POST /keys`, counters and lists.

use serde_json::json;

use super::*;

const JSON: (&str, &str) = ("content-type", "application/json");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn patch_changes_only_the_given_fields() {
    let client = Client::new().await;
    assert_eq!(client.call("PATCH", "keys/a", &[], "x").await.error(), (404, Code::KeyNotFound));
    let put = client.call("PUT", "keys/a?ttl=1h", &[("content-type", "text/plain")], "1").await;
    let patched = client.call("PATCH", "keys/a?ttl=0", &[("kv-meta-by", "me")], "").await;
    assert_eq!(patched.status, 200);
    let item = patched.json();
    assert_eq!(
        (&item["value"], &item["meta"], &item["ttl_seconds"]),
        (&json!("1"), &json!({"by": "me"}), &json!(null))
    );
    assert!(patched.revision() > put.revision());
    let patched = client
        .call("PATCH", "keys/a", &[("if-match", patched.header("etag").unwrap())], "2")
        .await;
    assert_eq!(patched.json()["value"], "2");
    assert_eq!(client.get("a").await.header("content-type"), Some("text/plain"));
    let stale = [("if-match", put.header("etag").unwrap())];
    assert_eq!(
        client.call("PATCH", "keys/a", &stale, "3").await.error(),
        (412, Code::PreconditionFailed)
    );
    assert_eq!(
        client.call("PATCH", "keys/a", &[JSON], "3").await.error(),
        (409, Code::KindMismatch)
    );
    assert_eq!(client.get("a").await.body, "2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn merge_patch_and_json_patch_edit_a_json_value() {
    let client = Client::new().await;
    client
        .call("PUT", "keys/o", &[JSON], r#"{"n":1.000000000000000000001,"state":"new"}"#)
        .await;
    let merge = [("content-type", "application/merge-patch+json")];
    let json_patch = [("content-type", "application/json-patch+json")];
    let patched = client.call("PATCH", "keys/o", &merge, r#"{"state":"paid","by":null}"#).await;
    assert_eq!(patched.status, 200, "{:?}", patched.body);
    let patched = client
        .call("PATCH", "keys/o", &json_patch, r#"[{"op":"add","path":"/tags","value":["a"]}]"#)
        .await;
    assert_eq!(patched.status, 200, "{:?}", patched.body);
    let get = client.get("o").await;
    assert_eq!(get.body, r#"{"n":1.000000000000000000001,"state":"paid","tags":["a"]}"#);
    assert_eq!(get.header("content-type"), Some("application/json"));
    let kind = [json_patch[0], ("kv-kind", "string")];
    assert_eq!(
        client.call("PATCH", "keys/o", &kind, "[]").await.error(),
        (400, Code::InvalidParameter)
    );
    let absent = [json_patch[0], ("if-match", "*")];
    assert_eq!(
        client.call("PATCH", "keys/none", &absent, "[]").await.error(),
        (412, Code::PreconditionFailed)
    );
    let broken = client.call("PATCH", "keys/o", &json_patch, r#"[{"op":"jump","path":"/a"}]"#).await;
    assert_eq!(broken.error(), (400, Code::InvalidBody));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_patches_lose_no_update() {
    let client = Client::new().await;
    client.call("PUT", "keys/o", &[JSON], "{}").await;
    let patches = (0..16).map(|number| {
        let client = client.clone();
        tokio::spawn(async move {
            let merge = [("content-type", "application/merge-patch+json")];
            loop {
                let response = client.call("PATCH", "keys/o", &merge, format!(r#"{{"m{number}":1}}"#)).await;
                // The status is 204 if the machine is too busy to read the record back in time.
                if response.status.is_success() {
                    return;
                }
                assert_eq!(response.error(), (503, Code::Overloaded));
            }
        })
    });
    futures::future::join_all(patches)
        .await
        .into_iter()
        .for_each(|result| result.unwrap());
    assert_eq!(client.get("o").await.json().as_object().unwrap().len(), 16);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn post_creates_a_record_only_once() {
    let client = Client::new().await;
    let created = client
        .call(
            "POST",
            "keys",
            &[JSON],
            r#"{"key":"a/b","value":{"n":1.10},"ttl":"1h","meta":{"x":"1"}}"#,
        )
        .await;
    assert_eq!(
        (created.status.as_u16(), created.header("location")),
        (201, Some("/api/v1/tenants/acme/keys/a/b"))
    );
    let again = client.call("POST", "keys", &[JSON], r#"{"key":"a/b","value":"2"}"#).await;
    assert_eq!(again.error(), (409, Code::KeyExists));
    assert_eq!(again.problem().current_revision, Some(created.revision()));
    let get = client.get("a/b").await;
    assert_eq!((get.body.as_ref(), get.header("kv-kind")), (&br#"{"n":1.10}"#[..], Some("json")));
    assert_eq!(get.header("kv-meta-x"), Some("1"));
    for (body, pointer) in [
        (r#"{"value":"1"}"#, ""),
        (r#"{"key":"","value":"1"}"#, "/key"),
        (r#"{"key":"c"}"#, ""),
        (r#"{"key":"c","value":"1","value_base64":"MQ=="}"#, ""),
        (r#"{"key":"c","value":"1","ttl":"1x"}"#, "/ttl"),
        (r#"{"key":"c","value":"1","colour":1}"#, "/colour"),
        (r#"{"key":"c","value":"1","op":"delete"}"#, "/op"),
        (r#"{"key":"c","value":"a","kind":"counter"}"#, "/value"),
    ] {
        let refused = client.call("POST", "keys", &[JSON], body).await.problem();
        assert_eq!(
            (refused.status, refused.pointer.as_deref()),
            (400, Some(pointer)),
            "{body}: {}",
            refused.detail
        );
    }
    let plain = client.call("POST", "keys", &[("content-type", "text/plain")], "x").await;
    assert_eq!(plain.error(), (415, Code::UnsupportedMediaType));
    assert_eq!(client.usage().await.1, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counter_applies_every_increment() {
    let client = Client::new().await;
    let adds = (0..16).map(|_| {
        let client = client.clone();
        tokio::spawn(async move { client.call("POST", "counters/visits/today", &[JSON], r#"{"add":"3"}"#).await.status })
    });
    for status in futures::future::join_all(adds).await {
        assert_eq!(status.unwrap(), 200);
    }
    let added = client
        .call("POST", "counters?key=visits/today", &[JSON], r#"{"add":-8,"min":0}"#)
        .await;
    assert_eq!(added.json()["value"], "40");
    let get = client.get("visits/today").await;
    assert_eq!((get.body.as_ref(), get.header("kv-kind")), (&b"40"[..], Some("counter")));
    assert_eq!(get.revision(), added.revision());
    let text = [("content-type", "text/plain")];
    assert_eq!(
        client.call("PATCH", "keys/visits/today", &text, "40").await.json()["kind"],
        "counter"
    );
    assert_eq!(
        client.call("PATCH", "keys/visits/today", &text, "many").await.error(),
        (409, Code::KindMismatch)
    );
    let fraction = client.call("POST", "counters/visits/today", &[JSON], r#"{"add":0.5}"#).await;
    assert_eq!(
        (fraction.error(), fraction.problem().pointer.as_deref()),
        ((400, Code::InvalidBody), Some("/add"))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inapplicable_json_patch_is_a_conflict() {
    let client = Client::new().await;
    let document = r#"{"a":{"b":1},"list":[1]}"#;
    client.call("PUT", "keys/o", &[JSON], document).await;
    let conflict = (409, Code::Conflict);
    let malformed = (415, Code::UnsupportedPatch);
    for (step, expected) in [
        (json!({"op": "test", "path": "/a/b", "value": 2}), conflict),
        (json!({"op": "test", "path": "/none", "value": 2}), conflict),
        (json!({"op": "replace", "path": "/none", "value": 2}), conflict),
        (json!({"op": "add", "path": "/none/x", "value": 2}), conflict),
        (json!({"op": "add", "path": "/list/5", "value": 2}), conflict),
        (json!({"op": "copy", "from": "/none", "path": "/x"}), conflict),
        (json!({"op": "move", "from": "/none", "path": "/x"}), conflict),
        // These are invalid for any document, so reading the record again would not help.
        (json!({"op": "remove", "path": "a"}), malformed),
        (json!({"op": "move", "from": "/a", "path": "/a/b"}), malformed),
    ] {
        let patch = json!([{"op": "add", "path": "/first", "value": 1}, step]).to_string();
        let headers = [("content-type", "application/json-patch+json")];
        assert_eq!(client.call("PATCH", "keys/o", &headers, patch).await.error(), expected, "{step}");
    }
    assert_eq!(client.get("o").await.body, document);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn patch_with_plain_json_removes_fields_only_with_its_kind() {
    let client = Client::new().await;
    client.call("PUT", "keys/o", &[JSON], r#"{"name":"ann","age":3}"#).await;
    assert_eq!(client.call("PATCH", "keys/o", &[JSON], r#"{"age":4}"#).await.status, 415);
    let declared = [JSON, ("kv-kind", "json")];
    assert_eq!(client.call("PATCH", "keys/o", &declared, r#"{"age":4}"#).await.status, 200);
    assert_eq!(client.get("o").await.body, r#"{"age":4}"#);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_supports_push_and_pop_at_both_ends() {
    let client = Client::new().await;
    let created = client
        .post("lists/jobs?ack=all", json!({"op": "push", "values": ["a", "b"], "ttl": "1h"}))
        .await;
    assert_eq!(
        (created.status.as_u16(), &created.json()["count"]),
        (201, &json!(2)),
        "{:?}",
        created.body
    );
    assert_eq!(created.json()["ttl_seconds"], 3_600);
    let pushed = client
        .post("lists?key=jobs", json!({"op": "push", "values": ["c/\"ü\""], "end": "head"}))
        .await;
    assert_eq!((pushed.status.as_u16(), pushed.json()["kind"].clone()), (200, json!("list")));
    let get = client.get("jobs").await;
    assert_eq!(
        (get.json(), get.header("content-type")),
        (json!(["c/\"ü\"", "a", "b"]), Some("application/json"))
    );
    assert_eq!((get.header("kv-kind"), get.header("etag")), (Some("list"), pushed.header("etag")));
    let popped = client.post("lists/jobs", json!({"op": "pop", "count": 2})).await;
    assert_eq!((&popped.json()["values"], &popped.json()["count"]), (&json!(["b", "a"]), &json!(1)));
    let stale = client
        .call(
            "POST",
            "lists/jobs",
            &[("if-match", pushed.header("etag").unwrap())],
            r#"{"op":"pop"}"#,
        )
        .await;
    assert_eq!(stale.error(), (412, Code::PreconditionFailed));
    client.post("lists/jobs", json!({"op": "pop"})).await;
    let empty = client.post("lists/jobs", json!({"op": "pop"})).await;
    assert_eq!((empty.status.as_u16(), empty.json().get("values")), (200, Some(&json!([]))));

    for (body, pointer) in [
        (json!({"op": "push"}), ""),
        (json!({"op": "push", "values": ["a", 1]}), "/values"),
        (json!({"op": "push", "values": ["a"], "count": 1}), "/count"),
        (json!({"op": "pop", "count": 0}), "/count"),
        (json!({"op": "pop", "count": 1_001}), "/count"),
        (json!({"op": "delete"}), "/op"),
    ] {
        let refused = client.post("lists/jobs", body.clone()).await;
        assert_eq!(refused.error(), (400, Code::InvalidBody), "{body}");
        assert_eq!(refused.problem().pointer.unwrap_or_default(), pointer, "{body}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_is_written_and_read_like_any_record() {
    let client = Client::new().await;
    let kind = [("kv-kind", "list")];
    assert_eq!(client.call("PUT", "keys/l", &kind, r#"["a", "b"]"#).await.status, 201);
    assert_eq!(
        client.call("PUT", "keys/l", &kind, r#"{"a": 1}"#).await.error(),
        (400, Code::InvalidBody)
    );
    let item = client.run("GET keys/l?view=item").await.json();
    assert_eq!((&item["kind"], &item["value"]), (&json!("list"), &json!(["a", "b"])));
    let patched = client
        .call("PATCH", "keys/l", &[("content-type", "application/json")], r#"["c"]"#)
        .await;
    assert_eq!(
        (patched.status.as_u16(), &patched.json()["value"]),
        (200, &json!(["c"])),
        "{:?}",
        patched.body
    );
    let ops = json!({"ops": [
        {"op": "put", "key": "m", "value": ["x", "y"]},
        {"op": "push", "key": "m", "values": ["z"]},
        {"op": "pop", "key": "l"},
        {"op": "put", "key": "j", "value": ["x", 1]},
    ]});
    let batch = client.post("batch", ops).await;
    assert_eq!(batch.status, 200, "{:?}", batch.body);
    let results = &batch.json()["results"];
    assert_eq!((&results[1]["count"], &results[2]["values"]), (&json!(3), &json!(["c"])));
    let page = client.run("GET keys").await.json();
    let kinds: Vec<_> = page["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| (item["kind"].clone(), item["value"].clone()))
        .collect();
    let expected = [
        (json!("json"), json!(["x", 1])),
        (json!("list"), json!([])),
        (json!("list"), json!(["x", "y", "z"])),
    ];
    assert_eq!(kinds, expected);
}
