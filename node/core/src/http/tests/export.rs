//! Tests of exporting a tenant's records as NDJSON and importing them.

use serde_json::json;

use super::*;

const LINES: &[(&str, &str)] = &[("content-type", "application/x-ndjson")];

fn lines(response: &TestResponse) -> Vec<Value> {
    let text = std::str::from_utf8(&response.body).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_conflict_controls_existing_keys() {
    let client = Client::new().await;
    client.put("k0003", "old").await;
    let body = |from: usize| -> String {
        (from..1_200)
            .map(|number| format!("{{\"key\":\"k{number:04}\",\"value\":\"new\"}}\n"))
            .collect()
    };
    let failed = client.call("POST", "import?on_conflict=fail", LINES, body(0)).await;
    assert_eq!(failed.error(), (409, Code::KeyExists));
    assert!(failed.problem().detail.starts_with("line 4: "), "{:?}", failed.problem());
    assert_eq!(
        client.get("k0000").await.status,
        404,
        "500 lines are written together or not at all"
    );
    let skipped = client.call("POST", "import?on_conflict=skip", LINES, body(0)).await;
    assert_eq!(
        (&skipped.json()["imported"], &skipped.json()["skipped"]),
        (&json!(1_199), &json!(1))
    );
    assert_eq!(client.get("k0003").await.body, "old");
    client.call("POST", "import", LINES, body(0)).await;
    assert_eq!(client.get("k0003").await.body, "new");

    let bad = format!("{}\n{{\"key\": 1}}\n", body(1_199).trim());
    let refused = client.call("POST", "import", LINES, bad).await;
    assert_eq!(
        (refused.error(), refused.problem().pointer.as_deref()),
        ((400, Code::InvalidBody), Some("/2/key"))
    );
    let endless = "x".repeat(17 << 20);
    assert_eq!(
        client.call("POST", "import", LINES, endless).await.error(),
        (413, Code::ValueTooLarge)
    );
    assert_eq!(
        client.call("POST", "import", &[("content-type", "text/csv")], "").await.error(),
        (415, Code::UnsupportedMediaType)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_copy_has_the_same_bytes_and_fields() {
    let client = Client::new().await;
    let separators = "a\u{2028}b\u{2029}c\u{85}";
    let deepest = "[".repeat(128) + &"]".repeat(128);
    let values = [
        ("json", " {\"padded\": 1.10}\t".to_owned()),
        ("json", "null".to_owned()),
        ("json", "\"text\"".to_owned()),
        ("json", "[\"not\", \"a list\"]".to_owned()),
        ("json", format!("\"{separators}\"")),
        ("json", r#"["\ud800", "\u2028", 1e999]"#.to_owned()),
        ("json", deepest),
        ("list", json!([separators, "\n"]).to_string()),
        ("list", json!(["\u{85}".repeat(500_000)]).to_string()),
        ("list", "[]".to_owned()),
        ("string", format!("\u{feff}{separators}\r\n\0")),
        ("string", String::new()),
        ("bytes", separators.to_owned()),
        ("bytes", "x".repeat(300_000)),
        ("json", "{\n\"n\": 1.0}".to_owned()),
        ("counter", "-7".to_owned()),
    ];
    let path = |number| format!("keys/{number}%E2%80%A8");
    for (number, (kind, value)) in values.iter().enumerate() {
        let query = ["", "?ttl=1h", "?timestamp=2026-01-01T00:00:00.123Z"][number % 3];
        let headers = [("kv-kind", *kind), ("kv-meta-note", separators), ("kv-meta-empty", "")];
        let put = client.call("PUT", &(path(number) + query), &headers, value.clone()).await;
        assert_eq!(put.status, 201, "{value}: {:?}", put.body);
    }
    let other = client.other_tenant().await;
    let exported = client.run("GET export?prefix=").await;
    assert_eq!(exported.header("content-type"), Some("application/x-ndjson"));
    let end = lines(&exported).pop().unwrap();
    assert_eq!((&end["end"], &end["count"]), (&json!(true), &json!(values.len())));
    assert_eq!(exported.header("kv-revision").unwrap(), end["revision"].to_string());
    let imported = other.call("POST", "import", LINES, exported.body.clone()).await;
    assert_eq!(imported.json()["imported"], values.len(), "{:?}", imported.body);
    for (number, (_, value)) in values.iter().enumerate() {
        assert_eq!(other.run(&format!("GET {}", path(number))).await.body, value.as_str());
    }
    let text = std::str::from_utf8(&exported.body).unwrap();
    assert!(!text.contains(['\u{2028}', '\u{2029}', '\u{85}']), "{text}");
    let portable = |export: &TestResponse| {
        let mut records = lines(export);
        for record in &mut records {
            for assigned in ["revision", "create_revision", "created_at", "updated_at", "ttl_seconds"] {
                record.as_object_mut().unwrap().remove(assigned);
            }
        }
        records
    };
    assert_eq!(portable(&other.run("GET export").await), portable(&exported));
}
