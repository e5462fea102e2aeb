//! Each limit rejects a request with its documented status and code, and writes nothing. Edits take effect without a restart.

use std::time::Duration;

use anyhow::Result;
use kvfleet_client::data::{Client, Error, Operation};
use kvfleet_e2e::{
    namespace::Namespace,
    port_forward::PortForward,
    probe::{self, Credentials, Probe},
    wait,
};
use serde_json::json;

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

/// A tenant's default batch limits: total value bytes and number of operations.
const MAX_BYTES: usize = 4 << 20;
const MAX_OPS: usize = 1_000;
/// Digits of the index at the start of each value, which makes the records distinguishable.
const INDEX_WIDTH: usize = 4;

/// Returns `count` puts whose values total `bytes`.
fn operations(prefix: &str, count: usize, bytes: usize) -> Vec<Operation> {
    let value = |number: usize| {
        let length = bytes / count + usize::from(number < bytes % count);
        format!("{number:0INDEX_WIDTH$}{}", "v".repeat(length - INDEX_WIDTH))
    };
    let put = |number| Operation::put(format!("{prefix}/{number:04}"), value(number));
    (0..count).map(put).collect()
}

#[track_caller]
fn assert_too_large(result: Result<impl std::fmt::Debug, Error>) {
    match result {
        Err(Error::Refused(problem)) => assert_eq!((problem.status, problem.code.as_str()), (413, "batch-too-large")),
        result => panic!("{result:?}"),
    }
}

/// A batch exactly at the limits is written in full on every member. With one more byte or operation, nothing is written.
#[test]
fn batch_at_the_limit_is_written_and_larger_batch_is_rejected() -> Result<()> {
    let namespace = Namespace::new("batches")?;
    let (probe, acme) = probe::deploy(&namespace, "batches", 3, "")?;
    let forward = PortForward::service(&namespace, "batches")?;
    let outside = acme.with_host(&forward.address);
    let client = Client::new(&outside.endpoint, &outside.token)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        assert_too_large(client.batch(&operations("above", MAX_OPS, MAX_BYTES + 1)).await);
        assert_too_large(client.batch(&operations("many", MAX_OPS + 1, 8 * MAX_OPS)).await);
        assert_eq!(client.usage().await?.keys.used, 0, "a rejected batch writes nothing");
        let response = client.batch(&operations("full", MAX_OPS, MAX_BYTES)).await?;
        assert_eq!(response.updated.len(), MAX_OPS);
        anyhow::Ok(())
    })?;
    for number in 0..3 {
        let member = acme.at_pod(&namespace, &format!("batches-s0-{number}"))?;
        let usage = probe.tenant(&member, "GET", "usage", &[])?.json()?;
        let keys = MAX_OPS * "full/0000".len();
        assert_eq!(
            (&usage["keys"]["used"], &usage["storage"]["used"]),
            (&json!(MAX_OPS), &json!(MAX_BYTES + keys)),
            "member {number}"
        );
        let last = probe.key(&member, "GET", &format!("full/{:04}", MAX_OPS - 1), &[])?;
        assert!(
            last.body.starts_with(&format!("{:0INDEX_WIDTH$}v", MAX_OPS - 1)),
            "member {number}: {}",
            last.status
        );
    }
    Ok(())
}
