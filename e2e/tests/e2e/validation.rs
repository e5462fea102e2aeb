//! (h) Bad manifests are refused by the API server itself, with a message that says what to do.

use std::{fs, path::Path};

use anyhow::{Context, Result};
use kvfleet_e2e::{kubectl, manifest, namespace::Namespace};

/// What `kubectl` says when the API server refuses, as it must.
fn rejection(namespace: &Namespace, arguments: &[&str], input: &str) -> Result<String> {
    let output = kubectl::try_run(&[&["--namespace", &namespace.name], arguments].concat(), input)?;
    assert!(!output.status.success(), "accepted: {arguments:?} {input}");
    Ok(String::from_utf8_lossy(&output.stderr).into_owned())
}

/// Every manifest of `fixtures/invalid` is refused with the text that its first line names. Those about a change, of several documents, need
/// objects of their own: `make integration` walks all of them, and `impossible_edits_are_refused` has some here.
/// covers rows 19, 44
#[test]
fn invalid_manifests_are_rejected() -> Result<()> {
    let namespace = Namespace::new("refusals")?;
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/invalid");
    let mut count = 0;
    for entry in fs::read_dir(&folder).with_context(|| folder.display().to_string())? {
        let path = entry?.path();
        if path.extension().is_none_or(|extension| extension != "yaml") {
            continue;
        }
        let text = fs::read_to_string(&path)?;
        let path = path.display();
        let expected = text.lines().next().and_then(|line| line.strip_prefix("# expect: "));
        let expected = expected.with_context(|| format!("{path}: no `# expect:`"))?;
        if text.contains("\n---") {
            continue;
        }
        let message = rejection(&namespace, &["apply", "--dry-run=server", "-f", "-"], &text)?;
        assert!(message.contains(expected), "{path}: expected `{expected}`, got: {message}");
        count += 1;
    }
    assert!(count >= 8, "only {count} fixtures in {}", folder.display());
    Ok(())
}

/// An edit that cannot be carried out is refused, not ignored.
#[test]
fn unsupported_edits_are_rejected() -> Result<()> {
    let namespace = Namespace::new("edits")?;
    namespace.apply(&manifest::cluster("edits", 1))?;
    namespace.apply(&manifest::tenant("acme", "edits", ""))?;
    let cases = [
        ("kvcluster/edits", r#"{"replicas":2}"#, "spec.replicas"),
        ("kvcluster/edits", r#"{"storage":{"size":"128Mi"}}"#, "spec.storage"),
        ("kvcluster/edits", r#"{"storage":{"storageClassName":"other"}}"#, "storageClassName"),
        ("tenant/acme", r#"{"clusterRef":{"name":"other"}}"#, "spec.clusterRef"),
        ("tenant/acme", r#"{"tenantName":"other"}"#, "tenantName"),
        ("tenant/acme", r#"{"ttl":{"default":"2h","max":"1h"}}"#, "spec.ttl"),
    ];
    for (object, spec, field) in cases {
        let change = format!(r#"{{"spec":{spec}}}"#);
        let message = rejection(&namespace, &["patch", object, "--type=merge", "-p", &change], "")?;
        assert!(message.contains(field), "{spec}: {message}");
    }
    Ok(())
}
