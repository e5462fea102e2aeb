//! Tests of `timestamp=`: the last writer wins, and a stale write is refused and changes nothing.

use serde_json::json;

use super::*;
use crate::state::{Command, TenantId};

const LINES: &[(&str, &str)] = &[("content-type", "application/x-ndjson")];

/// Returns the state that a refused write must not change: the revision and the tenant's usage, including tombstones.
async fn state(client: &Client) -> (u64, Value) {
    let revision = client.member.app.latest_view().revision();
    (revision, client.run("GET usage").await.json())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn last_writer_wins_on_every_route() {
    let client = Client::new().await;
    let json_body = &[("content-type", "application/json")];
    let typed = client.call("PUT", "keys/a?timestamp=2000", json_body, r#"{"n":1}"#).await;
    assert_eq!(typed.status, 201, "{:?}", typed.body);
    client.post("counters/c?timestamp=2000", json!({"add": 1})).await;
    client
        .post("lists/l?timestamp=1970-01-01T00:00:02Z", json!({"op": "push", "values": ["x"]}))
        .await;
    let deleted = client.run("DELETE keys/gone?timestamp=2000").await;
    assert_eq!((deleted.status.as_u16(), deleted.header("kv-existed")), (204, Some("false")));
    let before = state(&client).await;
    assert_eq!(before.1["tombstones"]["used"], 48);

    let merge = &[("content-type", "application/merge-patch+json")];
    for (method, path, headers, body) in [
        ("PUT", "keys/a?timestamp=1999", json_body, "1"),
        ("PATCH", "keys/a?timestamp=1999", json_body, r#"{"n":2}"#),
        ("PATCH", "keys/a?timestamp=1999", merge, r#"{"n":2}"#),
        ("PATCH", "keys/a?ttl=1h&timestamp=1999", &[("kv-meta-by", "me")], ""),
        ("DELETE", "keys/a?timestamp=1970-01-01T00:00:01.999Z", &[("if-match", "*")], ""),
        ("DELETE", "keys?key=a&timestamp=1999", &[("if-match", "*")], ""),
        ("PUT", "keys/gone?timestamp=1999", json_body, "1"),
        ("POST", "keys?timestamp=1999", json_body, r#"{"key":"gone","value":1}"#),
        ("POST", "keys", json_body, r#"{"key":"gone","value":1,"timestamp":1999}"#),
        ("POST", "counters/c?timestamp=1999", json_body, r#"{"add":1}"#),
        ("POST", "counters/gone?timestamp=1999", json_body, r#"{"add":1}"#),
        ("POST", "lists/l?timestamp=1999", json_body, r#"{"op":"push","values":["y"]}"#),
        ("POST", "lists/l?timestamp=1999", json_body, r#"{"op":"pop"}"#),
    ] {
        let response = client.call(method, path, headers, body).await;
        let problem = response.problem();
        let found = (problem.status, problem.code, problem.current_timestamp, problem.pointer.as_deref());
        assert_eq!(
            found,
            (409, Code::StaleTimestamp, Some(2_000), Some("timestamp")),
            "{method} {path} {body}"
        );
        let ahead = path
            .replace("1999", "9999999999999")
            .replace("1970-01-01T00:00:01.999Z", "2286-01-01T00:00:00Z");
        let body = body.replace("1999", "9999999999999");
        let problem = client.call(method, &ahead, headers, body).await.problem();
        let found = (problem.status, problem.code, problem.pointer.as_deref());
        assert_eq!(found, (400, Code::TimestampInFuture, Some("timestamp")), "{method} {ahead}");
    }
    assert_eq!(state(&client).await, before);
    assert_eq!(client.get("a").await.json(), json!({"n": 1}));

    // Equal and later timestamps are accepted and appear in the envelope.
    for timestamp in [2_000, 2_001] {
        let response = client
            .call("PATCH", &format!("keys/a?timestamp={timestamp}"), merge, r#"{"n":2}"#)
            .await;
        assert_eq!(response.status, 200, "{:?}", response.body);
    }
    assert_eq!(
        client.run("GET keys/a?view=item").await.json()["timestamp"],
        "1970-01-01T00:00:02.001Z"
    );
    assert_eq!(client.run("DELETE keys/a?timestamp=3000").await.header("kv-existed"), Some("true"));
    assert_eq!(client.run("PUT keys/a?timestamp=2999").await.error(), (409, Code::StaleTimestamp));
    assert_eq!(client.put("a", "plain").await.status, 201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batch_operations_and_import_lines_have_their_own_timestamps() {
    let client = Client::new().await;
    client.run("PUT keys/a?timestamp=2000").await;
    let before = state(&client).await;
    let ops = json!([{"op": "put", "key": "b", "value": "1", "timestamp": "2000"}, {"op": "delete", "key": "a", "timestamp": 1999}]);
    for (path, body, pointer) in [
        ("batch", json!({"ops": ops}), "/ops/1"),
        ("txn", json!({"if": [{"key": "a", "exists": false}], "else": ops}), "/else/1"),
    ] {
        let problem = client.post(path, body).await.problem();
        let found = (problem.status, problem.code, problem.current_timestamp, problem.pointer.as_deref());
        assert_eq!(found, (409, Code::StaleTimestamp, Some(2_000), Some(pointer)));
    }
    let bad = json!({"ops": [{"op": "delete", "key": "a", "timestamp": "soon"}]});
    let problem = client.post("batch", bad).await.problem();
    assert_eq!(
        (problem.code, problem.pointer.as_deref()),
        (Code::InvalidBody, Some("/ops/0/timestamp"))
    );
    let twice = client
        .post("keys?timestamp=1", json!({"key": "b", "value": 1, "timestamp": 1}))
        .await;
    assert_eq!(
        (twice.error(), twice.problem().pointer.as_deref()),
        ((400, Code::InvalidParameter), Some("timestamp"))
    );
    assert_eq!(state(&client).await, before);
    let partial = client.post("batch", json!({"atomic": false, "ops": ops})).await;
    assert_eq!(
        (partial.status.as_u16(), &partial.json()["results"][1]["code"]),
        (207, &json!("stale-timestamp"))
    );

    // An export includes timestamps, so importing it does not overwrite later writes.
    let exported = client.run("GET export").await.body;
    client.call("PUT", "keys/a?timestamp=3000", &[], "since").await;
    let imported = client.call("POST", "import", LINES, exported.clone()).await.json();
    assert_eq!((&imported["imported"], &imported["skipped"]), (&json!(1), &json!(1)));
    assert_eq!(client.get("a").await.body, "since");
    let other = client.other_tenant().await;
    assert_eq!(other.call("POST", "import?on_conflict=fail", LINES, exported).await.status, 200);
    assert_eq!(other.run("PUT keys/a?timestamp=1999").await.error(), (409, Code::StaleTimestamp));
}

/// The leader reaps them in the background.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_tenant_leaves_no_tombstones() {
    let client = Client::new().await;
    client.run("DELETE keys/a?timestamp=2000").await;
    let status = client.member.app.latest_view().tenant_status("acme").unwrap();
    let tenant = TenantId(status.id);
    assert!(client.member.app.latest_view().tombstone_bytes(tenant) > 0);
    let name = "acme".to_owned();
    let uid = status.config.uid;
    client.member.command(Command::DeleteTenant { name, uid }).await;
    eventually("the tombstones are reaped", || {
        client.member.app.latest_view().tombstone_bytes(tenant) == 0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unix_seconds_are_refused_wherever_a_timestamp_is_read() {
    let client = Client::new().await;
    let before = state(&client).await;
    let json_body = &[("content-type", "application/json")];
    for seconds in ["1798000000", "946684800", "1798000000.25"] {
        for (method, path, headers, body) in [
            ("PUT", "keys/a?timestamp=T", json_body, "1"),
            ("PATCH", "keys/a?timestamp=T", json_body, "1"),
            ("DELETE", "keys/a?timestamp=T", json_body, ""),
            ("POST", "keys?timestamp=T", json_body, r#"{"key":"a","value":1}"#),
            ("POST", "keys", json_body, r#"{"key":"a","value":1,"timestamp":T}"#),
            ("POST", "counters/a?timestamp=T", json_body, r#"{"add":1}"#),
            ("POST", "lists/a?timestamp=T", json_body, r#"{"op":"pop"}"#),
            ("POST", "batch", json_body, r#"{"ops":[{"op":"delete","key":"a","timestamp":"T"}]}"#),
            ("POST", "txn", json_body, r#"{"else":[{"op":"delete","key":"a","timestamp":T}]}"#),
            ("POST", "import", &[LINES[0]], r#"{"key":"a","value":1,"timestamp":T}"#),
            ("GET", "changes?timeout=0s&since_time=T", json_body, ""),
        ] {
            let path = path.replace('T', seconds);
            let body = body.replace('T', seconds);
            let response = client.call(method, &path, headers, body.clone()).await;
            assert_eq!(response.status, 400, "{method} {path} {body}");
            let detail = response.problem().detail;
            assert!(detail.contains("Unix milliseconds, not seconds"), "{method} {path}: {detail}");
        }
    }
    assert_eq!(state(&client).await, before);
}

/// An earlier release accepted Unix seconds, so stored records may have a timestamp in January 1970.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_with_a_1970_timestamp_is_imported() {
    let client = Client::new().await;
    assert_eq!(client.run("PUT keys/a?timestamp=1970-01-21T19:26:40Z").await.status, 201);
    let exported = client.run("GET export").await.body;
    let other = client.other_tenant().await;
    assert_eq!(other.call("POST", "import", LINES, exported).await.json()["imported"], 1);
    let stale = other.run("PUT keys/a?timestamp=1").await.problem();
    assert_eq!(stale.current_timestamp, Some(1_798_000_000));
}
