//! Tests of the representations of a record (RFC 9110): content negotiation, response headers and conditional requests.

use serde_json::json;

use super::{
    server::{TestServer, read_to_close},
    *,
};

const ITEM: &str = "application/vnd.kv.item+json";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vary_names_the_headers_that_select_the_body() {
    let client = Client::new().await;
    client
        .call("PUT", "keys/a", &[("content-type", "text/plain")], "a".repeat(2_000))
        .await;
    let both = "accept, accept-encoding";
    let coding = "accept-encoding";
    for (path, expected) in [
        ("keys/a", both),
        ("keys?key=a", both),
        ("changes?timeout=0s", both),
        ("keys", coding),
        ("usage", coding),
        ("/api/v1/openapi.json", coding),
        ("/api/v1/docs/swagger/swagger-ui.css", coding),
    ] {
        for header in [("x", "x"), ("accept-encoding", "gzip"), ("accept", ITEM)] {
            for method in ["GET", "HEAD"] {
                let response = client.call(method, path, &[header], "").await;
                let vary: Vec<_> = response.headers.get_all("vary").iter().collect();
                assert_eq!(vary, [expected], "{method} {path} {header:?}");
            }
        }
    }
    let unchanged = client.call("GET", "keys/a", &[("if-none-match", "*")], "").await;
    assert_eq!((unchanged.status.as_u16(), unchanged.header("vary")), (304, Some(both)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accept_selects_value_or_envelope_by_weight() {
    let client = Client::new().await;
    client.call("PUT", "keys/a", &[("content-type", "text/plain")], "a").await;
    for (accept, expected) in [
        ("ITEM", ITEM),
        ("*/*, ITEM", ITEM),
        ("text/plain, ITEM", ITEM),
        ("image/png, ITEM;q=0.1", ITEM),
        ("text/*;q=0.2, ITEM;q=0.5", ITEM),
        ("text/plain;q=0, */*", ITEM),
        ("ITEM;q=0", "text/plain"),
        ("ITEM; charset=utf-8; Q=0.000, */*", "text/plain"),
        ("ITEM;q=0.5, text/plain", "text/plain"),
        ("ITEM;q=0.5, */*", "text/plain"),
        ("application/*", "text/plain"),
        ("application/json", "text/plain"),
        ("*/*", "text/plain"),
    ] {
        let response = client.call("GET", "keys/a", &[("accept", &accept.replace("ITEM", ITEM))], "").await;
        assert_eq!(response.header("content-type"), Some(expected), "{accept}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accept_selects_the_format_of_the_feed_by_weight() {
    let client = Client::new().await;
    let json = "application/json";
    let lines = "application/x-ndjson";
    let events = "text/event-stream";
    for (accept, expected) in [
        ("text/event-stream;q=0, application/json", json),
        ("application/x-ndjson;q=0", json),
        ("application/json;q=0.1, text/event-stream", events),
        ("application/json;q=0, application/*", lines),
        ("text/event-stream, application/json", events),
        ("application/x-ndjson, */*", lines),
        ("*/*", json),
    ] {
        let response = client.call("HEAD", "changes", &[("accept", accept)], "").await;
        assert!(response.header("content-type").unwrap().starts_with(expected), "{accept}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn swagger_files_obey_accept_encoding() {
    let client = Client::new().await;
    for (accepted, expected) in [("gzip, zstd", Some("gzip")), ("identity", None), ("gzip;q=0", None), ("zstd", None)] {
        let path = "/api/v1/docs/swagger/swagger-ui.css";
        let file = client.call("GET", path, &[("accept-encoding", accepted)], "").await;
        assert_eq!(file.header("content-encoding"), expected, "{accepted}");
        assert_eq!(std::str::from_utf8(&file.body).is_ok(), expected.is_none(), "{accepted}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn browser_does_not_execute_a_stored_value() {
    let client = Client::new().await;
    for (media, is_sandboxed) in [
        ("text/html", true),
        ("image/svg+xml", true),
        ("application/xhtml+xml", true),
        ("text/xml", true),
        // Browsers use the last type of a list.
        ("text/plain; a=b, text/html", true),
        ("text/plain", false),
    ] {
        client
            .call("PUT", "keys/a", &[("content-type", media)], "<script>alert(1)</script>")
            .await;
        let value = client.get("a").await;
        assert_eq!(value.header("content-type"), Some(media));
        assert_eq!(value.header("x-content-type-options"), Some("nosniff"), "{media}");
        let policy = is_sandboxed.then_some("default-src 'none'; sandbox");
        assert_eq!(value.header("content-security-policy"), policy, "{media}");
    }
}

pub(super) async fn check_many_metadata_entries(server: &TestServer) {
    // These request headers enable every optional response header.
    let optional = "prefer: kv-details\r\naccept-encoding: gzip\r\n";
    for (count, media, headers, is_omitted) in [
        (80, "text/html", optional, false),
        (90, "text/plain", "", false),
        (90, "text/html", optional, true),
        (120, "text/plain", "", true),
    ] {
        let meta: serde_json::Map<_, _> = (0..count).map(|number| (format!("m{number}"), json!("1"))).collect();
        let put = json!({"op": "put", "key": "meta", "value": "v".repeat(2_000), "content_type": media, "meta": meta});
        assert_eq!(server.client.post("batch", json!({"ops": [put]})).await.status, 200);
        for method in ["GET", "HEAD"] {
            let response = read_to_close(
                &mut server
                    .start_request(method, "meta", &format!("connection: close\r\n{headers}"))
                    .await,
            )
            .await;
            let (head, _) = response.split_once("\r\n\r\n").unwrap();
            assert!(head.lines().count() < 100, "{count}: {head}");
            assert_eq!(head.matches("kv-meta-").count(), if is_omitted { 0 } else { count }, "{head}");
            assert_eq!(head.contains(&format!("kv-metadata-omitted: {count}")), is_omitted, "{head}");
        }
        assert_eq!(server.client.run("GET keys/meta?view=item").await.json()["meta"], json!(meta));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn response_stays_below_100_headers() {
    check_many_metadata_entries(&TestServer::for_client(Client::new().await).await).await;
}

const DATE: &str = "Sat, 01 Jan 2000 00:00:00 GMT";

/// Sends a request, replacing `#` in its headers with the current revision of the record `a`.
async fn conditional(client: &Client, request: &str, headers: &[(&str, &str)], body: &'static str) -> TestResponse {
    let current = client.get("a").await.header("etag").unwrap_or("1").replace('"', "");
    let values: Vec<_> = headers.iter().map(|(_, value)| value.replace('#', &current)).collect();
    let headers: Vec<_> = headers.iter().zip(&values).map(|((name, _), value)| (*name, &**value)).collect();
    let (method, path) = request.split_once(' ').unwrap();
    client.call(method, path, &headers, body).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn put_accepts_lists_of_entity_tags() {
    let client = Client::new().await;
    for _ in 0..3 {
        client.put("a", "old").await;
    }
    let cases: &[(&[(&str, &str)], u16)] = &[
        (&[("if-match", r##""1", "#", "999999""##)], 204),
        (&[("if-match", r#""1""#), ("if-match", r##""#""##)], 204),
        (&[("if-match", r##", "a,b" ,, "#","##)], 204),
        (&[("if-match", r#""1", "999999""#)], 412),
        (&[("if-match", r##""1", "2", W/"#""##)], 412),
        (&[("if-none-match", r#""1", "2""#)], 204),
        (&[("if-none-match", r#""999999", "other""#)], 204),
        (&[("if-none-match", r##""1", "#""##)], 412),
        (&[("if-none-match", r#""1""#), ("if-none-match", r##"W/"#""##)], 412),
        (&[("if-match", r##""#""##), ("if-none-match", r#""1""#)], 204),
        (&[("if-match", r#""2""#), ("if-none-match", r#""999999""#)], 412),
        (&[("if-match", r##""1", "#""##), ("kv-if-revision", "1")], 412),
        (&[("if-match", "*"), ("if-match", r##""#""##)], 400),
    ];
    for (headers, status) in cases {
        let before = client.get("a").await.revision();
        assert_eq!(
            conditional(&client, "PUT keys/a", headers, "new").await.status,
            *status,
            "{headers:?}"
        );
        assert_eq!(client.get("a").await.revision() > before, *status == 204, "{headers:?}");
    }
    let writer = client.with_claims(|claims| claims.scope = "write".to_owned());
    let list = r#""1", "2""#;
    assert_eq!(writer.call("PUT", "keys/b", &[("if-match", list)], "").await.status, 412);
    assert_eq!(writer.call("PUT", "keys/b", &[("if-none-match", list)], "").await.status, 201);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_single_record_write_accepts_a_list_in_if_match() {
    let client = Client::new().await;
    client.post("counters/a", serde_json::json!({"add": 1})).await;
    for (request, body) in [("POST counters/a", r#"{"add":1}"#), ("PATCH keys/a", "7"), ("DELETE keys/a", "")] {
        let other = conditional(&client, request, &[("if-match", r#""999998", "999999""#)], body).await;
        assert_eq!(other.error(), (412, Code::PreconditionFailed), "{request}");
        let listed = conditional(&client, request, &[("if-match", r##""999999", "#""##)], body).await;
        assert!(listed.status.is_success(), "{request}: {:?}", listed.body);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_concurrent_writes_with_the_same_list_wins() {
    let client = Client::new().await;
    let list = format!("\"999999\", \"{}\"", client.put("a", "old").await.revision());
    let headers = [("if-match", list.as_str())];
    let responses = futures::future::join_all((0..10).map(|_| client.call("PUT", "keys/a", &headers, "new"))).await;
    assert_eq!(responses.iter().filter(|response| response.status == 204).count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_combine_header_lines_and_ignore_date_conditions() {
    let client = Client::new().await;
    client.put("a", "1").await;
    type Headers<'a> = &'a [(&'a str, &'a str)];
    let cases: &[(&str, Headers<'_>, u16)] = &[
        ("GET keys/a", &[("if-none-match", r#""x""#), ("if-none-match", r##"W/"#""##)], 304),
        ("GET keys/a", &[("if-match", r#""x""#), ("if-match", r##""#""##)], 200),
        ("GET keys/a", &[("if-modified-since", DATE)], 200),
        ("GET keys/a", &[("if-modified-since", DATE), ("if-none-match", r##""#""##)], 304),
        ("GET keys/a", &[("if-unmodified-since", DATE)], 200),
        ("GET keys/a", &[("range", "bytes=0-0"), ("if-range", r##""#""##)], 200),
        ("GET keys", &[("if-modified-since", DATE)], 200),
        ("PUT keys/a", &[("if-modified-since", DATE)], 204),
        ("PUT keys/a", &[("if-unmodified-since", DATE), ("if-match", r##""#""##)], 204),
        // Ignoring the only condition of a write could lose an update.
        ("PUT keys/a", &[("if-unmodified-since", DATE)], 400),
    ];
    for (request, headers, status) in cases {
        assert_eq!(
            conditional(&client, request, headers, "").await.status,
            *status,
            "{request} {headers:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn weak_tag_in_if_match_fails_and_names_the_remedy() {
    let client = Client::new().await;
    let revision = client.put("a", "1").await.revision();
    for request in ["GET keys/a", "PUT keys/a", "PATCH keys/a", "DELETE keys/a", "PUT keys/absent"] {
        let problem = conditional(&client, request, &[("if-match", r##"W/"#""##)], "").await.problem();
        assert_eq!((problem.status, problem.pointer.as_deref()), (412, Some("If-Match")), "{request}");
        assert!(problem.detail.contains("without W/"), "{}", problem.detail);
    }
    assert_eq!(client.get("a").await.revision(), revision);
    assert_eq!(client.get("absent").await.status, 404);
}
