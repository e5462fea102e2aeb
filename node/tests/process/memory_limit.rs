//! Tests members with `--memory-limit`.

use std::{
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use kvfleet_api::tenant::bounds::{BATCH_BYTES_MAX, VALUE_SIZE_MAX};
use kvfleet_local_cluster::ports;

use crate::{
    cluster::NAMES,
    http::{Response, Tenant, exchange, get, is_ready},
    member::{Member, eventually, kvnode, new_group},
};

/// Sends a request that must succeed, with timeouts that suit a large one on a busy machine. Retries after an election.
fn send(address: SocketAddr, tenant: &Tenant, method: &str, path: &str, body: &str) -> Response {
    let (token, path) = (
        format!("Bearer {}", tenant.token),
        format!("/api/v1/tenants/{}/{path}", tenant.name),
    );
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
fn largest_requests_work_at_the_smallest_limit() {
    let refusal = String::from_utf8(kvnode(&["--print-config", "--dev", "--memory-limit=1Mi"]).stderr).unwrap();
    assert!(refusal.contains("must be at least 320Mi,"), "{refusal}");

    let home = tempfile::tempdir().unwrap();
    let limits = format!("maxValueSize: {VALUE_SIZE_MAX}, maxBatchSize: {BATCH_BYTES_MAX}");
    let group = new_group(home.path(), &format!("- {{name: acme, limits: {{{limits}}}}}\n"));
    let base_port = ports::find_free(15).unwrap();
    let address = |member: usize, port: u16| SocketAddr::from(([127, 0, 0, 1], base_port + 5 * member as u16 + port));
    let peers = [0, 1, 2]
        .map(|member| format!("{}={}", NAMES[member], address(member, 4)))
        .join(",");
    let members = [0, 1, 2].map(|member| {
        let mut arguments = group.founder_arguments(NAMES[member], &peers);
        // A debug build takes longer than the default election timeout to copy a large entry.
        arguments.extend(["--memory-limit=320Mi", "--election-timeout=5s"].map(str::to_owned));
        Member::in_group(&group, [NAMES[member]; 2], address(member, 0).port(), &arguments)
    });
    let acme = Tenant::load(&group, "acme");
    eventually("ready members", || (0..3).all(|member| is_ready(address(member, 1))).then_some(()));
    let metric = |member, name| get(address(member, 2), "/metrics").metric(name);
    let follower = (0..3).find(|member| metric(*member, "kvfleet_raft_is_leader") == 0).unwrap();
    assert_eq!(metric(follower, "kvfleet_memory_limit_bytes"), 320 << 20);
    let log = members[follower].stderr();
    assert!(log.contains("limit=320Mi requests=108Mi forwarded=48Mi"), "{log}");

    let send = |method, path, body: &str| send(address(follower, 0), &acme, method, path, body);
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
