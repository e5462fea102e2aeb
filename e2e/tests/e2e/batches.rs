//! Batches at and above a tenant's size limits.

use anyhow::Result;
use kvfleet_client::data::{Client, Error, Operation};
use kvfleet_e2e::{namespace::Namespace, port_forward::PortForward, probe};
use serde_json::json;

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
