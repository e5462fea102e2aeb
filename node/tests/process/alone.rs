//! One member alone: `kvnode --dev`, and a name with a data directory.

use std::{net::SocketAddr, path::Path, process::Command, time::Duration};

use serde_json::Value;

use crate::{
    http::{Answer, Tenant, get, request},
    member::{Member, eventually, free_ports, kvnode, parts},
    time_limit,
};

fn call((address, demo): &(SocketAddr, Tenant), method: &str, body: &[u8]) -> Answer {
    demo.ask(*address, method, "keys/a", &[], body).expect("an answer")
}

fn directory() -> tempfile::TempDir {
    tempfile::tempdir().expect("a directory")
}

/// covers row 22
#[test]
fn the_pasted_curl_line_works_and_sigterm_ends_well() {
    let logs = directory();
    let mut member = Member::kvnode(logs.path(), "dev", &["--dev", "--listen", "127.0.0.1:0"]);
    let line = member.curl_line();
    let pasted = Command::new("sh")
        .args(["-c", &format!("{line} --fail --silent --show-error")])
        .output()
        .expect("sh");
    assert!(pasted.status.success(), "{line}: {pasted:?}");
    assert_eq!(member.output().lines().filter(|line| line.starts_with("curl ")).count(), 1);
    let (address, demo) = parts(&line);
    let answer = demo.ask(address, "GET", "keys/greeting", &[], b"");
    assert_eq!(answer.expect("an answer").text(), "hello");

    let output = member.output();
    let (_, data) = output.split_once("data in ").expect("the directory");
    let (data, _) = data.split_once(" (").expect("its end");
    assert!(std::path::Path::new(data).exists(), "{data}");
    let (status, took) = member.end();
    assert_eq!(status.code(), Some(0));
    time_limit::check("shutdown of a dev member", took, Duration::from_secs(5));
    assert!(!std::path::Path::new(data).exists(), "{data} is still there");
}

/// covers row 107
#[test]
fn a_name_and_an_address_are_enough() {
    let logs = directory();
    let mut member = Member::kvnode(logs.path(), "a", &["--name", "a", "--listen", "localhost:0"]);
    assert_eq!(call(&member.demo(), "PUT", b"1").status, 201);
    assert!(logs.path().join("kvnode-a/identity.json").exists());
    assert_eq!(member.end().0.code(), Some(0));
    let mut again = Member::kvnode(logs.path(), "again", &["--name", "a", "--listen", "localhost:0"]);
    assert_eq!(call(&again.demo(), "GET", b"").text(), "1");
}

/// covers row 38
#[test]
fn data_in_memory_ends_with_the_process() {
    let logs = directory();
    let arguments = ["--name", "a", "--engine", "memory", "--listen", "127.0.0.1:0"];
    for name in ["first", "again"] {
        let mut member = Member::kvnode(logs.path(), name, &arguments);
        let demo = member.demo();
        assert_eq!(call(&demo, "GET", b"").status, 404, "{name}");
        assert_eq!(call(&demo, "PUT", b"1").status, 201, "{name}");
        let output = member.output();
        let (data, _) = output
            .split_once("data in ")
            .and_then(|(_, data)| data.split_once(" (gone when this process ends)"))
            .expect("its fate");
        assert!(Path::new(data).exists() && !logs.path().join("kvnode-a").exists(), "{data}");
        assert_eq!(member.end().0.code(), Some(0));
        assert!(!Path::new(data).exists(), "{data} is still there");
    }
    let refused = kvnode(&["--name=a", "--engine=memory", "--data-dir=a"]);
    let message = String::from_utf8_lossy(&refused.stderr);
    assert!(message.contains("dataDir: does not go together with engine"), "{message}");
}

/// covers row 73
#[test]
fn what_was_acknowledged_survives_kill_9_again_and_again() {
    let logs = directory();
    let mut first_token = None;
    for round in 0..3_u32 {
        let mut member = Member::dev(logs.path(), &format!("round{round}"), &[]);
        let (address, demo) = member.demo();
        // The key that signs tokens is kept too: a token goes on to work.
        let demo = (address, first_token.get_or_insert(demo).clone());
        if round > 0 {
            assert_eq!(call(&demo, "GET", b"").text(), format!("value {}", round - 1));
        }
        let put = call(&demo, "PUT", format!("value {round}").as_bytes());
        assert_eq!(put.status, if round == 0 { 201 } else { 204 }, "{put:?}");
        assert_eq!(member.kill().code(), None, "killed, not ended");
    }
}

