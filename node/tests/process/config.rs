//! Tests the configuration of the `kvnode` binary: flags, environment variables and the file, their precedence, and error messages.

use std::{
    path::Path,
    process::{Command, Output},
};

/// A token in the format of `kvnode join-token`. Its signature is invalid, but only the group verifies that.
const JOIN_TOKEN: &str = "e30.eyJpc3MiOiJjIiwiYXVkIjoia3ZmbGVldC1qb2luIiwianRpIjoiNyIsImlhdCI6MSwiZXhwIjoyfQ.c2ln";

/// Each setting with a valid value and an invalid one (`None` if any text is valid).
const SETTINGS: &[(&str, &str, Option<&str>)] = &[
    ("clusterId", "7b0c5a1e-0b7d-4f5c-9d3b-2f6f6c0f7a11", Some("7b0c")),
    ("shard", "3", Some("-1")),
    ("name", "prod-s0-1", Some("Prod_1")),
    ("dataDir", "/srv/kv", Some("")),
    ("engine", "file", Some("tape")),
    ("listen", "0.0.0.0:11200", Some("11200")),
    ("healthListen", "0.0.0.0:11201", Some("localhost")),
    ("metricsListen", "0.0.0.0:11202", Some("x:y")),
    ("adminListen", "0.0.0.0:11203", Some(":1")),
    ("peerListen", "0.0.0.0:11204", Some("a:70000")),
    ("peerAdvertise", "prod-s0-1.prod-peers.storage.svc:7400", Some("prod-s0-1")),
    ("tlsDir", "/etc/tls", Some("")),
    ("tokenKeys", "/etc/jwks.json", Some("")),
    ("heartbeatInterval", "50ms", Some("50")),
    ("electionTimeout", "1s500ms", Some("100ms")),
    ("maxBatch", "128", Some("0")),
    ("compressAbove", "64Ki", Some("4KB")),
    ("redisPageAbove", "16Ki", Some("16Mi")),
    ("redisWorkerKeys", "busy:*,unacked", Some("a b")),
    ("memoryLimit", "1.5 GiB", Some("100Mi")),
    ("diskReserve", "512Mi", Some("512 MB")),
    ("diskTimeout", "2m", Some("1s")),
    ("historyBytes", "64Mi", Some("much")),
    ("historyRetention", "1h", Some("200h")),
    ("drainDelay", "2s", Some("2h")),
    ("logLevel", "debug", Some("verbose")),
    ("logFormat", "text", Some("xml")),
    ("tenantMetrics", "20", Some("101")),
    ("otlpEndpoint", "http://collector:4318", Some("collector:4318")),
    ("members", "base=h:1,prod-s0-1=h:2,c=h:3", Some("base=h:1,b=h:2")),
    ("bootstrap", "false", Some("perhaps")),
    ("discover", "prod-peers.storage.svc:7400", Some("prod-peers")),
    ("joinToken", JOIN_TOKEN, Some("abc")),
    ("selfReplace", "true", Some("maybe")),
    ("dev", "false", Some("perhaps")),
];

/// Returns the flag and the variable for a field, such as `--cluster-id` and `KVNODE_CLUSTER_ID` for `clusterId`.
fn flag_and_variable(field: &str) -> (String, String) {
    let mut words = String::new();
    for letter in field.chars() {
        if letter.is_ascii_uppercase() {
            words.push('-');
        }
        words.push(letter.to_ascii_lowercase());
    }
    let variable = format!("KVNODE_{}", words.replace('-', "_").to_uppercase());
    (format!("--{words}"), variable)
}

/// Settings that a cluster member requires.
const REQUIRED: &[(&str, &str)] = &[
    ("clusterId", "00000000-0000-4000-8000-000000000001"),
    ("name", "base"),
    ("dataDir", "/base/data"),
    ("tlsDir", "/base/tls"),
    ("tokenKeys", "/base/jwks.json"),
];

/// Runs `kvnode --print-config`. The configuration file has the required settings, overridden and extended by `file`.
fn print_config(file: &[(&str, &str)], variables: &[(&str, &str)], flags: &[String]) -> Output {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("node.yaml");
    let base = REQUIRED.iter().filter(|(field, _)| !file.iter().any(|(other, _)| other == field));
    let lines = base
        .chain(file)
        .map(|(field, value)| format!("{field}: {value:?}\n"))
        .collect::<String>();
    std::fs::write(&path, lines).expect("written");
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvnode"));
    command
        .env_clear()
        .args(["--print-config", "--config"])
        .arg(&path)
        .args(flags)
        .envs(variables.iter().copied());
    command.output().expect("kvnode starts")
}

/// Asserts success, and returns the printed value and source of `field`.
fn printed_value(output: &Output, field: &str) -> String {
    assert!(output.status.success(), "{field}: {output:?}");
    let text = String::from_utf8_lossy(&output.stdout);
    let line = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(": "));
    line.unwrap_or_else(|| panic!("{field} is missing: {output:?}")).to_owned()
}

