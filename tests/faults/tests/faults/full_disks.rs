//! Fills the file systems of three members. No acknowledged write may be lost, reads must continue, and writes must resume once there is
//! free space.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use kvfleet_api::{Code, error::Outcome};
use kvfleet_client::data::{Client, Error, PutOptions};
use kvfleet_faults::{
    fault_cluster::{Disks, FaultCluster, FaultSpec},
    harness,
    rng::{self, SeededRng},
    time_limit,
};
use kvfleet_harness::wait;

/// Timeout for steps that take a second on an idle machine.
const TIMEOUT: Duration = Duration::from_secs(60);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Below the default reserve for volumes of this size, but enough for a member to keep running.
const LOW_FREE_BYTES: u64 = 150 << 20;

fn remove_fillers(cluster: &FaultCluster) -> Result<()> {
    cluster.volumes.iter().try_for_each(|volume| volume.remove_filler())
}

async fn put(client: &Client, key: &str, value: &[u8]) -> Result<(), Error> {
    client.put(key, value.to_vec(), &PutOptions::default()).await.map(drop)
}

fn is_full(outcome: &Result<(), Error>) -> bool {
    matches!(outcome, Err(Error::Refused(problem)) if problem.code == Code::InsufficientStorage && problem.status == 507)
}

/// Repeats a put until `accept` is true for its outcome. Returns the time that took.
async fn put_until(client: &Client, key: &str, accept: impl Fn(&Result<(), Error>) -> bool) -> Result<Duration> {
    let started = Instant::now();
    wait::until(TIMEOUT, async || {
        let outcome = put(client, key, b"v").await;
        ensure!(accept(&outcome), "{key}: {outcome:?}");
        Ok(started.elapsed())
    })
    .await
}

/// Checks that every member returns every acknowledged record.
async fn assert_readable(clients: &[Client], written: &BTreeMap<String, Vec<u8>>) -> Result<()> {
    for (number, client) in clients.iter().enumerate() {
        for (key, value) in written {
            let found = client.get(key).await.with_context(|| format!("{key} through member {number}"))?;
            let same = found.is_some_and(|item| item.value == *value);
            ensure!(same, "member {number} does not return the acknowledged value of {key}");
        }
    }
    Ok(())
}

#[test]
fn puts_are_rejected_below_the_reserve_and_resume_with_free_space() {
    harness::on_cluster(FaultSpec::three(Disks::Volumes), async |cluster| {
        let clients = cluster.clients(REQUEST_TIMEOUT)?;
        let mut written = BTreeMap::new();
        for number in 0..60_usize {
            let key = format!("before-{number}");
            put(&clients[number % 3], &key, key.as_bytes()).await?;
            written.insert(key.clone(), key.into_bytes());
        }
        let leader = cluster.leader().await?;

        // Only the leader is low on space: leadership moves, and writes continue.
        cluster.volumes[leader].fill(LOW_FREE_BYTES)?;
        let started = Instant::now();
        cluster.wait_for_new_leader(leader, TIMEOUT).await?;
        println!("only the leader was low on space: leadership moved after {:.2?}", started.elapsed());
        put_until(&clients[leader], "through-the-short-one", Result::is_ok).await?;
        written.insert("through-the-short-one".to_owned(), b"v".to_vec());

        for number in (0..3).filter(|number| *number != leader) {
            cluster.volumes[number].fill(LOW_FREE_BYTES)?;
        }
        for (number, client) in clients.iter().enumerate() {
            let took = put_until(client, "refused", is_full).await?;
            println!("507 through member {number} after {took:.2?}");
        }
        for (number, client) in clients.iter().enumerate() {
            let rejected = put(client, "refused", b"v").await;
            ensure!(is_full(&rejected), "through {number}: {rejected:?}");
            let is_safe_to_retry = |error: Error| error.outcome() == Outcome::NotApplied && error.is_retryable();
            ensure!(rejected.is_err_and(is_safe_to_retry), "the write must be not applied and retryable");
            ensure!(client.get("before-7").await?.is_some(), "reads must continue");
            let key = format!("before-{number}");
            ensure!(client.delete(&key).await?, "deletes must continue");
            written.remove(&key);
        }
        assert_readable(&clients, &written).await?;

        remove_fillers(cluster)?;
        let took = put_until(&clients[0], "after", Result::is_ok).await?;
        time_limit::check("first write after space was freed", took, Duration::from_secs(5));
        written.insert("after".to_owned(), b"v".to_vec());
        assert_readable(&clients, &written).await?;
        harness::converge(cluster, "", harness::CONVERGENCE_LIMIT).await?;
        cluster.ensure_all_running()
    });
}

/// Without a reserve, the log and the state machine get `ENOSPC` themselves.
#[test]
fn completely_full_disk_loses_no_acknowledged_write() {
    let seed = rng::seed();
    println!("KVFLEET_SEED={seed}");
    let spec = FaultSpec {
        arguments: vec!["--disk-reserve=0".to_owned()],
        ..FaultSpec::three(Disks::Volumes)
    };
    harness::on_cluster(spec, async |cluster| {
        let mut rng = SeededRng::new(seed);
        let clients = cluster.clients(REQUEST_TIMEOUT)?;
        cluster.volumes.iter().try_for_each(|volume| volume.fill(40 << 20))?;
        // Write incompressible values until none has been acknowledged for a while.
        let mut written = BTreeMap::new();
        let mut last = Instant::now();
        for number in 0.. {
            let key = format!("k{number}");
            let value: Vec<u8> = rng.bytes(64 << 10);
            let outcome = put(&clients[number % 3], &key, &value).await;
            if outcome.is_ok() {
                written.insert(key, value);
                last = Instant::now();
            }
            ensure!(number < 20_000, "more was written than fits on the disks");
            if last.elapsed() > Duration::from_secs(3) {
                println!("{} values of 64 KiB acknowledged; then {outcome:?}", written.len());
                break;
            }
        }
        ensure!(!written.is_empty(), "no write was acknowledged");
        cluster.ensure_all_running()?;
        remove_fillers(cluster)?;
        let took = put_until(&clients[0], "after", Result::is_ok).await?;
        println!("writes resumed {took:.2?} after space was freed");
        written.insert("after".to_owned(), b"v".to_vec());
        cluster.wait_all_ready().await?;
        assert_readable(&clients, &written).await?;
        harness::converge(cluster, "", Duration::from_secs(20)).await?;
        cluster.ensure_all_running()?;
        // The acknowledged writes must also survive a restart.
        cluster.restart_all()?;
        cluster.wait_all_ready().await?;
        assert_readable(&clients, &written).await
    });
}
