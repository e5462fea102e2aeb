//! The API server rejects invalid manifests with an actionable message.

use std::{fs, path::Path};

use anyhow::{Context, Result};
use kvfleet_e2e::{kubectl, manifest, namespace::Namespace};

/// Runs `kubectl`, asserts that it fails, and returns its standard error.
fn rejection(namespace: &Namespace, arguments: &[&str], input: &str) -> Result<String> {
    let output = kubectl::try_run(&[&["--namespace", &namespace.name], arguments].concat(), input)?;
    assert!(!output.status.success(), "accepted: {arguments:?} {input}");
    Ok(String::from_utf8_lossy(&output.stderr).into_owned())
}

/// Each manifest in `fixtures/invalid` is rejected with the text in its first line. Multi-document fixtures test updates and need their own
/// objects, so they are skipped: `make integration` runs all of them, and `unsupported_edits_are_rejected` covers some here.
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

/// An edit that cannot be applied is rejected, not ignored.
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
