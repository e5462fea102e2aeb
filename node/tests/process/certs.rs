//! Tests `kvnode certs`.

use std::{os::unix::fs::PermissionsExt, path::Path, process::Output};

use crate::member::kvnode;

fn certs(out: &Path, extra_args: &[&str]) -> Output {
    kvnode(&[&["certs", "--out", out.to_str().expect("text")], extra_args].concat())
}

/// This test covers row 114 of `proof/features.md`.
#[test]
fn certs_are_generated_once_with_private_key_files() {
    let directory = tempfile::tempdir().expect("a directory");
    let out = directory.path().join("new/certs");
    let id = "7b0c5a1e-0b7d-4f5c-9d3b-2f6f6c0f7a11";
    let output = certs(&out, &["--cluster-id", id, "--host", "node-1.example"]);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), id);
    for (name, mode) in [
        ("ca.crt", 0o644),
        ("ca.key", 0o600),
        ("tls.crt", 0o644),
        ("tls.key", 0o600),
        ("operator.crt", 0o644),
        ("operator.key", 0o600),
        ("jwt.pem", 0o600),
        ("jwks.json", 0o644),
    ] {
        let found = std::fs::metadata(out.join(name)).unwrap_or_else(|error| panic!("{name}: {error}"));
        let found = found.permissions().mode() & 0o777;
        assert_eq!(found & 0o077 & !mode, 0, "{name} has mode {found:o}");
    }
    let before = std::fs::read(out.join("ca.crt")).expect("made");
    let repeated = certs(&out, &["--cluster-id", id]);
    assert_eq!(repeated.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&repeated.stderr).contains("already exists"), "{repeated:?}");
    assert_eq!(std::fs::read(out.join("ca.crt")).expect("kept"), before);
}

#[test]
fn invalid_argument_is_named_in_error() {
    let directory = tempfile::tempdir().expect("a directory");
    let out = directory.path().join("certs");
    for (arguments, status, expected) in [
        (["--cluster-id", "prod"], 2, "--cluster-id"),
        (["--host", "bücher.example"], 1, "bücher.example"),
    ] {
        let bad = certs(&out, &arguments);
        assert_eq!(bad.status.code(), Some(status));
        assert!(String::from_utf8_lossy(&bad.stderr).contains(expected), "{bad:?}");
    }
    assert!(!out.exists(), "no partial output is left");
}
