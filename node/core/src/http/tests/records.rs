//! Tests of single records: writes, reads, deletes, preconditions and expiry.

use std::time::{Duration, Instant};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_is_written_read_and_deleted() {
    let client = Client::new().await;
    let value: Vec<u8> = (0..=255).collect();
    let put = client.call("PUT", "keys/a%2Fb?ttl=1h", &[], value.clone()).await;
    assert_eq!(put.status, 201);
    assert_eq!(put.header("location"), Some("/api/v1/tenants/acme/keys/a/b"));
    assert_eq!(put.header("kv-revision"), Some(put.revision().to_string().as_str()));
    assert!(put.header("kv-expires").is_some());
    assert!(put.body.is_empty());
    assert_eq!(client.usage().await, (3 + 256, 1));

    let get = client.get("a/b").await;
    assert_eq!((get.status.as_u16(), get.body.as_ref()), (200, value.as_slice()));
    assert_eq!(get.header("content-type"), Some("application/octet-stream"));
    assert_eq!((get.header("kv-kind"), get.revision()), (Some("bytes"), put.revision()));
    assert_eq!(get.header("kv-expires"), put.header("kv-expires"));
    for name in ["kv-revision", "kv-node"] {
        assert_eq!(get.header(name), None, "only sent on request");
    }
    let head = client.run("HEAD keys/a/b").await;
    assert_eq!((head.status.as_u16(), head.body.len()), (200, 0));
    assert_eq!(head.header("content-length"), Some("256"));
    assert_eq!(head.header("etag"), get.header("etag"));

    let again = client.call("PUT", "keys/a/b", &[("content-type", "text/plain")], "ü").await;
    assert_eq!(again.status, 204);
    assert!(again.revision() > put.revision());
    assert_eq!(
        again.header("kv-expires"),
        None,
        "without a ttl, the tenant's default applies: no expiry"
    );
    assert_eq!(client.usage().await, (3 + 2, 1));
    let get = client.get("a/b").await;
    assert_eq!(get.body, "ü");
    assert_eq!(
        (get.header("content-type"), get.header("kv-kind")),
        (Some("text/plain"), Some("string"))
    );

    let deleted = client.run("DELETE keys/a/b").await;
    assert_eq!((deleted.status.as_u16(), deleted.header("kv-existed")), (204, Some("true")));
    assert!(deleted.header("kv-revision").unwrap().parse::<u64>().unwrap() > again.revision());
    let deleted = client.run("DELETE keys/a/b").await;
    assert_eq!((deleted.status.as_u16(), deleted.header("kv-existed")), (204, Some("false")));
    assert_eq!(deleted.header("kv-revision"), None);
    assert_eq!(client.get("a/b").await.error(), (404, Code::KeyNotFound));
    assert_eq!(client.usage().await, (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_has_an_envelope_and_alternative_urls() {
    let client = Client::new().await;
    let headers = [("content-type", "application/json"), ("kv-meta-owner", "me")];
    let put = client.call("PUT", "keys?key=../x&ttl=90", &headers, r#"{"n": 1.10}"#).await;
    assert_eq!(put.status, 201);
    assert_eq!(put.header("location"), Some("/api/v1/tenants/acme/keys?key=%2E%2E%2Fx"));
    for (path, headers) in [
        ("keys/../x?view=item", &[][..]),
        ("keys?key=../x", &[("accept", "text/html, application/vnd.kv.item+json; q=0.9")]),
        ("keys/Li4veA?key_encoding=base64url&view=item", &[]),
    ] {
        let response = client.call("GET", path, headers, "").await;
        assert_eq!(response.header("content-type"), Some("application/vnd.kv.item+json"), "{path}");
        let item = response.json();
        for (field, expected) in [
            ("key", serde_json::json!("../x")),
            ("kind", serde_json::json!("json")),
            ("value", serde_json::json!({"n": 1.10})),
            ("meta", serde_json::json!({"owner": "me"})),
        ] {
            assert_eq!(item[field], expected, "{path}");
        }
        assert_eq!(item["revision"], item["create_revision"]);
        assert_eq!(item["created_at"], item["updated_at"]);
        assert!((85..=90).contains(&item["ttl_seconds"].as_u64().unwrap()), "{item}");
    }
    let get = client.run("GET keys?key=../x").await;
    assert_eq!(get.body, r#"{"n": 1.10}"#);
    assert_eq!(get.header("kv-meta-owner"), Some("me"));
    assert_eq!(client.run("HEAD keys?key=../x").await.status, 200);
    assert_eq!(client.run("DELETE keys?key=../x").await.header("kv-existed"), Some("true"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn preconditions_are_enforced() {
    let client = Client::new().await;
    let send = async |method: &str, name: &str, value: &str| {
        let body = if method == "PUT" { "1" } else { "" };
        client.call(method, "keys/a", &[(name, value)], body).await
    };
    let current = |failed: TestResponse| {
        assert_eq!(failed.error(), (412, Code::PreconditionFailed));
        failed.problem().current_revision
    };
    assert_eq!(current(send("PUT", "if-match", "*").await), Some(0));
    let first = send("PUT", "if-none-match", "*").await;
    assert_eq!(first.status, 201);
    assert_eq!(current(send("PUT", "kv-if-revision", "0").await), Some(first.revision()));

    let old = first.header("etag").unwrap();
    current(send("PUT", "if-match", &format!("W/{old}")).await);
    let second = send("PUT", "if-match", old).await;
    assert_eq!(second.status, 204);
    let stale = current(send("PUT", "if-match", old).await);
    assert_eq!(stale, Some(second.revision()), "it is stale now");
    let third = send("PUT", "kv-if-revision", &second.revision().to_string()).await;
    assert_eq!(third.status, 204);
    current(send("DELETE", "if-match", old).await);

    let tag = third.header("etag").unwrap();
    let unchanged = send("GET", "if-none-match", tag).await;
    assert_eq!((unchanged.status.as_u16(), unchanged.body.len()), (304, 0));
    assert_eq!(unchanged.header("etag"), Some(tag));
    assert_eq!(send("GET", "if-none-match", "\"1\"").await.status, 200);
    assert_eq!(send("GET", "if-match", tag).await.status, 200);
    assert_eq!(current(send("GET", "if-match", "\"1\"").await), Some(third.revision()));
    assert_eq!(send("DELETE", "if-match", tag).await.status, 204);
    assert_eq!(current(send("GET", "if-match", tag).await), Some(0));
    current(send("DELETE", "kv-if-revision", "7").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn record_expires() {
    let limits = TenantLimits {
        ttl_default_ms: Some(3_600_000),
        ttl_max_ms: Some(7_200_000),
        ..TenantLimits::default()
    };
    let client = Client::with_limits(limits).await;
    assert!(client.put("kept", "1").await.header("kv-expires").is_some(), "by default");
    let before_ms = client.member.app.now_ms();
    assert_eq!(client.put("brief?ttl=1s", "1").await.status, 201);
    let status = client.get("brief").await.status;
    assert!(
        status == 200 || client.member.app.now_ms() >= before_ms + 1_000,
        "{status} before the expiry"
    );
    client.wait_expired("brief").await;
    // Once expired, the record is absent for every operation.
    let scan = client.run("GET keys?keys_only=true").await.json();
    assert_eq!(scan["items"].as_array().unwrap().len(), 1);
    assert_eq!(client.usage().await.1, 1);
    assert_eq!(client.call("PUT", "keys/brief", &[("if-none-match", "*")], "2").await.status, 201);
    for query in ["ttl=3h", "ttl=0", "ttl=500ms", "expires_at=2100-01-01T00:00:00Z"] {
        let refused = client.put(&format!("b?{query}"), "1").await.error();
        assert_eq!(refused, (400, Code::InvalidTtl), "{query}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_can_request_details_and_a_local_read() {
    let client = Client::new().await;
    let put = client.call("PUT", "keys/a", &[("prefer", "return=minimal, kv-details")], "1").await;
    assert_eq!(put.header("kv-node"), Some("m0"));
    let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
    let parent = format!("00-{trace}-00f067aa0ba902b7-01");
    let headers = [("prefer", "kv-details"), ("traceparent", parent.as_str())];
    let get = client.call("GET", "keys/a", &headers, "").await;
    assert!(get.header("traceparent").unwrap().contains(trace));
    assert_eq!(get.header("kv-staleness-ms"), None);
    let local = client.get("a?consistency=any").await;
    assert_eq!((local.status, local.body.as_ref()), (StatusCode::OK, &b"1"[..]));
    assert_eq!(local.header("kv-staleness-ms"), Some("0"));
    assert_eq!(local.header("kv-revision"), put.header("kv-revision"));
    let missing = client.call("GET", "keys/none", &headers[1..], "").await;
    assert_eq!(missing.problem().trace_id, trace);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_read_honors_consistency_and_min_revision() {
    let client = Client::new().await;
    let put = client.put("a", "1").await;
    let revision = put.revision();
    let revision_text = revision.to_string();
    for mode in ["linearizable", "leader", "bounded", "any", "bounded&max_staleness=1h"] {
        for resource in ["keys/a?", "keys?prefix=a&", "usage?"] {
            let local = mode.starts_with("bounded") || mode == "any";
            let path = format!("{resource}consistency={mode}&min_revision={revision}");
            let response = client.run(&format!("GET {path}")).await;
            assert_eq!(response.status, 200, "{path}: {:?}", response.body);
            // A group with one member is never stale.
            for (name, value) in [("kv-staleness-ms", "0"), ("kv-node", "m0"), ("kv-revision", revision_text.as_str())] {
                assert_eq!(response.header(name), local.then_some(value), "{path}");
            }
        }
        let head = client.run(&format!("HEAD keys/a?consistency={mode}")).await;
        assert_eq!((head.status, head.revision()), (StatusCode::OK, revision));
        let missing = client.get(&format!("b?consistency={mode}")).await;
        assert_eq!(missing.error(), (404, Code::KeyNotFound));
        assert_eq!(
            missing.header("kv-revision"),
            Some(revision_text.as_str()),
            "absent as of this revision"
        );
        let started = Instant::now();
        let future = format!("keys/a?consistency={mode}&min_revision={}", revision + 1);
        let future = client.call("GET", &future, &[("kv-timeout", "200ms")], "").await;
        assert_eq!(future.header("retry-after"), Some("1"));
        assert_eq!(future.error(), (503, Code::TooStale), "{mode}");
        let problem = future.problem();
        assert!(problem.retryable, "{mode}");
        assert!(problem.detail.contains(&format!("revision {revision}")), "{}", problem.detail);
        assert!(started.elapsed() >= Duration::from_millis(200));
    }

    // A revision far in the future is refused immediately, regardless of the deadline.
    let started = Instant::now();
    let far = "keys/a?consistency=any&min_revision=99999999999";
    let far = client.call("GET", far, &[("kv-timeout", "20s")], "").await;
    assert_eq!((far.error(), far.header("retry-after")), ((503, Code::TooStale), Some("1")));
    assert!(far.problem().detail.contains("too far ahead"), "{}", far.problem().detail);
    assert!(started.elapsed() < Duration::from_secs(20), "the request waited for its deadline");
    crate::time_limit::check("rejection of a revision far ahead", started.elapsed(), Duration::from_secs(10));

    // A read waits for a revision that is about to be applied.
    let next = format!("a?consistency=any&min_revision={}", revision + 1);
    let (response, put) = tokio::join!(client.get(&next), client.put("a", "2"));
    assert_eq!(put.revision(), revision + 1);
    assert_eq!((response.status, response.body.as_ref()), (StatusCode::OK, &b"2"[..]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn write_accepts_ack_quorum_and_ack_all() {
    let client = Client::new().await;
    for ack in ["quorum", "all"] {
        let [put, delete] = ["PUT", "DELETE"].map(|method| format!("{method} keys/a?ack={ack}"));
        assert_eq!(client.run(&put).await.status, 201, "{ack}");
        assert_eq!(client.run(&put).await.status, 204, "{ack}");
        assert_eq!(client.run(&delete).await.header("kv-existed"), Some("true"), "{ack}");
        assert_eq!(client.run(&delete).await.header("kv-existed"), Some("false"), "{ack}");
    }
}
