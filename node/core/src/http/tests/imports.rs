//! Tests of import validation: end lines, the fields of a line, and files in other formats.

use std::convert::Infallible;

use serde_json::json;

use super::*;
use crate::fixtures::limits;

const LINES: &[(&str, &str)] = &[("content-type", "application/x-ndjson")];

fn records(keys: std::ops::Range<usize>) -> String {
    keys.map(|key| format!("{{\"key\":\"k{key}\",\"value\":\"v\"}}\n")).collect()
}

fn end_line(count: usize) -> String {
    format!("{}\n", json!({"end": true, "count": count, "revision": 9}))
}

async fn import(client: &Client, body: impl Into<Body>) -> TestResponse {
    client.call("POST", "import", LINES, body).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn end_line_with_a_wrong_count_is_refused() {
    let client = Client::new().await;
    for (present, stated) in [(100, 1_200), (0, 7), (12, 11)] {
        let refused = import(&client, records(0..present) + &end_line(stated)).await;
        assert_eq!(refused.status, 400, "{:?}", refused.body);
        let problem = refused.problem();
        assert_eq!(problem.pointer, Some(format!("/{}/count", present + 1)));
        let counts = format!("counts {stated} records, but {present} precede it");
        assert!(problem.detail.contains(&counts), "{}", problem.detail);
    }
    assert_eq!(client.usage().await.1, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn response_reports_whether_the_body_had_an_end_line() {
    let client = Client::new().await;
    let expired = "{\"key\":\"old\",\"value\":\"v\",\"expires_at\":\"2020-01-01T00:00:00Z\"}\n\n";
    for (body, end_seen) in [
        (String::new(), false),
        (records(0..2), false),
        (records(0..2) + &end_line(2) + "\n", true),
        (records(0..600) + expired + &end_line(601), true),
        (records(0..2) + &end_line(2) + &records(2..5) + &end_line(3), true),
        (records(0..2) + &end_line(2) + &records(2..5), false),
    ] {
        let imported = import(&client, body.clone()).await;
        assert_eq!(imported.json()["end_seen"], end_seen, "{:?} for {body}", imported.body);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resumed_export_can_be_appended_to_its_first_part() {
    let client = Client::new().await;
    import(&client, records(0..5)).await;
    let rest = client.run("GET export?start_after=k1").await.body;
    let rest = std::str::from_utf8(&rest).unwrap();
    let imported = import(&client, records(0..2) + rest).await.json();
    assert_eq!((&imported["imported"], &imported["end_seen"]), (&json!(5), &json!(false)));
    assert_eq!(import(&client, rest.to_owned()).await.json()["end_seen"], true);
    let (_, shortened) = rest.split_once('\n').unwrap();
    assert_eq!(import(&client, shortened.to_owned()).await.status, 400);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ttl_seconds_sets_the_expiry_unless_expires_at_does() {
    let client = Client::new().await;
    let in_an_hour = client.member.app.now_ms() + 3_600_000;
    for (mut line, seconds) in [
        (json!({"ttl_seconds": 60}), 30..=60),
        (json!({"ttl_seconds": 60.0}), 30..=60),
        (json!({"ttl_seconds": 60, "expires_at": null}), 30..=60),
        (json!({"ttl_seconds": null, "ttl": "1m"}), 30..=60),
        (json!({"ttl_seconds": 60, "expires_at": in_an_hour}), 3_500..=3_601),
    ] {
        line["key"] = json!("s");
        line["value"] = json!("x");
        assert_eq!(import(&client, line.to_string()).await.status, 200, "{line}");
        let remaining = client.run("GET keys").await.json()["items"][0]["ttl_seconds"].as_u64();
        assert!(
            remaining.is_some_and(|remaining| seconds.contains(&remaining)),
            "{line}: {remaining:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn field_that_would_be_ignored_is_refused() {
    let client = Client::new().await;
    for (line, pointer) in [
        (r#"{"key":"a","value":"x","end":true}"#, "/1/end"),
        (r#"{"key":"a","value":"x","count":1}"#, "/1/count"),
        (r#"{"key":"a","value":"x","start_after":"b"}"#, "/1/start_after"),
        (r#"{"key":"a","value":"x","problem":{}}"#, "/1/problem"),
        (r#"{"key":"a","value":"x","ttl":5,"ttl_seconds":60}"#, "/1/ttl_seconds"),
        (r#"{"key":"a","value":"x","ttl_seconds":"soon"}"#, "/1/ttl_seconds"),
        (r#"{"end":true,"value":"x"}"#, "/1/end"),
        (r#"{"end":true,"meta":{"a":"b"}}"#, "/1/end"),
        (r#"{"end":true,"problem":{}}"#, "/1"),
        (r#"{"end":false,"start_after":"b"}"#, "/1"),
    ] {
        let refused = import(&client, line).await;
        assert_eq!(refused.status, 400, "{line}");
        assert_eq!(refused.problem().pointer.as_deref(), Some(pointer), "{line}");
    }
    assert_eq!(client.usage().await.1, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_that_expires_during_the_import_is_skipped() {
    let client = Client::new().await;
    let imports = ["overwrite", "skip"].map(async |conflict| {
        let app = client.member.app.clone();
        let expires_ms = app.now_ms() + 1_300;
        let line = json!({"key": "short", "value": "v", "expires_at": crate::protocol::time::format(expires_ms)});
        let first = futures::stream::once(async move { format!("{line}\n") });
        let second = futures::stream::once(async move {
            while app.now_ms() + 900 < expires_ms {
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            }
            json!({"key": conflict, "value": "v"}).to_string()
        });
        let parts = futures::StreamExt::map(futures::StreamExt::chain(first, second), Ok::<_, Infallible>);
        let path = format!("import?on_conflict={conflict}");
        client.call("POST", &path, LINES, Body::from_stream(parts)).await.json()
    });
    for imported in futures::future::join_all(imports).await {
        assert_eq!((&imported["imported"], &imported["skipped"]), (&json!(1), &json!(1)), "{imported}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn common_ndjson_media_types_are_accepted() {
    let client = Client::new().await;
    for media in [
        "application/ndjson",
        "application/jsonl; charset=utf-8",
        "application/x-jsonl",
        "application/jsonlines",
        "application/x-jsonlines",
        "application/json-lines",
        "application/json",
        "application/octet-stream",
    ] {
        let imported = client.call("POST", "import", &[("content-type", media)], records(0..2)).await;
        assert_eq!(imported.status, 200, "{media}");
    }
    for (media, hint) in [("text/csv", "CSV"), ("application/gzip", "Content-Encoding: gzip")] {
        let refused = client.call("POST", "import", &[("content-type", media)], "").await.problem();
        assert!(refused.status == 415 && refused.detail.contains(hint), "{refused:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_formats_are_refused_with_the_cause_and_a_remedy() {
    let limits = limits(|limits| limits.max_value_size = 1 << 10);
    let client = Client::with_limits(limits).await;
    let record = json!({"key": "a", "value": {"flags": 1}});
    let pair = json!({"key": "YQ==", "create_revision": 2, "mod_revision": 2, "version": 1, "value": "eA=="});
    let etcd = |count| {
        format!(
            r#"{{"header":{{"revision":2}},"kvs":{},"count":{count}}}"#,
            json!(vec![&pair; count])
        )
    };
    let consul = json!({"key": "a", "flags": 0, "value": "eA=="});
    let has_remedy = |detail: &str| detail.contains("takes NDJSON") && detail.contains("`kubectl kv import`");
    for (body, cause) in [
        (json!([record]).to_string(), "invalid type: sequence"),
        (format!("{:#}", json!([record])), "invalid type: sequence"),
        (json!(vec![&record; 5_000]).to_string(), "invalid type: sequence"),
        (format!("{record:#}\n{record:#}\n"), "EOF while parsing"),
        ("{\"key\": \"a\",\r\n \"value\": 1}".to_owned(), "EOF while parsing"),
        (format!("{record}{record}"), "trailing characters"),
        (format!("{record}\n{{\"key\":\"b\",\"val"), "EOF while parsing"),
        ("key,value\r\na,1\r\n".to_owned(), "expected value"),
        ("\"key\";\"value\"\n\"a\";\"1\"\n".to_owned(), "invalid type: string"),
        ("key\tvalue\na\t1\n".to_owned(), "expected value"),
        (etcd(1), "unknown field `header`"),
        (etcd(5_000), "unknown field `header`"),
        (etcd(1).replace(r#"{""#, "{\n  \""), "EOF while parsing"),
        (pair.to_string(), "unknown field `mod_revision`"),
        (format!("{:#}", json!([consul])), "invalid type: sequence"),
        (consul.to_string(), "unknown field `flags`"),
        (
            r#"[{"LockIndex":0,"Key":"a","Flags":0,"Value":"eA=="}]"#.to_owned(),
            "invalid type: sequence",
        ),
        ("greeting\nhello\n".to_owned(), "expected value"),
    ] {
        let refused = import(&client, body).await;
        assert_eq!(refused.error(), (400, Code::InvalidBody), "{cause}");
        let detail = refused.problem().detail;
        assert!(detail.contains(cause) && has_remedy(&detail), "{cause}: {detail}");
    }
    let overlong = import(&client, format!("[{}", "1,".repeat(9 << 20))).await.problem();
    assert!(overlong.status == 413 && has_remedy(&overlong.detail), "{overlong:?}");
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    std::io::Write::write_all(&mut gzip, records(0..2).as_bytes()).unwrap();
    let detail = import(&client, gzip.finish().unwrap()).await.problem().detail;
    assert!(detail.contains("Content-Encoding: gzip"), "{detail}");
    assert_eq!(client.usage().await.1, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reading_ahead_changes_no_count_and_writes_nothing_after_an_error() {
    let client = Client::new().await;
    let expired = "{\"key\":\"old\",\"value\":\"v\",\"expires_at\":\"2020-01-01T00:00:00Z\"}\n";
    let batch = |number: usize| records(number * 499..(number + 1) * 499) + expired;
    for (query, body, line, counts, keys) in [
        ("", batch(0) + expired + "{\n", 502, "499 records were imported and 2 skipped", 499),
        (
            "?on_conflict=fail",
            batch(1) + &batch(0) + &batch(2) + "{\n",
            501,
            "499 records were imported and 2 skipped",
            998,
        ),
        (
            "?on_conflict=skip",
            batch(1) + &batch(2) + "{\n",
            1_001,
            "499 records were imported and 501 skipped",
            1_497,
        ),
    ] {
        let detail = client.call("POST", &format!("import{query}"), LINES, body).await.problem().detail;
        assert!(
            detail.starts_with(&format!("line {line}: ")) && detail.ends_with(counts),
            "{detail}"
        );
        assert_eq!(client.usage().await.1, keys);
    }
}
