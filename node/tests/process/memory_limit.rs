//! Tests members with `--memory-limit`.

use std::{
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use kvfleet_api::tenant::bounds::{BATCH_BYTES_MAX, VALUE_SIZE_MAX};

use crate::{
    harness::{Cluster, Port, builder},
    http::{Response, Tenant, exchange},
    member::kvnode,
};

/// Sends a request that must succeed, with timeouts that suit a large one on a busy machine. Retries after an election.
fn send(address: SocketAddr, tenant: &Tenant, method: &str, path: &str, body: &str) -> Response {
    let token = format!("Bearer {}", tenant.token);
    let path = format!("/api/v1/tenants/{}/{path}", tenant.name);
    let mut headers = vec![("authorization", token.as_str()), ("kv-timeout", "60s")];
    headers.extend((!body.is_empty()).then_some(("content-type", "application/json")));
    let attempt = || {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
        exchange(stream, method, &path, &headers, body.as_bytes()).unwrap()
    };
    let is_final = |response: &Response| response.status < 500 || response.json()["code"] == "overloaded";
    let response = std::iter::repeat_with(attempt).take(5).find(is_final).expect("a leader");
    assert!(response.status < 300, "{method} {path}: {}", response.text());
    response
}

#[test]
#[ignore = "slow"]
fn largest_requests_work_at_the_smallest_limit() {
    let refusal = String::from_utf8(kvnode(&["--print-config", "--dev", "--memory-limit=1Mi"]).stderr).unwrap();
    assert!(refusal.contains("must be at least 320Mi,"), "{refusal}");

    let limits = format!("maxValueSize: {VALUE_SIZE_MAX}, maxBatchSize: {BATCH_BYTES_MAX}");
    let tenants = format!("- {{name: acme, limits: {{{limits}}}}}\n");
    let cluster = Cluster::start_with(builder(3).stable_leader().tenants(&tenants).flags(&["--memory-limit=320Mi"]));
    let follower = (cluster.leader() + 1) % 3;
    assert_eq!(cluster.metrics(follower).metric("kvfleet_memory_limit_bytes"), 320 << 20);
    let log = cluster.members[follower].log();
    assert!(log.contains("limit=320Mi requests=108Mi forwarded=48Mi"), "{log}");

    let send = |method, path, body: &str| send(cluster.address(follower, Port::Data), &cluster.acme, method, path, body);
    let value = "v".repeat(VALUE_SIZE_MAX as usize - 2);
    let put = |key| format!(r#"{{"op":"put","key":"{key}","value":"{value}"}}"#);
    send("POST", "batch", &format!(r#"{{"ops":[{},{}]}}"#, put("a"), put("b")));
    assert!(send("GET", "keys/b", "").text().contains(&value));

    // JSON escapes each of these bytes as six.
    let escaped = r"\u0001".repeat(VALUE_SIZE_MAX as usize);
    send("POST", "import", &format!(r#"{{"key":"c","kind":"bytes","value":"{escaped}"}}"#));
    assert!(send("GET", "keys/c", "").body == vec![1; VALUE_SIZE_MAX as usize]);
    assert!(send("GET", "keys/c?view=item", "").body.len() > escaped.len());
}
