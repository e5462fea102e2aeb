//! Increments counters under random faults. Batches that add to two counters must be atomic and apply at most once. Increments that are
//! retried with an idempotency key must apply exactly once.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use kvfleet_api::error::Outcome;
use kvfleet_client::data::{BatchResponse, Client, Operation};
use kvfleet_faults::{
    fault_cluster::{Disks, FaultCluster, FaultSpec},
    harness,
    nemesis::Fault,
    rng::{self, SeededRng},
};
use kvfleet_harness::{cases, wait::Progress};

const CLIENTS: usize = 12;
/// Clients that retry each increment until it is acknowledged.
const RETRYING_CLIENTS: usize = 4;
/// Acknowledged increments between two faults.
const ACKS_PER_FAULT: usize = 200;
const TIMEOUT: Duration = Duration::from_millis(1_500);

/// An acknowledged increment, and the value that it returned.
struct Increment {
    value: u64,
    invoked: Instant,
    completed: Instant,
}

#[derive(Default)]
struct ClientLog {
    increments: Vec<Increment>,
    /// Number of increments with an unknown outcome.
    unknown: u64,
}

#[test]
fn increments_apply_once_and_batches_are_atomic() {
    let seed = rng::seed();
    println!("counters: KVFLEET_SEED={seed}");
    harness::on_cluster(FaultSpec::three(Disks::Shared), async |cluster| {
        let mut rng = SeededRng::new(seed);
        let progress = Arc::new(Progress::default());
        let mut clients = Vec::new();
        for number in 0..CLIENTS {
            let client = cluster.client(number % cluster.size(), TIMEOUT)?;
            clients.push(tokio::spawn(increment_both(client, Arc::clone(&progress))));
        }
        let mut retrying = Vec::new();
        for number in 0..RETRYING_CLIENTS {
            let members = cluster.clients(TIMEOUT)?;
            retrying.push(tokio::spawn(increment_with_retries(members, number, Arc::clone(&progress))));
        }
        let faults = cases::count(5, 10);
        for _ in 0..faults {
            progress.wait_for(ACKS_PER_FAULT).await?;
            Fault::random(&mut rng).inject(cluster, &mut rng).await?;
        }
        progress.stop();
        let mut all = ClientLog::default();
        for client in clients {
            let ClientLog { increments, unknown } = client.await??;
            all.increments.extend(increments);
            all.unknown += unknown;
        }
        cluster.wait_all_ready().await?;
        let mut increments = Vec::new();
        for client in retrying {
            increments.extend(client.await??);
        }
        increments.sort_unstable();
        let total = i64::try_from(increments.len())?;
        let tries = increments.iter().map(|(_, tries)| tries).sum::<u64>();
        ensure!(
            increments.iter().map(|(value, _)| *value).eq(1..=total),
            "{total} idempotent increments did not return consecutive values from 1: {increments:?}"
        );
        for member in 0..cluster.size() {
            let found = read(cluster, member, "once").await?;
            ensure!(
                i64::try_from(found)? == total,
                "member {member} counted {found} of {total} idempotent increments"
            );
        }
        println!("{total} idempotent increments, sent {tries} times");
        let last = verify(&mut all)?;
        for member in 0..cluster.size() {
            let found = (read(cluster, member, "left").await?, read(cluster, member, "right").await?);
            ensure!(found.0 == found.1, "member {member} applied a batch partially: {found:?}");
            let total = all.increments.len() as u64;
            ensure!(
                found.0 >= last && (total..=total + all.unknown).contains(&found.0),
                "member {member} counted {}, but {total} increments were acknowledged and {} have an unknown outcome",
                found.0,
                all.unknown
            );
        }
        println!(
            "{} increments, {} with unknown outcome, {faults} faults",
            all.increments.len(),
            all.unknown
        );
        Ok(())
    });
}

/// Increments both counters in one batch, until the test stops.
async fn increment_both(client: Client, progress: Arc<Progress>) -> Result<ClientLog> {
    let mut log = ClientLog::default();
    while progress.is_running() {
        let invoked = Instant::now();
        match client.batch(&[Operation::add("left", 1), Operation::add("right", 1)]).await {
            Ok(response) => {
                let value = batch_value(&response)?;
                let completed = Instant::now();
                log.increments.push(Increment { value, invoked, completed });
                progress.record();
            }
            Err(error) => {
                log.unknown += u64::from(error.outcome() != Outcome::NotApplied);
                // Back off, so that refused connections do not cause a busy loop.
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    }
    Ok(log)
}

/// Increments a counter with idempotency keys, until the test stops. Returns the resulting value and the number of attempts of each
/// increment.
async fn increment_with_retries(members: Vec<Client>, number: usize, progress: Arc<Progress>) -> Result<Vec<(i64, u64)>> {
    let mut increments = Vec::new();
    while progress.is_running() {
        let key = format!("{number}/{}", increments.len());
        let mut tries = 0;
        let value = loop {
            // Retry on another member. The previous attempt may have been applied, or may still be applied.
            let member = members.get((number + tries) % members.len()).context("a member")?;
            tries += 1;
            match member.with_idempotency_key(&key).add("once", 1).await {
                Ok(counter) => break counter.value,
                Err(error) if error.is_retryable() => tokio::time::sleep(Duration::from_millis(20)).await,
                Err(error) => return Err(error.into()),
            }
        };
        increments.push((value, tries as u64));
    }
    Ok(increments)
}

/// Returns the value of both counters after a batch, which must be equal.
fn batch_value(response: &BatchResponse) -> Result<u64> {
    let values = response
        .results
        .iter()
        .map(|result| result.value.as_deref().unwrap_or_default().parse());
    let values = values.collect::<Result<Vec<u64>, _>>()?;
    match values.as_slice() {
        [left, right] if left == right => Ok(*left),
        _ => anyhow::bail!("a batch was applied partially: {values:?}"),
    }
}

/// Checks that the returned values are unique and consistent with real-time order. Returns the highest.
fn verify(log: &mut ClientLog) -> Result<u64> {
    log.increments.sort_unstable_by_key(|increment| increment.value);
    for pair in log.increments.windows(2) {
        ensure!(pair[0].value < pair[1].value, "two increments returned {}", pair[0].value);
    }
    let mut latest = None;
    for Increment { value, invoked, completed } in &log.increments {
        ensure!(
            latest.is_none_or(|latest| *completed >= latest),
            "the increment to {value} completed before one with a lower value was sent"
        );
        latest = latest.max(Some(*invoked));
    }
    Ok(log.increments.last().context("no increment was acknowledged")?.value)
}

async fn read(cluster: &FaultCluster, member: usize, key: &str) -> Result<u64> {
    let item = cluster.client(member, Duration::from_secs(10))?.get(key).await?;
    let item = item.with_context(|| format!("{key} is missing"))?;
    Ok(std::str::from_utf8(&item.value)?.parse()?)
}
