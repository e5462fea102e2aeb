//! Tests a single member, started with `kvnode --dev` or with a name and a data directory, and `kvnode dump-log` on its log.

use std::{net::SocketAddr, path::Path, process::Command, time::Duration};

use serde_json::Value;

use crate::{
    harness::{Cluster, builder},
    http::{Response, Tenant, get, request},
    member::{Member, eventually, kvnode, parse_curl_line},
    time_limit,
};

fn request_key(endpoint: &(SocketAddr, Tenant), method: &str, body: &[u8]) -> Response {
    let (address, demo) = endpoint;
    demo.request(*address, method, "keys/a", &[], body).expect("a response")
}

fn temp_dir() -> tempfile::TempDir {
    tempfile::tempdir().expect("a directory")
}

#[test]
#[ignore = "needs curl: make test-interop"]
fn interop_printed_curl_command_works_and_sigterm_exits_cleanly() {
    let logs = temp_dir();
    let mut member = Member::kvnode(logs.path(), "dev", &["--dev", "--listen", "127.0.0.1:0"]);
    let line = member.curl_line();
    let pasted = Command::new("sh")
        .args(["-c", &format!("{line} --fail --silent --show-error")])
        .output()
        .expect("sh");
    assert!(pasted.status.success(), "{line}: {pasted:?}");
    assert_eq!(member.stdout().lines().filter(|line| line.starts_with("curl ")).count(), 1);
    let (address, demo) = parse_curl_line(&line);
    let response = demo.request(address, "GET", "keys/greeting", &[], b"");
    assert_eq!(response.expect("a response").text(), "hello");

    let stdout = member.stdout();
    let (_, data) = stdout.split_once("data in ").expect("the directory");
    let (data, _) = data.split_once(" (").expect("its end");
    assert!(std::path::Path::new(data).exists(), "{data}");
    let (status, elapsed) = member.terminate();
    assert_eq!(status.code(), Some(0));
    time_limit::check("shutdown of a dev member", elapsed, Duration::from_secs(5));
    assert!(!std::path::Path::new(data).exists(), "{data} still exists");
}

#[test]
fn member_starts_with_only_name_and_address() {
    let logs = temp_dir();
    let mut member = Member::kvnode(logs.path(), "a", &["--name", "a", "--listen", "localhost:0"]);
    assert_eq!(request_key(&member.demo(), "PUT", b"1").status, 201);
    assert!(logs.path().join("kvnode-a/identity.json").exists());
    assert_eq!(member.terminate().0.code(), Some(0));
    let mut restarted = Member::kvnode(logs.path(), "again", &["--name", "a", "--listen", "localhost:0"]);
    assert_eq!(request_key(&restarted.demo(), "GET", b"").text(), "1");
}

#[test]
fn in_memory_data_is_removed_on_exit() {
    let logs = temp_dir();
    let arguments = ["--name", "a", "--engine", "memory", "--listen", "127.0.0.1:0"];
    for name in ["first", "again"] {
        let mut member = Member::kvnode(logs.path(), name, &arguments);
        let demo = member.demo();
        assert_eq!(request_key(&demo, "GET", b"").status, 404, "{name}");
        assert_eq!(request_key(&demo, "PUT", b"1").status, 201, "{name}");
        let stdout = member.stdout();
        let (data, _) = stdout
            .split_once("data in ")
            .and_then(|(_, data)| data.split_once(" (gone when this process ends)"))
            .expect("the data directory in the welcome message");
        assert!(Path::new(data).exists() && !logs.path().join("kvnode-a").exists(), "{data}");
        assert_eq!(member.terminate().0.code(), Some(0));
        assert!(!Path::new(data).exists(), "{data} still exists");
    }
    let refused = kvnode(&["--name=a", "--engine=memory", "--data-dir=a"]);
    let message = String::from_utf8_lossy(&refused.stderr);
    assert!(message.contains("dataDir: conflicts with engine"), "{message}");
}

#[test]
fn acknowledged_writes_survive_repeated_sigkill() {
    let logs = temp_dir();
    let mut first_token = None;
    for round in 0..3_u32 {
        let mut member = Member::dev(logs.path(), &format!("round{round}"), &[]);
        let (address, demo) = member.demo();
        // The signing key is persisted too, so the first token stays valid.
        let demo = (address, first_token.get_or_insert(demo).clone());
        if round > 0 {
            assert_eq!(request_key(&demo, "GET", b"").text(), format!("value {}", round - 1));
        }
        let put = request_key(&demo, "PUT", format!("value {round}").as_bytes());
        assert_eq!(put.status, if round == 0 { 201 } else { 204 }, "{put:?}");
        assert_eq!(member.kill().code(), None, "terminated by the signal");
    }
}

#[test]
fn health_and_metrics_have_their_own_ports() {
    let logs = temp_dir();
    let ports = ["--health-listen", "127.0.0.1:0", "--metrics-listen", "127.0.0.1:0"];
    let mut member = Member::dev(logs.path(), "dev", &[&ports[..], &["--log-level", "info"]].concat());
    let mut demo = member.demo();
    let health = member.logged_address("health");
    for path in ["/livez", "/readyz", "/startupz"] {
        let response = get(health, path);
        assert_eq!((response.status, response.text().as_str()), (200, "ok\n"), "{path}");
        assert_eq!(get(demo.0, path).status, 404, "{path} on the data port");
    }
    for path in ["/", "/metrics", "/api/v1/whoami"] {
        let response = get(health, path);
        assert_eq!(response.status, 404, "{path}");
        assert_eq!(response.header("content-type"), Some("application/problem+json"), "{path}");
    }
    let response = request(health, "POST", "/livez", &[], b"").expect("a response");
    response.assert_refused(405, "method-not-allowed");

    assert_eq!(request_key(&demo, "PUT", b"x").status, 201);
    demo.1.token = "nonsense".to_owned();
    assert_eq!(request_key(&demo, "GET", b"").status, 401);
    let metrics = get(member.logged_address("metrics"), "/metrics");
    assert_eq!(metrics.status, 200);
    let text = metrics.text();
    for part in [
        "kvfleet_raft_is_leader 1",
        "kvfleet_ready 1",
        "kvfleet_log_fsyncs_total",
        "method=\"PUT\",status=\"201\"",
        "code=\"token-invalid\"",
    ] {
        assert!(text.contains(part), "`{part}` is missing in:\n{text}");
    }
}

