//! Tests that the loss of `access.json` never lowers the TLS mode.

use std::fs;

use crate::member::{Member, kvnode};

const REFUSAL: &str = "access.json cannot be used: it is missing, although data.crt exists";

#[test]
fn single_node_and_certs_do_not_replace_lost_settings() {
    let logs = tempfile::tempdir().unwrap();
    let mut member = Member::dev(logs.path(), "first", &["--tls-mode=Required"]);
    member.curl_line();
    member.kill();
    let certs = logs.path().join("data/certs");
    fs::remove_file(certs.join("access.json")).unwrap();

    let output = kvnode(&["certs", "--out", certs.to_str().unwrap()]);
    assert!(String::from_utf8_lossy(&output.stderr).contains(REFUSAL), "{output:?}");
    let mut member = Member::dev(logs.path(), "second", &[]);
    assert!(!member.wait().success());
    assert!(member.stderr().contains(REFUSAL), "{}", member.stderr());

    fs::write(certs.join("access.json"), r#"{"tls": "Required"}"#).unwrap();
    let line = Member::dev(logs.path(), "third", &[]).curl_line();
    assert!(line.contains("'https://"), "{line}");
}
