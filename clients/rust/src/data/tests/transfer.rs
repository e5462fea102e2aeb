//! Tests of exports and imports that lose lines in transit.

use kvfleet_api::{Code, Problem};
use serde_json::{Value, json};

use super::scripted::{Server, response};
use crate::data::{Error, ExportOptions, OnConflict, Operation};

/// An export response with these keys and this last line.
pub fn export_response(keys: &[&str], last: &Value) -> String {
    let records: String = keys.iter().copied().map(line).collect();
    response(200, &["kv-revision: 3"], &format!("{records}{last}\n"))
}

fn line(key: &str) -> String {
    format!(r#"{{"key":"{key}","kind":"string","value":"x","revision":2,"create_revision":1,"created_at":"","updated_at":""}}"#) + "\n"
}

/// Starts a server that sends one of `bodies` per connection, each shorter than its `Content-Length`, and at the next revision.
async fn truncating_server(bodies: Vec<String>) -> Server {
    let truncated = |(revision, body)| format!("HTTP/1.1 200 OK\r\nkv-revision: {revision}\r\ncontent-length: 9999\r\n\r\n{body}");
    Server::start((1..).zip(bodies).map(truncated)).await
}

#[tokio::test]
async fn export_resumes_after_interruption() {
    let last = "{\"end\":true,\"count\":1,\"revision\":3}\n";
    let half = &line("c")[..20];
    let server = truncating_server(vec![line("a") + &line("b") + half, String::new(), line("c") + last]).await;
    let mut export = server.retrying_client().export_records(ExportOptions::default());
    for key in ["a", "b", "c"] {
        let record = export.next().await.unwrap().unwrap();
        assert_eq!(
            (record.key.as_str(), export.last_key(), export.revision()),
            (key, Some(key), Some(1))
        );
    }
    assert_eq!(export.next().await.unwrap(), None);
    assert_eq!(export.next().await.unwrap(), None);
    let queries = server.head_lines("get /api/v1/tenants/acme/export");
    let resumed = "?start_after=b&revision=1&consistency=linearizable http/1.1";
    assert_eq!(queries, ["?consistency=linearizable http/1.1", resumed, resumed]);
}

#[tokio::test]
async fn export_without_retries_resumes_on_next_call() {
    let server = truncating_server(vec![line("a"), line("b")]).await;
    let mut export = server.client().export_records(ExportOptions::default());
    assert_eq!(export.next().await.unwrap().unwrap().key, "a");
    assert!(export.next().await.unwrap_err().is_retryable());
    assert_eq!(export.next().await.unwrap().unwrap().key, "b");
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
        assert!(
            matches!(&next, Err(error) if error.to_string().contains("counted 2 records")),
            "{next:?}"
        );
    }
}

#[tokio::test]
async fn import_requests_end_with_their_count_and_fit_one_mebibyte() {
    let server = Server::start(vec![response(200, &[], r#"{"imported":1,"skipped":0,"end_seen":true}"#); 4]).await;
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
