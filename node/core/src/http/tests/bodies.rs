//! Tests of compressed request and response bodies, including malicious ones, and of `Prefer: return`.

use std::io::{Read, Write};

use futures::StreamExt;
use serde_json::json;

use super::*;

/// One MiB of zeros compresses to about a kilobyte.
const MEGABYTE: usize = 1 << 20;

pub(super) fn gzip(plain: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(plain).unwrap();
    encoder.finish().unwrap()
}

fn zstd(plain: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::with_capacity(plain.len() + 1_000);
    zstd_safe::compress(&mut encoded, plain, 1).unwrap();
    encoded
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compressed_request_body_is_decoded() {
    let client = Client::new().await;
    let value = b"{\"total\": 9.90}".to_vec();
    let long = "0123456789".repeat(100_000).into_bytes();
    for (coding, encoded, long_encoded) in [("gzip", gzip(&value), gzip(&long)), ("zstd", zstd(&value), zstd(&long))] {
        let headers = [("content-encoding", coding), ("content-type", "application/json")];
        assert!(client.call("PUT", "keys/a", &headers, encoded).await.status.is_success());
        let get = client.get("a").await;
        assert_eq!((get.body.as_ref(), get.header("content-encoding")), (&value[..], None));
        assert!(
            client
                .call("PUT", "keys/long", &headers[..1], long_encoded)
                .await
                .status
                .is_success()
        );
        assert!(client.get("long").await.body == long);
        assert_eq!(
            client.usage().await.0,
            (1 + value.len() + 4 + long.len()) as u64,
            "charged at the decoded size"
        );
    }
    // Concatenated streams form one body, and every route accepts compression.
    let twice = [gzip(b"{\"ops\":[{\"op\":\"put\",\"key\""), gzip(b":\"b\",\"value\":\"1\"}]}")].concat();
    let headers = [("content-encoding", "gzip"), ("content-type", "application/json")];
    assert_eq!(client.call("POST", "batch", &headers, twice).await.status, 200);
    assert_eq!(client.get("b").await.body, "1");
    assert_eq!(
        client.call("DELETE", "keys/b", &headers[..1], "").await.status,
        204,
        "the coding of an empty body is ignored"
    );
    assert_eq!(client.member.app.memory_held(), 0);
}

/// Each malicious body costs bounded memory and time, and is refused with a specific error.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hostile_bodies_are_refused_and_change_nothing() {
    let client = Client::new().await;
    client.put("a", "1").await;
    let before = client.usage().await;
    let zeros = vec![0; MEGABYTE];
    let valid = gzip(b"a value");
    let bomb = |encoded: Vec<u8>| encoded.repeat(900);
    let endless = |first: &'static [u8], then: &'static [u8]| {
        let then = Bytes::from(then.repeat((64 << 10) / then.len()));
        let parts = futures::stream::iter([Bytes::from_static(first)]).chain(futures::stream::repeat(then));
        Body::from_stream(parts.map(Ok::<_, std::io::Error>))
    };
    // Two gzip headers: one with the FNAME flag, for a name that never ends, and one without flags, for endless empty blocks.
    let named = b"\x1f\x8b\x08\x08\0\0\0\0\0\xff";
    let bare = b"\x1f\x8b\x08\0\0\0\0\0\0\xff";
    for (what, coding, body, expected) in [
        ("a bomb", "gzip", bomb(gzip(&zeros)).into(), (413, Code::ValueTooLarge)),
        ("a bomb", "zstd", bomb(zstd(&zeros)).into(), (413, Code::ValueTooLarge)),
        (
            "truncated",
            "gzip",
            valid[..valid.len() - 1].to_vec().into(),
            (400, Code::InvalidBody),
        ),
        ("truncated", "zstd", zstd(b"a value")[..9].to_vec().into(), (400, Code::InvalidBody)),
        (
            "empty",
            "gzip",
            Body::from_stream(futures::stream::empty::<Result<Bytes, std::io::Error>>()),
            (400, Code::InvalidBody),
        ),
        ("plain text", "gzip", "a value".into(), (400, Code::InvalidBody)),
        ("plain text", "zstd", "a value".into(), (400, Code::InvalidBody)),
        (
            "trailing bytes",
            "gzip",
            [&valid[..], b"more"].concat().into(),
            (400, Code::InvalidBody),
        ),
        (
            "encoded twice, declared twice",
            "gzip, gzip",
            gzip(&valid).into(),
            (415, Code::UnsupportedMediaType),
        ),
        (
            "encoded twice, declared once",
            "gzip",
            gzip(&valid).into(),
            (400, Code::InvalidBody),
        ),
        ("unknown", "br", "a value".into(), (415, Code::UnsupportedMediaType)),
        ("an endless name", "gzip", endless(named, b"name"), (413, Code::ValueTooLarge)),
        (
            "endless empty blocks",
            "gzip",
            endless(bare, b"\0\0\0\xff\xff"),
            (413, Code::ValueTooLarge),
        ),
        (
            "endless skippable frames",
            "zstd",
            endless(b"", b"\x50\x2a\x4d\x18\0\0\0\0"),
            (413, Code::ValueTooLarge),
        ),
        (
            "too many empty streams",
            "gzip",
            gzip(b"").repeat(1_001).into(),
            (400, Code::InvalidBody),
        ),
        (
            "a window of 2 GiB",
            "zstd",
            b"\x28\xb5\x2f\xfd\0\xa8\x01\0\0".to_vec().into(),
            (400, Code::InvalidBody),
        ),
    ] {
        let headers = [("content-encoding", coding), ("content-type", "text/plain")];
        let refused = client.call("PUT", "keys/a", &headers, body).await;
        assert_eq!(refused.error(), expected, "{what}, {coding}: {}", refused.problem().detail);
        let unknown = expected.0 == 415;
        assert_eq!(refused.header("accept-encoding"), unknown.then_some("gzip, zstd"), "{what}");
        assert_eq!(client.member.app.memory_held(), 0, "{what}");
    }
    assert_eq!((client.usage().await, client.get("a").await.body.as_ref()), (before, &b"1"[..]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn response_is_compressed_if_accepted() {
    let client = Client::new().await;
    let text = "a line of text\n".repeat(10_000);
    let put = client
        .call("PUT", "keys/text", &[("content-type", "text/plain")], text.clone())
        .await;
    client
        .call("PUT", "keys/picture", &[("content-type", "image/png")], text.clone())
        .await;
    let accepts = [("accept-encoding", "gzip, deflate, br")];
    let get = client.call("GET", "keys/text", &accepts, "").await;
    assert_eq!(
        (get.header("content-encoding"), get.header("vary")),
        (Some("gzip"), Some("accept, accept-encoding"))
    );
    let mut plain = String::new();
    flate2::read::GzDecoder::new(&get.body[..]).read_to_string(&mut plain).unwrap();
    assert!(plain == text && get.body.len() < 5_000);
    // The entity tag is the revision regardless of the coding, so it can be used in a conditional write.
    assert_eq!(get.header("etag"), put.header("etag"));
    let head = client.call("HEAD", "keys/text", &accepts, "").await;
    assert_eq!(
        (head.header("content-encoding"), head.header("content-length")),
        (Some("gzip"), None)
    );
    let unchanged = [accepts[0], ("if-none-match", get.header("etag").unwrap())];
    assert_eq!(client.call("GET", "keys/text", &unchanged, "").await.status, 304);

    let page = client.call("GET", "keys", &accepts, "").await;
    assert_eq!(page.header("content-encoding"), Some("gzip"));
    let picture = client.call("GET", "keys/picture", &accepts, "").await;
    assert_eq!((picture.header("content-encoding"), picture.body.len()), (None, text.len()));
    let plain = client.get("text").await;
    assert!(plain.header("content-encoding").is_none() && plain.body == text);
    let document = client.call("GET", "/api/v1/openapi.json", &[("accept-encoding", "zstd")], "").await;
    assert_eq!(document.header("content-encoding"), Some("zstd"));
    drop((get, page, picture, plain));
    assert_eq!(client.member.app.memory_held(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_returns_the_record_if_preferred() {
    let client = Client::new().await;
    let prefer_record = [("prefer", "return=representation"), ("content-type", "text/plain")];
    for status in [201, 200] {
        let put = client.call("PUT", "keys/a?ttl=1h", &prefer_record, "1").await;
        assert_eq!((put.status.as_u16(), put.json()["value"].as_str()), (status, Some("1")));
        assert_eq!(put.header("preference-applied"), Some("return=representation"));
        assert_eq!(put.json()["revision"], put.revision());
        assert!(put.header("location").is_some() && put.header("kv-expires").is_some());
    }
    let json = [("prefer", "return=representation"), ("content-type", "application/json")];
    let created = client.call("POST", "keys", &json, r#"{"key":"b","value":{"n":1}}"#).await;
    assert_eq!((created.status.as_u16(), &created.json()["value"]), (201, &json!({"n": 1})));
    assert_eq!(created.header("location"), Some("/api/v1/tenants/acme/keys/b"));
    let minimal = [("prefer", "return=minimal")];
    let patched = client.call("PATCH", "keys/a?ttl=0", &minimal, "").await;
    assert_eq!((patched.status.as_u16(), patched.body.len()), (204, 0));
    assert_eq!(patched.header("preference-applied"), Some("return=minimal"));
    assert_eq!(patched.revision(), client.get("a").await.revision());
    let plain = client.put("a", "2").await;
    assert_eq!((plain.status.as_u16(), plain.header("preference-applied")), (204, None));

    // A token without the read scope does not get the record.
    let writer = client.with_claims(|claims| claims.scope = "write".to_owned());
    let put = writer.call("PUT", "keys/a", &prefer_record, "3").await;
    assert_eq!(
        (put.status.as_u16(), put.body.len(), put.header("preference-applied")),
        (204, 0, None)
    );
}
