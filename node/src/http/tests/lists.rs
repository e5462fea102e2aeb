//! Tests of lists: `POST /lists/{key}`, and lists accessed as ordinary records.

use serde_json::json;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn list_supports_push_and_pop_at_both_ends() {
    let client = Client::upgraded().await;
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
    let client = Client::upgraded().await;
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
