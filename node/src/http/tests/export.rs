//! Tests of exporting a tenant's records as NDJSON and importing them.

use serde_json::json;

use super::*;

const LINES: &[(&str, &str)] = &[("content-type", "application/x-ndjson")];

fn lines(response: &TestResponse) -> Vec<Value> {
    let text = std::str::from_utf8(&response.body).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn export_and_import_round_trip() {
    let client = Client::upgraded().await;
    let typed = |media| [("content-type", media), ("kv-meta-by", "me")];
    client
        .call("PUT", "keys/j?ttl=1h", &typed("application/json"), "{\n\"n\": 1.0}")
        .await;
    client.call("PUT", "keys/t", &typed("text/csv"), "a\nb").await;
    client.call("PUT", "keys/b", &[], vec![0xff, 0]).await;
    client.call("PUT", "keys/large", &[], "x".repeat(300_000)).await;
    client.post("lists/l", json!({"op": "push", "values": ["x", "y"]})).await;
    client.post("counters/n", json!({"add": 7})).await;
    let exported = client.run("GET export").await;
    assert_eq!(
        (exported.status.as_u16(), exported.header("content-type")),
        (200, Some("application/x-ndjson"))
    );
    let all = lines(&exported);
    assert_eq!(all.len(), 7);
    assert_eq!((&all[6]["end"], &all[6]["count"]), (&json!(true), &json!(6)));
    let revision = exported.header("kv-revision").unwrap().parse::<u64>().unwrap();
    assert_eq!(
        all[6]["revision"], revision,
        "the header gives the revision to clients that read only a part"
    );

    let other = client.other_tenant().await;
    let imported = other.call("POST", "import", LINES, exported.body.clone()).await;
    assert_eq!(imported.status, 200, "{:?}", imported.body);
    assert_eq!((&imported.json()["imported"], &imported.json()["skipped"]), (&json!(6), &json!(0)));
    for key in ["j", "t", "b", "large", "l", "n"] {
        let (before, after) = (client.get(key).await, other.get(key).await);
        assert_eq!(after.body, before.body, "{key}");
        for name in ["content-type", "kv-kind", "kv-meta-by", "kv-expires"] {
            assert_eq!(after.header(name), before.header(name), "{key} {name}");
        }
    }
    let rest = lines(&client.run("GET export?start_after=l&prefix=").await);
    let keys: Vec<_> = rest.iter().filter_map(|line| line["key"].as_str()).collect();
    assert_eq!(keys, ["large", "n", "t"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_conflict_controls_existing_keys() {
    let client = Client::upgraded().await;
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
    let endless = "x".repeat(8 << 20);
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
    let client = Client::upgraded().await;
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
    let exported = client.run("GET export").await;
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
