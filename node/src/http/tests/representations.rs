//! Content negotiation, and the response headers that describe a stored value.

use serde_json::json;

use super::{
    server::{TestServer, read_to_close},
    *,
};

const ITEM: &str = "application/vnd.kv.item+json";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vary_names_the_headers_that_select_the_body() {
    let client = Client::upgraded().await;
    client
        .call("PUT", "keys/a", &[("content-type", "text/plain")], "a".repeat(2_000))
        .await;
    let (both, coding) = ("accept, accept-encoding", "accept-encoding");
    for (path, expected) in [
        ("keys/a", both),
        ("keys?key=a", both),
        ("changes?timeout=0s", both),
        ("keys", coding),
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
    let client = Client::upgraded().await;
    let (json, lines, events) = ("application/json", "application/x-ndjson", "text/event-stream");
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
    check_many_metadata_entries(&TestServer::for_client(Client::upgraded().await).await).await;
}
