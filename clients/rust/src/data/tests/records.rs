//! Tests of single-record requests, and of responses whose headers a proxy has changed.

use std::time::Duration;

use kvfleet_api::error::Outcome;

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
        assert!(matches!(read, Err(Error::Read(_))), "{header}: {read:?}");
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
