//! Two operators: the active one is frozen, killed and deleted. Alone in its file, because it takes the operator from every namespace.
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
    chart::NAMESPACE,
    manifest,
    namespace::{Namespace, TIMEOUT},
    operator,
    port_forward::PortForward,
    time_limit, wait,
};

/// Benchmark limit for a standby to take over from a frozen replica.
const HANDOVER_LIMIT: Duration = Duration::from_secs(15);

/// Thaws the pod, also when the test fails.
struct FreezeGuard<'a>(&'a str);

impl Drop for FreezeGuard<'_> {
    fn drop(&mut self) {
        if let Err(error) = operator::signal(self.0, "CONT") {
            eprintln!("{} is still frozen: {error:#}", self.0);
        }
    }
}

/// An operator that has not noticed the end of its term.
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

/// covers row 144
#[test]
fn standby_takes_over_and_the_old_leader_stops_writing() -> Result<()> {
    let namespace = Namespace::new("handover")?;
    namespace.apply(&manifest::store("kv", 3, ""))?;
    namespace.ready("kvcluster/kv")?;
    namespace.ready("tenant/acme")?;
    let first = operator::active()?;
    let (_, first_epoch) = write_with_epoch(&namespace, "kv-s0-0", 0)?;
    let standby_count = || Ok::<_, anyhow::Error>(operator::kubectl(&["logs", &first])?.matches("standing by").count());
    let count_before = standby_count()?;

    operator::signal(&first, "STOP")?;
    let frozen = FreezeGuard(&first);
    let took = await_new_holder(&first)?;
    time_limit::check("handover from a frozen operator", took, HANDOVER_LIMIT);
    let written = operator::writes(&namespace.name, Some(&first))?;
    assert!(!written.is_empty(), "the audit log does not tell the replicas apart");
    // Work for the frozen one, which finds these events in its watches when it wakes.
    namespace.kubectl(&["delete", "service", "kv-primary"])?;
    edit(&namespace, 1_001)?;
    for pod in ["kv-s0-0", "kv-s0-1", "kv-s0-2"] {
        assert!(write_with_epoch(&namespace, pod, first_epoch)?.0, "{pod} obeys the frozen operator");
    }
    drop(frozen);
    // A process that had been restarted would have begun another log.
    wait::until_true("the thawed operator stands by", TIMEOUT, || Ok(standby_count()? > count_before))?;
    assert!(operator::kubectl(&["logs", &first])?.contains("no longer active"));
    assert_eq!(operator::writes(&namespace.name, Some(&first))?, written);

    // What an operator leaves behind whose clock was an hour ahead.
    for pod in ["kv-s0-0", "kv-s0-1", "kv-s0-2"] {
        assert!(!write_with_epoch(&namespace, pod, first_epoch + 3_600_000)?.0);
    }
    println!("an edit past members with a later epoch: {:?}", edit(&namespace, 1_002)?);

    // Whichever is sooner goes on: the restarted container, or the standby.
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

/// How long an edit takes to be in force on every member.
fn edit(namespace: &Namespace, keys: u32) -> Result<Duration> {
    namespace.patch("tenant/acme", &format!(r#"{{"spec":{{"quota":{{"keys":{keys}}}}}}}"#))?;
    namespace.ready("tenant/acme")
}

/// Whether the member fences a write off, and its epoch. The write is harmless: a healthy member refuses to be released.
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
    let (address, runtime) = (forward.address.parse()?, tokio::runtime::Runtime::new()?);
    let (is_fenced, _) = wait::until("the member answers", TIMEOUT, || {
        match runtime.block_on(client.release(address)).unwrap_err() {
            Error::Fenced => Ok(Some(true)),
            Error::Refused(_) => Ok(Some(false)),
            other => Err(other.into()),
        }
    })?;
    Ok((is_fenced, observed.load(Ordering::Relaxed)))
}
