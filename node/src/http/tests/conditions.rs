//! Conditional requests (RFC 9110, section 13).

use super::*;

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
    let client = Client::upgraded().await;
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
    let client = Client::upgraded().await;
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
    let client = Client::upgraded().await;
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
    let client = Client::upgraded().await;
    let revision = client.put("a", "1").await.revision();
    for request in ["GET keys/a", "PUT keys/a", "PATCH keys/a", "DELETE keys/a", "PUT keys/absent"] {
        let problem = conditional(&client, request, &[("if-match", r##"W/"#""##)], "").await.problem();
        assert_eq!((problem.status, problem.pointer.as_deref()), (412, Some("If-Match")), "{request}");
        assert!(problem.detail.contains("without W/"), "{}", problem.detail);
    }
    assert_eq!(client.get("a").await.revision(), revision);
    assert_eq!(client.get("absent").await.status, 404);
}