/// covers rows 25, 41, 122
#[test]
fn health_and_metrics_have_their_own_ports() {
    let logs = directory();
    let ports = ["--health-listen", "127.0.0.1:0", "--metrics-listen", "127.0.0.1:0"];
    let mut member = Member::dev(logs.path(), "dev", &[&ports[..], &["--log-level", "info"]].concat());
    let mut demo = member.demo();
    let health = member.logged("health");
    for path in ["/livez", "/readyz", "/startupz"] {
        let answer = get(health, path);
        assert_eq!((answer.status, answer.text().as_str()), (200, "ok\n"), "{path}");
        assert_eq!(get(demo.0, path).status, 404, "{path} on the data port");
    }
    for path in ["/", "/metrics", "/api/v1/whoami"] {
        let answer = get(health, path);
        assert_eq!(answer.status, 404, "{path}");
        assert_eq!(answer.header("content-type"), Some("application/problem+json"), "{path}");
    }
    let answer = request(health, "POST", "/livez", &[], b"").expect("an answer");
    answer.assert_refused(405, "method-not-allowed");

    assert_eq!(call(&demo, "PUT", b"x").status, 201);
    demo.1.token = "nonsense".to_owned();
    assert_eq!(call(&demo, "GET", b"").status, 401);
    let metrics = get(member.logged("metrics"), "/metrics");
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
fn a_second_process_on_the_same_data_waits_and_may_be_ended() {
    let logs = directory();
    let mut first = Member::dev(logs.path(), "first", &[]);
    first.curl_line();
    let waiting = |name: &str| {
        let member = Member::dev(logs.path(), name, &[]);
        eventually("the line about waiting", || {
            member.errors().contains("another process uses the data directory").then_some(())
        });
        member
    };
    let (status, took) = waiting("second").end();
    assert_eq!(status.code(), Some(0));
    time_limit::check("shutdown while waiting for the data directory", took, Duration::from_secs(2));

    let mut third = waiting("third");
    first.kill();
    third.curl_line();
}

#[test]
fn a_taken_port_is_named() {
    let logs = directory();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("its address").to_string();
    let mut member = Member::kvnode(logs.path(), "dev", &["--dev", "--listen", &address]);
    assert_eq!(member.wait().code(), Some(1));
    let errors = member.errors();
    assert!(errors.contains(&format!("listen: cannot listen on {address}")), "{errors}");
}

/// covers row 119
#[test]
fn another_clusters_directory_stops_the_start() {
    let logs = directory();
    let mut alone = Member::dev(logs.path(), "alone", &[]);
    alone.curl_line();
    assert_eq!(alone.end().0.code(), Some(0));
    let other = "00000000-0000-4000-8000-00000000000f";
    std::fs::rename(logs.path().join("data/certs"), logs.path().join("certs")).expect("moved");
    let mut member = Member::of_cluster(logs.path(), other, ["a", "data"], free_ports(5), &[]);
    assert_eq!(member.wait().code(), Some(1));
    let errors = member.errors();
    assert!(errors.contains("belongs to cluster") && errors.contains(other), "{errors}");
}

/// covers row 18
#[test]
fn the_log_is_json_and_names_tenant_code_and_trace() {
    let logs = directory();
    let mut member = Member::dev(logs.path(), "dev", &["--log-format", "json", "--log-level", "info"]);
    let (data, demo) = member.demo();
    let refused = demo.ask(data, "GET", "keys/a?misspelled=1", &[], b"").expect("an answer");
    assert_eq!(refused.status, 400);
    let trace = refused.json()["trace_id"].as_str().expect("a trace id").to_owned();
    eventually("a line with the trace id", || {
        let errors = member.errors();
        let parsed = errors
            .lines()
            .map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("no JSON: {line}")));
        let lines: Vec<Value> = parsed.collect();
        let line = lines.into_iter().find(|line| line["trace_id"] == trace.as_str())?;
        assert!(line["code"] == "invalid-parameter" && line["tenant"] == "demo", "{line}");
        Some(())
    });
    assert!(!member.errors().contains(&demo.token), "the token is in the log");
}
