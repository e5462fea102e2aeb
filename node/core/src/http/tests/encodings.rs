//! Text encodings of JSON request bodies, and responses that strict JSON parsers can read.

use std::convert::Infallible;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::json;

use super::*;

const JSON: &str = "application/json";
const LINES: &[(&str, &str)] = &[("content-type", "application/x-ndjson")];

fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(order).collect()
}

/// Returns `text` in each encoding that Windows tools write.
fn encodings(text: &str) -> [Vec<u8>; 3] {
    let with_bom = format!("\u{feff}{text}");
    [
        with_bom.clone().into_bytes(),
        utf16(&with_bom, u16::to_le_bytes),
        utf16(&with_bom, u16::to_be_bytes),
    ]
}

#[test]
fn utf8_body_is_not_copied() {
    for text in ["{}", "\u{feff}{}"] {
        let body = crate::protocol::json::to_utf8(text.into()).unwrap();
        assert_eq!(body, "{}");
        assert_eq!(body.as_ptr_range().end, text.as_bytes().as_ptr_range().end);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_bodies_may_have_a_bom_or_be_utf16() {
    let client = Client::new().await;
    let put = r#"[{"op":"put","key":"doc","value":{"a":"ü😀"}}]"#;
    let merge = "application/merge-patch+json";
    let json_patch = "application/json-patch+json";
    for encoding in 0..3 {
        for (method, path, media, body) in [
            ("POST", "txn", JSON, format!(r#"{{"then":{put}}}"#).as_str()),
            ("POST", "batch", JSON, format!("{{\"ops\":{put}}}\r\n").as_str()),
            ("POST", "batch/get", JSON, r#"{"keys":["doc"]}"#),
            ("POST", "keys", JSON, format!(r#"{{"key":"new{encoding}","value":[1]}}"#).as_str()),
            ("POST", "counters/n", JSON, r#"{"add":1,"max":null}"#),
            ("PUT", "keys/value", JSON, r#"{"a":"ü"}"#),
            ("PATCH", "keys/value", JSON, r#"{"a":"ö"}"#),
            ("POST", "lists/l", JSON, r#"{"op":"push","values":["ü"]}"#),
            ("PATCH", "keys/doc", merge, r#"{"b":"ß"}"#),
            ("PATCH", "keys/doc", json_patch, r#"[{"op":"add","path":"/c","value":1}]"#),
        ] {
            let body = encodings(body)[encoding].clone();
            let response = client.call(method, path, &[("content-type", media)], body).await;
            assert!(response.status.is_success(), "{path}, encoding {encoding}: {:?}", response.body);
        }
        assert_eq!(client.get("doc").await.json(), json!({"a": "ü😀", "b": "ß", "c": 1}));
    }
    for value in encodings("{}") {
        client.call("PUT", "keys/raw", &[], value.clone()).await;
        assert_eq!(client.get("raw").await.body, value, "a stored value is never transcoded");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn import_is_decoded_across_any_chunk_boundary() {
    let client = Client::new().await;
    // U+010A contains a line feed byte in UTF-16. The second BOM comes from an appended file.
    let file = "{\"key\":\"a\",\"value\":\"\u{10a}😀\u{feff}\"}\r\n\u{feff}{\"key\":\"b\",\"value\":1}\r\n";
    for body in encodings(file) {
        for size in [1, 3, body.len()] {
            let chunks: Vec<_> = body.chunks(size).map(|chunk| Ok::<_, Infallible>(chunk.to_vec())).collect();
            let chunks = Body::from_stream(futures::stream::iter(chunks));
            let imported = client.call("POST", "import", LINES, chunks).await;
            assert_eq!(imported.json()["imported"], 2, "{:?}", imported.body);
            assert_eq!(client.get("a").await.body, "\u{10a}😀\u{feff}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_encodings_are_rejected_with_a_remedy() {
    let client = Client::new().await;
    let record = "{\"key\":\"a\",\"value\":1}\r\n";
    let utf32 = format!("\u{feff}{record}")
        .chars()
        .flat_map(|c| u32::from(c).to_le_bytes())
        .collect();
    for (body, hint) in [
        (b"{\"key\":\"caf\xe9\",\"value\":1}".to_vec(), "byte 11"),
        (utf16(record, u16::to_le_bytes), "UTF-16 with a byte order mark"),
        (utf16(record, u16::to_be_bytes), "UTF-16 with a byte order mark"),
        (utf32, "is not UTF-8"),
        (b"\xff\xfe{\0}\0\n".to_vec(), "damaged UTF-16"),
        (b"\xff\xfe{\0\0\xd8}\0".to_vec(), "damaged UTF-16"),
        (b"\x28\xb5\x2f\xfd\0\0".to_vec(), "is not UTF-8"),
        (b"PK\x03\x04\0\0".to_vec(), "is not UTF-8"),
    ] {
        for (method, path) in [("POST", "import"), ("POST", "keys"), ("PUT", "keys/a")] {
            let problem = client.call(method, path, &[("content-type", JSON)], body.clone()).await.problem();
            assert!(problem.status == 400 && problem.detail.contains(hint), "{path}: {problem:?}");
        }
    }
    assert_eq!(client.run("GET keys").await.json()["items"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn common_syntax_errors_are_named() {
    let client = Client::new().await;
    for (body, hint) in [
        ("", "empty"),
        ("{\n\"key\":\"a\",\n\"value\": NaN}", "NaN"),
        (r#"{"key":"a","value":[-Infinity]}"#, "Infinity"),
        ("// note\n{}", "comments"),
        ("```json\n{}\n```", "Markdown"),
        ("{'key':'a'}", "double quotes"),
    ] {
        let problem = client.call("POST", "keys", &[], body).await.problem();
        assert!(problem.status == 400 && problem.detail.contains(hint), "{body}: {problem:?}");
    }
}

/// `serde_json::Value` is the strict parser here.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_that_strict_parsers_reject_is_returned_as_base64() {
    let client = Client::new().await;
    let deep = "[".repeat(128) + &"]".repeat(128);
    let long = "9".repeat(400);
    let rejected = [
        r#""\ud800""#,
        r#"{"\uDC00":1}"#,
        r#""\ud800\u0041""#,
        r#""\ud800 \udc00""#,
        "[-1E999]",
        &deep,
        &long,
    ];
    let accepted = [r#""\ud83d\ude00""#, r#""\\ud800""#, r#"["1e999", "\"[", 1e308, 1e-999, true]"#];
    for value in rejected.iter().chain(&accepted) {
        let put = client.call("PUT", "keys/k", &[("content-type", JSON)], (*value).to_owned()).await;
        let changes = format!("GET changes?since={}", put.revision() - 1);
        let envelope = [("accept", "application/vnd.kv.item+json")];
        for item in [
            &client.run("GET keys").await.json()["items"][0],
            &client.run("GET keys?key=k&key=none").await.json()["items"][0],
            &client.run(&changes).await.json()["changes"][0]["item"],
            &client.call("GET", "keys/k", &envelope, "").await.json(),
        ] {
            let base64 = rejected.contains(value).then(|| STANDARD.encode(value));
            assert_eq!(item["value_base64"].as_str(), base64.as_deref(), "{value}");
            assert_eq!(item.get("value").is_some(), base64.is_none(), "{value}");
        }
        assert_eq!(client.get("k").await.body, *value);
    }
}