#[test]
fn second_process_waits_for_lock_and_handles_sigterm() {
    let logs = temp_dir();
    let mut first = Member::dev(logs.path(), "first", &[]);
    first.curl_line();
    let start_waiting = |name: &str| {
        let member = Member::dev(logs.path(), name, &[]);
        eventually("the log line about the lock", || {
            member.stderr().contains("another process uses the data directory").then_some(())
        });
        member
    };
    let (status, elapsed) = start_waiting("second").terminate();
    assert_eq!(status.code(), Some(0));
    time_limit::check("shutdown while waiting for the data directory", elapsed, Duration::from_secs(2));

    let mut third = start_waiting("third");
    first.kill();
    third.curl_line();
}

#[test]
fn port_in_use_is_named_in_error() {
    let logs = temp_dir();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("its address").to_string();
    let mut member = Member::kvnode(logs.path(), "dev", &["--dev", "--listen", &address]);
    assert_eq!(member.wait().code(), Some(1));
    let stderr = member.stderr();
    assert!(stderr.contains(&format!("listen: cannot listen on {address}")), "{stderr}");
}

#[test]
fn data_directory_of_another_cluster_fails_startup() {
    let logs = temp_dir();
    let mut single = Member::dev(logs.path(), "alone", &[]);
    single.curl_line();
    assert_eq!(single.terminate().0.code(), Some(0));
    let other = "00000000-0000-4000-8000-00000000000f";
    let mut cluster = Cluster::stopped(builder(1).id(other), 0);
    cluster.member(0).data = logs.path().join("data");
    cluster.spawn(0, &[]);
    assert_eq!(cluster.member(0).wait_for_exit().unwrap().code(), Some(1));
    let stderr = cluster.members[0].log();
    assert!(stderr.contains("belongs to cluster") && stderr.contains(other), "{stderr}");
}

#[test]
fn json_log_has_tenant_code_and_trace_id() {
    let logs = temp_dir();
    let mut member = Member::dev(logs.path(), "dev", &["--log-format", "json", "--log-level", "info"]);
    let (data, demo) = member.demo();
    let refused = demo.request(data, "GET", "keys/a?misspelled=1", &[], b"").expect("a response");
    assert_eq!(refused.status, 400);
    let trace = refused.json()["trace_id"].as_str().expect("a trace id").to_owned();
    eventually("a line with the trace id", || {
        let stderr = member.stderr();
        let parsed = stderr
            .lines()
            .map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("no JSON: {line}")));
        let lines: Vec<Value> = parsed.collect();
        let line = lines.into_iter().find(|line| line["trace_id"] == trace.as_str())?;
        assert!(line["code"] == "invalid-parameter" && line["tenant"] == "demo", "{line}");
        Some(())
    });
    assert!(!member.stderr().contains(&demo.token), "the token is in the log");
}

#[test]
fn dump_shows_writes_and_reports_damage_location() {
    let logs = tempfile::tempdir().expect("a directory");
    let data = logs.path().join("data");
    let dump = || kvnode(&["dump-log", "--values", "--data-dir", data.to_str().expect("text")]);
    let mut member = Member::dev(logs.path(), "a", &[]);
    let (address, demo) = member.demo();
    let put = demo
        .request(address, "PUT", "keys/found", &[], "again\u{2028}".as_bytes())
        .expect("a response");
    assert_eq!(put.status, 201);

    let running = dump();
    assert!(!running.status.success());
    let stderr = String::from_utf8_lossy(&running.stderr);
    assert!(stderr.contains("a running process uses it"), "{stderr}");

    member.kill();
    let intact = dump();
    assert!(intact.status.success(), "{intact:?}");
    let lines = String::from_utf8(intact.stdout).expect("text");
    let entry = lines
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).expect("JSON in every line"))
        .find(|line| line["writes"][0]["command"]["operations"][0]["key"] == "found")
        .expect("the put");
    assert_eq!(entry["writes"][0]["command"]["operations"][0]["value"], "again\u{2028}");
    assert!(!lines.contains('\u{2028}'), "some readers split lines at it");
    let last = lines.lines().last().expect("a last line");
    assert!(last.starts_with(r#"{"record":"end","vote":{"term":"#), "{last}");

    let segment = data.join("raft").join(entry["segment"].as_str().expect("a name"));
    let offset = entry["offset"].as_u64().expect("a number");
    let mut bytes = std::fs::read(&segment).expect("the segment");
    bytes[usize::try_from(offset).expect("small") + 20] ^= 1;
    std::fs::write(&segment, bytes).expect("written");
    let damaged = dump();
    assert_eq!(damaged.status.code(), Some(1));
    let stderr = String::from_utf8_lossy(&damaged.stderr);
    let location = format!("damaged in {} at byte {offset}", segment.display());
    assert!(stderr.contains(&location), "{stderr}");
    assert!(!damaged.stdout.is_empty());
}
