//! Each limit rejects a request with its documented status and code, and writes nothing. Edits take effect without a restart.

use std::time::Duration;

use anyhow::Result;
use kvfleet_e2e::{
    namespace::Namespace,
    probe::{self, Credentials, Probe},
    wait,
};

/// Benchmark limit for an edit to take effect.
const EDIT_LIMIT: Duration = Duration::from_secs(10);
const LIMITS: &str = "  quota: {storage: 64Ki, keys: 5}\n  limits: {maxKeyLength: 32, maxValueSize: 16Ki}\n  ttl: {default: 1h, max: 2h}";

fn used(probe: &Probe, tenant: &Credentials) -> Result<(Option<u64>, Option<u64>)> {
    let usage = probe.tenant(tenant, "GET", "usage", &[])?.json()?;
    Ok((usage["storage"]["used"].as_u64(), usage["keys"]["used"].as_u64()))
}

#[test]
fn limits_are_enforced_and_editable() -> Result<()> {
    let namespace = Namespace::new("limits")?;
    let (probe, acme) = probe::deploy(&namespace, "limits", 3, LIMITS)?;
    let put = |path: &str, size: usize| probe.tenant(&acme, "PUT", path, &["--body-size", &size.to_string()]);

    // The length of a key counts characters, not bytes.
    let max_key = "ü".repeat(32);
    assert_eq!(put(&format!("keys/{max_key}"), 1)?.status, 201);
    assert_eq!(used(&probe, &acme)?, (Some(64 + 1), Some(1)));
    let before = used(&probe, &acme)?;
    let cases = [
        (format!("keys/{}", "k".repeat(33)), 1, 400, "invalid-key"),
        ("keys/large".to_owned(), 16 * 1024 + 1, 413, "value-too-large"),
        ("keys/k?ttl=3h".to_owned(), 1, 400, "invalid-ttl"),
        ("keys/k?ttl=0".to_owned(), 1, 400, "invalid-ttl"),
        ("keys/k?ttl=10ms".to_owned(), 1, 400, "invalid-ttl"),
        ("keys/k?ttl=soon".to_owned(), 1, 400, "invalid-ttl"),
        ("keys/".to_owned(), 1, 400, "invalid-key"),
        ("keys/a%00b".to_owned(), 1, 400, "invalid-key"),
        ("keys/k?tll=1s".to_owned(), 1, 400, "invalid-parameter"),
    ];
    for (path, size, status, code) in cases {
        let response = put(&path, size)?;
        println!("{path} is rejected with {code}");
        response.assert_rejected(status, code);
        assert_eq!(response.headers["content-type"], "application/problem+json");
    }
    assert_eq!(used(&probe, &acme)?, before, "a rejected write changes nothing");

    // A write may fill the quota exactly, but not exceed it. A write that does not increase usage still succeeds.
    for key in ["a", "b", "c"] {
        assert_eq!(put(&format!("keys/{key}"), 16 * 1024)?.status, 201);
    }
    let free = 64 * 1024 - usize::try_from(used(&probe, &acme)?.0.unwrap_or(0))? - 1;
    put("keys/d", free + 1)?.assert_rejected(403, "storage-quota-exceeded");
    assert_eq!(probe.key(&acme, "GET", "d", &[])?.status, 404);
    assert_eq!(put("keys/d", free)?.status, 201);
    assert_eq!(used(&probe, &acme)?.0, Some(64 * 1024));
    let key = put("keys/e", 0)?;
    let exceeded = matches!(key.code().as_deref(), Some("key-count-exceeded" | "storage-quota-exceeded"));
    assert!(key.status == 403 && exceeded, "{key:?}");
    assert_eq!(put("keys/a", 16 * 1024)?.status, 204);

    // An edit takes effect on every member, and no pod restarts.
    let containers = || namespace.field_of_pods("app.kubernetes.io/name=kvnode", ".status.containerStatuses[*].containerID");
    let running = containers()?;
    namespace.patch("tenant/acme", r#"{"spec":{"quota":{"storage":"128Ki","keys":6}}}"#)?;
    wait::measured_true("the new quota", EDIT_LIMIT, || Ok(put("keys/e", 16 * 1024)?.status == 201))?;
    namespace.ready("tenant/acme")?;
    for number in 0..3 {
        let member = acme.at_pod(&namespace, &format!("limits-s0-{number}"))?;
        let usage = probe.tenant(&member, "GET", "usage", &[])?.json()?;
        assert_eq!(usage["keys"]["provisioned"], 6, "member {number}");
    }
    // With a quota below the usage, reads and deletes still work, growth is rejected, and nothing is deleted.
    namespace.patch("tenant/acme", r#"{"spec":{"quota":{"storage":"1Ki"}}}"#)?;
    wait::measured_true("the lower quota", EDIT_LIMIT, || {
        Ok(put("keys/a?ttl=1h", 16 * 1024 - 1)?.status == 204 && put("keys/f", 1)?.status == 403)
    })?;
    assert_eq!(probe.key(&acme, "GET", "b", &[])?.body.len(), 16 * 1024);
    assert_eq!(probe.key(&acme, "DELETE", "b", &[])?.status, 204);
    assert_eq!(containers()?, running, "no container was restarted");

    // Access modes.
    namespace.patch("tenant/acme", r#"{"spec":{"access":"ReadOnly"}}"#)?;
    wait::measured_true("read-only", EDIT_LIMIT, || {
        Ok(put("keys/a", 1)?.code().as_deref() == Some("tenant-read-only"))
    })?;
    assert_eq!(probe.key(&acme, "GET", "a", &[])?.status, 200);
    namespace.patch("tenant/acme", r#"{"spec":{"access":"Suspended"}}"#)?;
    wait::measured_true("suspended", EDIT_LIMIT, || {
        Ok(probe.key(&acme, "GET", "a", &[])?.code().as_deref() == Some("tenant-suspended"))
    })?;
    namespace.ready("tenant/acme")?;
    Ok(())
}
