//! Tests `kvnode certs`.

use std::{collections::BTreeMap, fs, os::unix::fs::PermissionsExt, path::Path, process::Output};

use kvfleet_identity::{Certificate, Signer};

use crate::member::kvnode;

fn certs(out: &Path, extra_args: &[&str]) -> Output {
    kvnode(&[&["certs", "--out", out.to_str().expect("text")], extra_args].concat())
}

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
        ("data-ca.crt", 0o644),
        ("data-ca.key", 0o600),
        ("data.crt", 0o644),
        ("data.key", 0o600),
        ("token.key", 0o600),
        ("access.json", 0o644),
        ("backup/ca.crt", 0o644),
        ("backup/tls.crt", 0o644),
        ("backup/tls.key", 0o600),
        ("transfer/tls.key", 0o600),
    ] {
        let found = std::fs::metadata(out.join(name)).unwrap_or_else(|error| panic!("{name}: {error}"));
        let found = found.permissions().mode() & 0o777;
        assert_eq!(found & 0o077 & !mode, 0, "{name} has mode {found:o}");
    }
    let settings: serde_json::Value = serde_json::from_slice(&fs::read(out.join("access.json")).unwrap()).unwrap();
    assert_eq!(settings["tls"], "Optional");

    let before = std::fs::read(out.join("ca.crt")).expect("made");
    let repeated = certs(&out, &["--cluster-id", id]);
    assert_eq!(repeated.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&repeated.stderr).contains("already exists"), "{repeated:?}");
    assert_eq!(std::fs::read(out.join("ca.crt")).expect("kept"), before);
}

fn read_all(directory: &Path) -> BTreeMap<String, String> {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    let read = |entry: fs::DirEntry| (entry.file_name().into_string().unwrap(), fs::read_to_string(entry.path()).unwrap());
    entries.filter(|entry| entry.path().is_file()).map(read).collect()
}

fn remove(directory: &Path, names: &[&str]) {
    names.iter().for_each(|name| fs::remove_file(directory.join(name)).unwrap());
}

#[test]
fn missing_access_files_are_added_and_no_file_is_overwritten() {
    let directory = tempfile::tempdir().expect("a directory");
    let out = directory.path();
    let id = certs(out, &[]).stdout;
    // The directory of a member of release 0.2.0, which has no authority's key.
    remove(
        out,
        &[
            "ca.key",
            "data-ca.crt",
            "data-ca.key",
            "data.crt",
            "data.key",
            "token.key",
            "access.json",
        ],
    );
    let before = read_all(out);
    let other = certs(out, &["--cluster-id", "00000000-0000-4000-8000-00000000000f"]);
    assert!(String::from_utf8_lossy(&other.stderr).contains("belongs to cluster"), "{other:?}");
    assert_eq!(read_all(out), before);

    assert_eq!(certs(out, &[]).stdout, id);
    let added = read_all(out);
    assert_eq!(added.len(), before.len() + 6);
    assert!(before.iter().all(|(name, content)| added[name] == *content));
    let certificate = |text: &str| Certificate::all_in(text).next().unwrap();
    assert!(certificate(&added["data.crt"]).is_signed_by(&certificate(&added["data-ca.crt"])));
    assert!(!certificate(&added["data.crt"]).is_signed_by(&certificate(&added["ca.crt"])));
    assert!(!added["jwks.json"].contains(Signer::from_pem(&added["token.key"]).unwrap().key_id()));

    remove(out, &["data.crt"]);
    let half = certs(out, &[]);
    assert!(String::from_utf8_lossy(&half.stderr).contains("data.crt is missing"), "{half:?}");
    remove(out, &["data.key"]);
    assert!(certs(out, &["--host", "kv.example"]).status.success());
    let renewed = read_all(out);
    assert!(certificate(&renewed["data.crt"]).is_signed_by(&certificate(&added["data-ca.crt"])));
    assert_eq!(renewed["token.key"], added["token.key"]);
}

#[test]
fn roles_of_kvbackup_are_added_where_the_authority_has_its_key() {
    let directory = tempfile::tempdir().expect("a directory");
    let out = directory.path();
    let id = String::from_utf8(certs(out, &[]).stdout).unwrap();
    let before = read_all(out);
    let backup = read_all(&out.join("backup"));
    fs::remove_dir_all(out.join("transfer")).unwrap();

    remove(out, &["ca.key"]);
    let keyless = certs(out, &[]);
    assert!(
        String::from_utf8_lossy(&keyless.stderr).contains("only where ca.key is"),
        "{keyless:?}"
    );
    fs::write(out.join("ca.key"), &before["ca.key"]).unwrap();
    assert!(certs(out, &[]).status.success());
    assert_eq!((read_all(out), read_all(&out.join("backup"))), (before.clone(), backup));
    let certificate = |text: &str| Certificate::all_in(text).next().unwrap();
    for role in ["backup", "transfer"] {
        let files = read_all(&out.join(role));
        assert_eq!(files["ca.crt"], before["ca.crt"]);
        let issued = certificate(&files["tls.crt"]);
        assert!(issued.is_signed_by(&certificate(&before["ca.crt"])));
        assert_eq!(issued.identity, Some(format!("kvfleet://{}/{role}", id.trim())));
    }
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
