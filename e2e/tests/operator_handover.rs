//! Leader handover between two operator replicas when the active one is frozen, killed or deleted. This is a separate test binary because
//! it interrupts the operator for all namespaces.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, missing_docs)]

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::Result;
use kvfleet_client::admin::{AdminClient, AdminTls, Error, Fence};
use kvfleet_e2e::{
    manifest,
    namespace::{Namespace, TIMEOUT},
    operator::{self, NAMESPACE},
    port_forward::PortForward,
    time_limit, wait,
};

/// Benchmark limit for a standby to take over from a frozen replica.
const HANDOVER_LIMIT: Duration = Duration::from_secs(15);

/// Resumes the frozen process on drop, even if the test fails.
struct FreezeGuard<'a>(&'a str);

impl Drop for FreezeGuard<'_> {
    fn drop(&mut self) {
        if let Err(error) = operator::signal(self.0, "CONT") {
            eprintln!("{} is still frozen: {error:#}", self.0);
        }
    }
}

/// The fence of an operator that has not noticed the end of its term.
#[derive(Debug)]
struct StaleFence {
    epoch: u64,
    observed: Arc<AtomicU64>,
}

impl Fence for StaleFence {
    fn epoch(&self) -> u64 {
        self.epoch
    }

    fn time_to_write(&self) -> Option<Duration> {
        Some(TIMEOUT)
    }

    fn observe(&self, epoch: u64) {
        self.observed.store(epoch, Ordering::Relaxed);
    }
}

#[test]
fn standby_takes_over_and_the_old_leader_stops_writing() -> Result<()> {
    let namespace = Namespace::new("handover")?;
    namespace.apply(&manifest::store("kv", 3, ""))?;
    namespace.store_ready("kv")?;
    let first = operator::active()?;
    let (_, first_epoch) = write_with_epoch(&namespace, "kv-s0-0", 0)?;
    let standby_count = || Ok::<_, anyhow::Error>(operator::kubectl(&["logs", &first])?.matches("standing by").count());
    let count_before = standby_count()?;

    operator::signal(&first, "STOP")?;
    let frozen = FreezeGuard(&first);
    let took = await_new_holder(&first)?;
    time_limit::check("handover from a frozen operator", took, HANDOVER_LIMIT);
    let written = operator::writes(&namespace.name, Some(&first))?;
    assert!(!written.is_empty(), "the audit log does not distinguish the replicas");
    // Create work for the frozen replica, which receives these watch events when it resumes.
    namespace.kubectl(&["delete", "service", "kv-primary"])?;
    edit(&namespace, 1_001)?;
    for pod in ["kv-s0-0", "kv-s0-1", "kv-s0-2"] {
        assert!(
            write_with_epoch(&namespace, pod, first_epoch)?.0,
            "{pod} accepts writes from the frozen operator"
        );
    }
    drop(frozen);
    // A restarted process would have a new log, so a higher count shows that the same process stands by.
    wait::until_true("the thawed operator stands by", TIMEOUT, || Ok(standby_count()? > count_before))?;
    assert!(operator::kubectl(&["logs", &first])?.contains("no longer active"));
    assert_eq!(operator::writes(&namespace.name, Some(&first))?, written);

    // Simulate a previous operator whose clock was an hour ahead.
    for pod in ["kv-s0-0", "kv-s0-1", "kv-s0-2"] {
        assert!(!write_with_epoch(&namespace, pod, first_epoch + 3_600_000)?.0);
    }
    println!("an edit while members hold a later epoch: {:?}", edit(&namespace, 1_002)?);

    // Either the restarted container or the standby takes over, whichever is first.
    operator::signal(&operator::active()?, "KILL")?;
    let took = edit(&namespace, 1_003)?;
    time_limit::check("an edit after the operator was killed", took, HANDOVER_LIMIT * 2);

    let last = operator::active()?;
    let version = operator::kubectl(&["get", "lease", "kvfleet", "-o", "jsonpath={.metadata.resourceVersion}"])?;
    operator::kubectl(&["delete", "pod", &last, "--wait=false"])?;
    let took = await_new_holder(&last)?;
    time_limit::check("handover from a deleted operator", took, HANDOVER_LIMIT / 2);
    let holders = lease_holders_since(&version)?;
    assert!(holders.iter().any(String::is_empty), "the lease was not released: {holders:?}");
    edit(&namespace, 1_004).map(drop)
}

/// Returns the holder in each version of the Lease after `version`. A released Lease has an empty holder.
fn lease_holders_since(version: &str) -> Result<Vec<String>> {
    let query = format!("watch=true&fieldSelector=metadata.name%3Dkvfleet&resourceVersion={version}&timeoutSeconds=2");
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/{NAMESPACE}/leases?{query}");
    let mut holders = Vec::new();
    for line in operator::kubectl(&["get", "--raw", &path])?.lines() {
        let event: serde_json::Value = serde_json::from_str(line)?;
        anyhow::ensure!(event["type"] == "MODIFIED", "unexpected watch event: {event}");
        holders.push(event["object"]["spec"]["holderIdentity"].as_str().unwrap_or_default().to_owned());
    }
    Ok(holders)
}

fn await_new_holder(before: &str) -> Result<Duration> {
    wait::until_true("another replica holds the lease", TIMEOUT, || Ok(operator::active()? != before))
}

/// Edits the Tenant and returns the time until every member enforces the edit.
fn edit(namespace: &Namespace, keys: u32) -> Result<Duration> {
    namespace.patch("tenant/acme", &format!(r#"{{"spec":{{"quota":{{"keys":{keys}}}}}}}"#))?;
    namespace.ready("tenant/acme")
}

/// Sends a write with `epoch`. Returns whether the member fenced it, and the member's epoch. The write is harmless, because a healthy
/// member refuses to be released.
fn write_with_epoch(namespace: &Namespace, pod: &str, epoch: u64) -> Result<(bool, u64)> {
    let secret = namespace.secret("kv-operator-tls")?;
    let [ca_pem, cert_pem, key_pem] = ["ca.crt", "tls.crt", "tls.key"].map(|key| secret[key].clone().into_bytes());
    let observed = Arc::new(AtomicU64::new(0));
    let client = AdminClient::new(
        &AdminTls { ca_pem, cert_pem, key_pem },
        &namespace.field("kvcluster/kv", ".status.clusterId")?,
    )?;
    let client = client.with_fence(StaleFence {
        epoch,
        observed: observed.clone(),
    });
    let forward = PortForward::port(namespace, &format!("pod/{pod}"), 9443)?;
    let address = forward.address.parse()?;
    let runtime = tokio::runtime::Runtime::new()?;
    let (is_fenced, _) = wait::until("the member responds", TIMEOUT, || {
        match runtime.block_on(client.release(address)).unwrap_err() {
            Error::Fenced => Ok(Some(true)),
            Error::Refused(_) => Ok(Some(false)),
            other => Err(other.into()),
        }
    })?;
    Ok((is_fenced, observed.load(Ordering::Relaxed)))
}
