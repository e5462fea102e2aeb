//! Tests of single-record requests, and of responses whose headers a proxy has changed.

use std::time::Duration;

use kvfleet_api::{Code, Problem, error::Outcome};

use super::scripted::{Server, response};
use crate::data::{Error, Operation, Patch, PutOptions};

#[tokio::test]
async fn revision_is_parsed_from_weak_or_suffixed_etag() {
    for tag in [r#""6""#, r#"W/"6""#, r#""6-gzip""#, r#"W/"6-zstd""#] {
        let server = Server::start([response(200, &[&format!("etag: {tag}"), "kv-revision: 9"], "one")]).await;
        assert_eq!(server.client().get("a").await.unwrap().unwrap().revision, 6, "{tag}");
    }
}

#[tokio::test]
async fn read_without_record_revision_fails() {
    // The `KV-Revision` of a read is the member's revision, not the record's.
    for header in ["kv-revision: 9", r#"etag: "5f3a-1c""#, r#"etag: "6-17""#, r#"etag: "0""#] {
        let server = Server::start([response(200, &[header], "one")]).await;
        let read = server.client().get("a").await;
        assert!(matches!(read, Err(Error::Unexpected { .. })), "{header}: {read:?}");
    }
}

#[tokio::test]
async fn write_without_result_headers_has_unknown_outcome() {
    let client = Server::start(vec![response(204, &[], ""); 3]).await.client();
    let options = PutOptions::default();
    for error in [
        client.put("a", "one", &options).await.unwrap_err(),
        client.patch("a", &Patch::Keep, &options).await.unwrap_err(),
        client.delete("a").await.unwrap_err(),
    ] {
        assert_eq!(error.outcome(), Outcome::Unknown, "{error}");
    }
}

#[test]
fn sub_millisecond_ttl_is_rounded_up() {
    for (ttl, expected) in [(Duration::from_micros(100), "1ms"), (Duration::ZERO, "0ms")] {
        let operation = serde_json::to_value(Operation::put("a", "1").ttl(ttl)).unwrap();
        assert_eq!(operation.get("ttl").unwrap(), expected);
    }
}

#[tokio::test]
async fn metadata_falls_back_to_separate_headers() {
    let mut unknown = Problem::new(Code::InvalidParameter, "unknown header", "t");
    unknown.pointer = Some("kv-metadata".to_owned());
    let unknown = response(400, &[], &serde_json::to_string(&unknown).unwrap());
    let server = Server::start([unknown, response(201, &["kv-revision: 7"], "")]).await;
    let options = PutOptions {
        meta: [("owner_id".to_owned(), "7".to_owned())].into(),
        ..PutOptions::default()
    };
    assert_eq!(server.client().put("a", "one", &options).await.unwrap().revision, 7);
    let last = server.requests().pop().unwrap().head;
    assert!(last.contains("kv-meta-owner_id: 7") && !last.contains("kv-metadata"), "{last}");
}
