//! Tests of exports and imports that lose lines in transit.

use kvfleet_api::{Code, Problem};
use serde_json::{Value, json};

use super::scripted::{Server, response};
use crate::data::{Error, ExportOptions, OnConflict, Operation};

/// An export response with these keys and this last line.
pub fn export_response(keys: &[&str], last: &Value) -> String {
    let record =
        |key| json!({"key": key, "kind": "string", "value": "x", "revision": 2, "create_revision": 1, "created_at": "", "updated_at": ""});
    let lines = keys.iter().map(record).chain([last.clone()]);
    response(
        200,
        &["kv-revision: 3"],
        &lines.map(|line| line.to_string() + "\n").collect::<String>(),
    )
}

#[tokio::test]
async fn export_with_missing_records_keeps_failing() {
    let short = export_response(&["a"], &json!({"end": true, "count": 2}));
    let server = Server::start([short, export_response(&[], &json!({"end": true, "count": 0}))]).await;
    let mut export = server.client().export_records(ExportOptions::default());
    export.next().await.unwrap();
    // Resuming after the last key would hide the gap.
    for _ in 0..2 {
        let next = export.next().await;
        assert!(matches!(next, Err(Error::Unexpected { .. })), "{next:?}");
    }
}

#[tokio::test]
async fn import_requests_end_with_their_count_and_fit_one_mebibyte() {
    let server = Server::start(vec![response(200, &[], r#"{"imported":1,"skipped":0}"#); 4]).await;
    let mut import = server.client().import_records(OnConflict::Overwrite);
    let records = (0..5).map(|number| Operation::put(number.to_string(), "x".repeat(400_000)));
    import.add_all(records).await.unwrap();
    import.finish().await.unwrap();
    let requests = server.requests();
    let last_lines: Vec<_> = requests.iter().filter_map(|request| request.body.lines().last()).collect();
    assert!(last_lines == [2, 2, 1].map(|count| format!(r#"{{"end":true,"count":{count}}}"#)));
    assert!(requests.iter().all(|request| request.body.len() <= 1 << 20));
}

#[tokio::test]
async fn truncated_import_request_fails() {
    let server = Server::start([response(200, &[], r#"{"imported":1,"skipped":0,"revision":5,"end_seen":false}"#)]).await;
    let mut import = server.client().import_records(OnConflict::Overwrite);
    import.add_all(["a", "b"].map(|key| Operation::put(key, "x"))).await.unwrap();
    let finished = import.finish().await;
    assert!(matches!(finished, Err(Error::Unexpected { .. })), "{finished:?}");
}

#[tokio::test]
async fn export_reconnects_after_token_expiry() {
    let expired = json!({"end": false, "problem": Problem::new(Code::TokenExpired, "expired", "t")});
    let server = Server::start([
        export_response(&["a"], &expired),
        export_response(&["b"], &json!({"end": true, "count": 1})),
    ])
    .await;
    let mut export = server.client().export_records(ExportOptions::default());
    for key in ["a", "b"] {
        assert_eq!(export.next().await.unwrap().unwrap().key, key);
    }
    assert_eq!(export.next().await.unwrap(), None);
}