/// Asserts that the configuration was rejected, and returns the message.
fn error_message(output: &Output) -> String {
    assert_eq!(output.status.code(), Some(2), "accepted: {output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn every_setting_is_read_from_flag_variable_and_file() {
    for (field, good, _) in SETTINGS {
        let (flag, variable) = flag_and_variable(field);
        // The token is a secret: anyone who reads it can join the group.
        let printed = if *field == "joinToken" { "(hidden)" } else { good };
        let from_file = printed_value(&print_config(&[(field, good)], &[], &[]), field);
        assert!(from_file.starts_with(&format!("\"{printed}\"  # file ")), "{from_file}");
        let from_variable = printed_value(&print_config(&[], &[(&variable, good)], &[]), field);
        assert_eq!(from_variable, format!("\"{printed}\"  # variable {variable}"));
        let from_flag = printed_value(&print_config(&[], &[], &[format!("{flag}={good}")]), field);
        assert_eq!(from_flag, format!("\"{printed}\"  # flag {flag}"));
    }
}

#[test]
fn invalid_value_error_names_the_field() {
    for (field, _, bad) in SETTINGS {
        let Some(bad) = bad else { continue };
        let (flag, variable) = flag_and_variable(field);
        let outputs = [
            print_config(&[(field, bad)], &[], &[]),
            print_config(&[], &[(&variable, bad)], &[]),
            print_config(&[], &[], &[format!("{flag}={bad}")]),
        ];
        for output in outputs {
            let message = error_message(&output);
            assert!(message.starts_with(&format!("kvnode: {field}: {bad:?} (")), "{field}: {message}");
            assert!(!message.contains("panicked"), "{message}");
        }
    }
}

#[test]
fn flag_overrides_variable_overrides_file() {
    let flags = ["--shard".to_owned(), "3".to_owned()];
    let shard = |file: &[_], variables: &[_], flags: &[_]| printed_value(&print_config(file, variables, flags), "shard");
    let file = [("shard", "1")];
    let variable = [("KVNODE_SHARD", "2")];
    assert_eq!(shard(&file, &variable, &flags), "\"3\"  # flag --shard");
    assert_eq!(shard(&file, &variable, &[]), "\"2\"  # variable KVNODE_SHARD");
    assert!(shard(&file, &[], &[]).starts_with("\"1\"  # file "));
    assert_eq!(shard(&[], &[], &[]), "\"0\"  # default");
}

#[test]
fn unknown_setting_is_named_in_error() {
    let message = error_message(&print_config(&[("dataDirectory", "/x")], &[], &[]));
    assert!(message.contains("unknown field `dataDirectory`"), "{message}");
    let message = error_message(&print_config(&[], &[], &["--data-directory=/x".to_owned()]));
    assert!(message.contains("--data-directory"), "{message}");
}

fn run_with_config(path: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvnode"));
    command.env_clear().arg("--config").arg(path).output().expect("starts")
}

#[test]
fn missing_setting_error_names_field_and_variable() {
    for (field, _) in REQUIRED {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("node.yaml");
        let lines = REQUIRED
            .iter()
            .filter(|(other, _)| other != field)
            .map(|(field, value)| format!("{field}: {value}\n"));
        std::fs::write(&path, lines.collect::<String>()).expect("written");
        let message = error_message(&run_with_config(&path));
        let named = message.starts_with(&format!("kvnode: {field}: is required"));
        assert!(named && message.contains("KVNODE_"), "{message}");
    }
}

#[test]
fn conflicting_settings_are_explained() {
    let cases: &[(&[(&str, &str)], &str)] = &[
        (&[("listen", "0.0.0.0:7400")], "both listen on the same address"),
        (&[("bootstrap", "true")], "needs --members"),
        (&[("members", "x=h:1,y=h:2,z=h:3")], "does not list this member"),
        (&[("members", "base=h:1,b=h:2,c=h:2")], "twice"),
        (&[("signingKey", "/k.pem")], "needs --credentials-dir"),
        (&[("credentialsDir", "/k")], "needs --signing-key"),
        (&[("signingKey", "/k.pem"), ("credentialsDir", "/k")], "needs --tenants"),
        (&[("heartbeatInterval", "200ms")], "at least 6 times heartbeatInterval"),
        (&[("otlpHeadersFile", "/h")], "needs --otlp-endpoint"),
        (
            &[("otlpEndpoint", "http://c:4318"), ("otlpCaFile", "/ca")],
            "needs an https --otlp-endpoint",
        ),
        (&[("engine", "memory")], "requires single-node mode"),
        (&[("dev", "true")], "clusterId: conflicts with dev"),
    ];
    for (file, expected) in cases {
        let message = error_message(&print_config(file, &[], &[]));
        assert!(message.contains(expected), "{file:?}: {message}");
    }
}

#[test]
fn unreadable_config_file_is_named_in_error() {
    let message = error_message(&run_with_config(Path::new("/nonexistent/node.yaml")));
    assert!(message.contains("/nonexistent/node.yaml"), "{message}");
}

#[test]
fn flag_reference_is_up_to_date() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/node-flags.md");
    let page = kvfleet_node_core::config::markdown();
    if std::env::var_os("KVNODE_BLESS").is_some() {
        std::fs::write(path, &page).expect("written");
    }
    let committed = std::fs::read_to_string(path).expect("the page is committed");
    assert!(
        committed == page,
        "docs/reference/node-flags.md is out of date: run `KVNODE_BLESS=1 dev/cargo test --test process config::`"
    );
}
