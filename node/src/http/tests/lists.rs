//! Lists: `POST /lists/{key}`, and a list as any other record.

use serde_json::json;

use super::*;

/// covers rows 32, 33, 34
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_is_changed_at_its_ends() {
    let client = Client::levelled().await;
    let made = client
        .post("lists/jobs?ack=all", json!({"op": "push", "values": ["a", "b"], "ttl": "1h"}))
        .await;
    assert_eq!((made.status.as_u16(), &made.json()["count"]), (201, &json!(2)), "{:?}", made.body);
    assert_eq!(made.json()["ttl_seconds"], 3_600);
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
    assert_eq!(stale.refused(), (412, Code::PreconditionFailed));
    client.post("lists/jobs", json!({"op": "pop"})).await;
    let nothing = client.post("lists/jobs", json!({"op": "pop"})).await;
    assert_eq!((nothing.status.as_u16(), nothing.json().get("values")), (200, Some(&json!([]))));

    client.put("text", "x").await;
    assert_eq!(
        client.post("lists/text", json!({"op": "push", "values": ["a"]})).await.refused(),
        (409, Code::KindMismatch)
    );
    assert_eq!(
        client.post("lists/none", json!({"op": "pop"})).await.refused(),
        (404, Code::KeyNotFound)
    );
    for (sent, pointer) in [
        (json!({"op": "push"}), ""),
        (json!({"op": "push", "values": ["a", 1]}), "/values"),
        (json!({"op": "push", "values": ["a"], "count": 1}), "/count"),
        (json!({"op": "pop", "count": 0}), "/count"),
        (json!({"op": "pop", "count": 1_001}), "/count"),
        (json!({"op": "delete"}), "/op"),
    ] {
        let refused = client.post("lists/jobs", sent.clone()).await;
        assert_eq!(refused.refused(), (400, Code::InvalidBody), "{sent}");
        assert_eq!(refused.problem().pointer.unwrap_or_default(), pointer, "{sent}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_is_written_and_read_as_any_record() {
    let client = Client::levelled().await;
    let kind = [("kv-kind", "list")];
    assert_eq!(client.call("PUT", "keys/l", &kind, r#"["a", "b"]"#).await.status, 201);
    assert_eq!(
        client.call("PUT", "keys/l", &kind, r#"{"a": 1}"#).await.refused(),
        (400, Code::InvalidBody)
    );
    let item = client.ask("GET keys/l?view=item").await.json();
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
    let done = client.post("batch", ops).await;
    assert_eq!(done.status, 200, "{:?}", done.body);
    let results = &done.json()["results"];
    assert_eq!((&results[1]["count"], &results[2]["values"]), (&json!(3), &json!(["c"])));
    let page = client.ask("GET keys").await.json();
    let kinds: Vec<_> = page["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|item| (item["kind"].clone(), item["value"].clone()))
        .collect();
    let wanted = [
        (json!("json"), json!(["x", 1])),
        (json!("list"), json!([])),
        (json!("list"), json!(["x", "y", "z"])),
    ];
    assert_eq!(kinds, wanted);
}
