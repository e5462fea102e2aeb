//! Tests of error responses, to malformed requests and to failures inside the member.

use kvfleet_api::error::Outcome;

use super::*;
use crate::{
    fixtures::limits,
    log::fake::{FakeDisk, FlushMode},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_problem_type_has_a_page() {
    let client = Client::new().await;
    let fetch = async |path: &str| client.send(Request::get(path).body(Body::empty()).unwrap()).await;
    for code in Code::ALL {
        let page = fetch(&Problem::new(*code, "", "").kind).await;
        assert_eq!(page.status, 200);
        assert_eq!(page.header("content-type"), Some("text/markdown; charset=utf-8"));
        assert!(page.body.starts_with(format!("# {}\n", code.as_str()).as_bytes()));
    }
    assert_eq!(fetch("/api/v1/docs/errors/none").await.error(), (404, Code::RouteNotFound));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unknown_paths_and_methods_are_refused() {
    let client = Client::new().await;
    for path in [
        "/",
        "/metrics",
        "/readyz",
        "/api/v1",
        "/api/v2/tenants/acme/keys/a",
        "/api/v1/tenants",
        "/api/v1/tenants/acme",
        "/api/v1/tenants/acme/",
        "/api/v1/tenants/acme/key/a",
        "/api/v1/tenants/acme/usage/",
        "/api/v1/tenants/acme/sets/a",
        "/api/v1/whoami/",
    ] {
        let response = client.run(&format!("GET {path}")).await;
        assert_eq!(response.error(), (404, Code::RouteNotFound), "{path}");
    }
    for (request, allow) in [
        ("BREW keys", "GET, HEAD, POST, DELETE"),
        ("POST keys/a", "GET, HEAD, PUT, PATCH, DELETE"),
        ("BREW keys/a", "GET, HEAD, PUT, PATCH, DELETE"),
        ("GET counters/a", "POST"),
        ("GET batch", "POST"),
        ("PUT txn", "POST"),
        ("PUT usage", "GET, HEAD"),
        ("DELETE usage", "GET, HEAD"),
    ] {
        let response = client.run(request).await;
        assert_eq!(response.error(), (405, Code::MethodNotAllowed), "{request}");
        assert_eq!(response.header("allow"), Some(allow));
    }
}

/// Method, path, headers, and the expected `pointer` of the problem.
type Case = (&'static str, &'static str, &'static [(&'static str, &'static str)], &'static str);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsupported_parameters_and_headers_are_refused_by_name() {
    let client = Client::new().await;
    assert_eq!(client.put("a", "1").await.status, 201);
    let before = client.usage().await;
    let cases: &[Case] = &[
        ("PUT", "keys/a?tll=1s", &[], "tll"),
        ("PUT", "keys/a?ack=1", &[], "ack"),
        ("DELETE", "keys/a?ack=none", &[], "ack"),
        ("GET", "keys/a?ack=all", &[], "ack"),
        ("PUT", "keys/a?timestamp=soon", &[], "timestamp"),
        ("PUT", "keys/a?timestamp=-1", &[], "timestamp"),
        ("DELETE", "keys/a?timestamp=", &[], "timestamp"),
        ("DELETE", "keys?prefix=a&timestamp=1", &[], "timestamp"),
        ("GET", "keys/a?timestamp=1", &[], "timestamp"),
        ("PUT", "keys/a?%zz=1", &[], "%zz"),
        ("PUT", "keys/a?ttl=%FF", &[], "ttl"),
        ("PUT", "keys", &[], "key"),
        ("DELETE", "keys", &[], "all"),
        ("DELETE", "keys?prefx=a", &[], "prefx"),
        ("DELETE", "keys?prefx=a&all=true", &[], "prefx"),
        ("DELETE", "keys/a?ttl=1s", &[], "ttl"),
        ("GET", "keys/a?consistency=eventual", &[], "consistency"),
        ("GET", "keys/a?consistency=", &[], "consistency"),
        ("GET", "keys/a?consistency=any&consistency=any", &[], "consistency"),
        ("GET", "keys/a?max_staleness=1s", &[], "max_staleness"),
        ("GET", "keys/a?consistency=any&max_staleness=1s", &[], "max_staleness"),
        ("GET", "keys/a?consistency=eventual&max_staleness=1s", &[], "consistency"),
        ("GET", "keys/a?consistency=bounded&max_staleness=soon", &[], "max_staleness"),
        ("GET", "keys/a?consistency=bounded&max_staleness=5", &[], "max_staleness"),
        ("GET", "keys/a?consistency=bounded&max_staleness=0s", &[], "max_staleness"),
        ("GET", "keys/a?min_revision=-1", &[], "min_revision"),
        ("GET", "keys?min_revision=new", &[], "min_revision"),
        ("GET", "usage?consistency=best", &[], "consistency"),
        ("PUT", "keys/a?consistency=any", &[], "consistency"),
        ("PUT", "keys/a?min_revision=1", &[], "min_revision"),
        ("GET", "keys/a?view=all", &[], "view"),
        ("GET", "usage?x", &[], "x"),
        ("PUT", "keys/a", &[("kv-frobnicate", "1")], "kv-frobnicate"),
        ("PUT", "keys/a", &[("kv-kind", "set")], "KV-Kind"),
        ("PUT", "keys/a", &[("kv-timeout", "soon")], "KV-Timeout"),
        ("PUT", "keys/a", &[("kv-timeout", "0s")], "KV-Timeout"),
        ("PUT", "keys/a", &[("kv-timeout", "61s")], "KV-Timeout"),
        ("PUT", "keys/a", &[("if-match", "1")], "If-Match"),
        ("PUT", "keys/a", &[("if-none-match", "1")], "If-None-Match"),
        ("PUT", "keys/a", &[("if-unmodified-since", "x")], "if-unmodified-since"),
        ("GET", "keys/a", &[("idempotency-key", "x")], "Idempotency-Key"),
        ("PUT", "keys/a", &[("kv-sequence", "1")], "KV-Sequence"),
        ("PUT", "keys/a", &[("idempotency-key", "x"), ("kv-sequence", "0")], "KV-Sequence"),
        ("PUT", "keys/a", &[("content-range", "bytes 0-1/2")], "content-range"),
        ("PUT", "keys/a", &[("kv-meta-", "x")], "KV-Meta-"),
        ("PUT", "keys/a", &[("kv-meta-a", "1"), ("kv-meta-a", "2")], "kv-meta-a"),
        ("PUT", "keys/a", &[("content-type", "a/b"), ("content-type", "a/c")], "content-type"),
        ("GET", "keys/a", &[("kv-if-revision", "1")], "kv-if-revision"),
        ("DELETE", "keys/a", &[("kv-meta-a", "1")], "kv-meta-a"),
        ("DELETE", "keys/a", &[("if-none-match", "*")], "if-none-match"),
        ("GET", "keys", &[("if-match", "*")], "if-match"),
    ];
    for (method, path, headers, pointer) in cases {
        let problem = client.call(method, path, headers, "").await.problem();
        let found = (problem.code, problem.pointer.as_deref());
        assert_eq!(found, (Code::InvalidParameter, Some(*pointer)), "{method} {path} {headers:?}");
    }
    for path in ["keys/", "keys/a%00b", "keys/%FF", "keys/%2", "keys?key="] {
        let refused = client.call("PUT", path, &[], "1").await.error();
        assert_eq!(refused, (400, Code::InvalidKey), "{path}");
    }
    let with_body = client.call("DELETE", "keys/a", &[], "a body").await;
    assert_eq!(with_body.error(), (400, Code::InvalidBody));
    let brotli = client.call("PUT", "keys/a", &[("content-encoding", "br")], "1").await;
    assert_eq!(brotli.error(), (415, Code::UnsupportedMediaType));
    assert_eq!(client.usage().await, before, "refused requests change nothing");
    assert_eq!(client.get("a").await.body, "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn uri_and_header_sizes_are_limited() {
    let client = Client::new().await;
    let long = "x".repeat(40_000);
    assert_eq!(client.get(&long).await.error(), (414, Code::RequestTooLarge));
    let large = client.call("GET", "keys/a", &[("x-large", &long)], "").await;
    assert_eq!(large.error(), (431, Code::RequestTooLarge));
}

/// A member that leaves its group refuses requests immediately and reports that writes were not applied.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_member_responds_with_draining() {
    let client = Client::new().await;
    assert_eq!(client.put("a", "1").await.status, 201);
    client.member.stop().await;
    for (request, outcome) in [
        ("PUT keys/a", Some(Outcome::NotApplied)),
        ("GET keys/a", None),
        ("GET keys/a?consistency=any", None),
    ] {
        let refused = client.run(request).await;
        assert_eq!(refused.error(), (503, Code::Draining), "{request}");
        assert_eq!((refused.problem().outcome, refused.problem().retryable), (outcome, true));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn responses_are_counted_by_route_and_code() {
    let client = Client::new().await;
    client.put("a", "1").await;
    client.get("b").await;
    client.run("GET /nowhere").await;
    let registry = crate::telemetry::metrics::registry(
        &client.port.metrics,
        Vec::new(),
        &crate::telemetry::metrics::MemberMetrics::default(),
    );
    let text = crate::telemetry::metrics::exposition(&registry).unwrap();
    for labels in [
        r#"route="/api/v1/tenants/{tenant}/keys/{key}",method="PUT",status="201",code="""#,
        r#"route="/api/v1/tenants/{tenant}/keys/{key}",method="GET",status="404",code="key-not-found""#,
        r#"route="unmatched",method="GET",status="404",code="route-not-found""#,
    ] {
        let line = format!("kvfleet_http_requests_total{{{labels}}} 1");
        assert!(text.contains(&line), "{line} in:\n{text}");
    }
}

/// By default, serde also deserializes a struct from an array of its field values.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn array_is_refused_where_an_object_is_expected() {
    let client = Client::new().await;
    let put = r#"{"op":"put","key":"k","value":"v"}"#;
    for (path, body, pointer) in [
        ("keys", r#"[null,"k","v"]"#.to_owned(), ""),
        ("batch", format!("[true,[{put}]]"), ""),
        ("batch", r#"{"ops":[["delete","k"]]}"#.to_owned(), "/ops/0"),
        (
            "batch",
            format!("{{\"ops\":[{},\"if\":[null,false]}}]}}", put.trim_end_matches('}')),
            "/ops/0/if",
        ),
        ("txn", format!("[[],[{put}],[]]"), ""),
        ("batch/get", r#"[["k"]]"#.to_owned(), ""),
        ("counters/n", r#"["1",null,null]"#.to_owned(), ""),
        ("lists/l", r#"["push",["x"],null,null]"#.to_owned(), ""),
    ] {
        let response = client.call("POST", path, &[("content-type", "application/json")], body).await;
        assert_eq!(response.error(), (400, Code::InvalidBody), "{path}");
        let problem = response.problem();
        assert!(problem.detail.contains("expected an object"), "{path}: {}", problem.detail);
        assert_eq!(problem.pointer.as_deref().unwrap_or_default(), pointer, "{path}");
    }
    assert_eq!(client.get("k").await.status, 404);
}

/// The bytes that corrupt a file, and the distance between them.
const CORRUPTION: (&[u8], usize) = (b"spoiled", 16 << 10);

/// Corrupts every blob file at regular offsets.
fn corrupt_values(directory: &std::path::Path) {
    use std::os::unix::fs::FileExt;
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            corrupt_values(&path);
        } else if directory.ends_with("blobs") {
            let file = std::fs::OpenOptions::new().write(true).open(&path).unwrap();
            let length = usize::try_from(file.metadata().unwrap().len()).unwrap();
            for offset in (CORRUPTION.1..length).step_by(CORRUPTION.1) {
                file.write_all_at(CORRUPTION.0, offset as u64).unwrap();
            }
        }
    }
}

/// Repeats a request until it returns 500, and asserts that the response reveals no internals. Returns the body and the parsed problem.
async fn expect_internal_error(send: impl AsyncFn() -> TestResponse) -> (String, Problem) {
    let failed = async {
        loop {
            let response = send().await;
            if response.status == 500 {
                return (String::from_utf8(response.body.to_vec()).unwrap(), response.problem());
            }
        }
    };
    let (text, problem) = tokio::time::timeout(TEST_TIMEOUT, failed).await.unwrap();
    assert_eq!((problem.code, problem.retryable), (Code::Internal, true));
    for detail in [
        "keyspace", "values", "checksum", "damaged", "log", "flush", "raft", "/tmp", "os error",
    ] {
        assert!(!text.contains(detail), "`{detail}` must not be revealed to a tenant: {text}");
    }
    (text, problem)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unreadable_value_is_an_internal_error() {
    let limits = limits(|limits| limits.max_value_size = 4 << 20);
    let client = Client::with_limits(limits).await;
    let mut rng = fastrand::Rng::with_seed(7);
    // More than the engine keeps in memory before it writes a file.
    for key in ["a", "b", "c", "d"] {
        let value: Vec<u8> = std::iter::repeat_with(|| rng.u8(..)).take(4 << 20).collect();
        assert_eq!(client.call("PUT", &format!("keys/{key}"), &[], value).await.status, 201);
    }
    let read = async || {
        corrupt_values(client.member.data_dir());
        // Reads use the files after the next write.
        client.put("small", "v").await;
        client.get("a").await
    };
    let (_, problem) = expect_internal_error(read).await;
    assert_eq!(problem.detail, "the member cannot read its store; try again");
    assert_eq!(client.get("small").await.status, 200, "intact records are still served");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_log_flush_is_an_internal_error() {
    let disk = FakeDisk::new();
    let member_disk = disk.clone();
    let member = TestMember::start_on(move |_| Arc::new(member_disk)).await;
    let client = Client::for_member(member, TenantLimits::default()).await;
    assert_eq!(client.put("a", "1").await.status, 201);
    disk.set_flush(FlushMode::Fails);
    let (_, problem) = expect_internal_error(async || client.call("PUT", "keys/a", &[("kv-timeout", "1s")], "2").await).await;
    assert_eq!(problem.outcome, Some(Outcome::Unknown), "it may be in the log");
    expect_internal_error(async || client.get("a").await).await;
}
