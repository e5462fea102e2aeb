//! Increments counters under random faults. Batches that add to two counters must be atomic and apply at most once. Increments that are
//! retried with an idempotency key must apply exactly once.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use kvfleet_api::error::Outcome;
use kvfleet_client::data::{BatchResponse, Client, Operation};
use kvfleet_local_cluster::cases;
use kvfleet_proof::{
    fleet::{Disks, Fleet, FleetSpec},
    harness,
    nemesis::Fault,
    rng::{self, SeededRng},
};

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
    harness::on_fleet(FleetSpec::three(Disks::Shared), async |fleet| {
        let mut rng = SeededRng::new(seed);
        let stop = Arc::new(AtomicBool::new(false));
        let (acknowledged, mut acks) = tokio::sync::mpsc::unbounded_channel();
        let mut clients = Vec::new();
        for number in 0..CLIENTS {
            let client = fleet.client(number % fleet.size(), TIMEOUT)?;
            clients.push(tokio::spawn(increment_both(client, Arc::clone(&stop), acknowledged.clone())));
        }
        drop(acknowledged);
        let mut retrying = Vec::new();
        for number in 0..RETRYING_CLIENTS {
            let members: Result<Vec<_>> = (0..fleet.size()).map(|member| fleet.client(member, TIMEOUT)).collect();
            retrying.push(tokio::spawn(increment_with_retries(members?, number, Arc::clone(&stop))));
        }
        let faults = cases::count(5, 10);
        for _ in 0..faults {
            for _ in 0..ACKS_PER_FAULT {
                let value = tokio::time::timeout(Duration::from_secs(60), acks.recv()).await;
                value
                    .context("no increment was acknowledged for a minute")?
                    .context("all clients have stopped")?;
            }
            Fault::random(&mut rng).inject(fleet, &mut rng).await?;
        }
        stop.store(true, Ordering::Relaxed);
        let mut all = ClientLog::default();
        for client in clients {
            let ClientLog { increments, unknown } = client.await??;
            all.increments.extend(increments);
            all.unknown += unknown;
        }
        fleet.wait_all_ready().await?;
        let mut increments = Vec::new();
        for client in retrying {
            increments.extend(client.await??);
        }
        increments.sort_unstable();
        let (total, tries) = (
            i64::try_from(increments.len())?,
            increments.iter().map(|(_, tries)| tries).sum::<u64>(),
        );
        ensure!(
            increments.iter().map(|(value, _)| *value).eq(1..=total),
            "{total} idempotent increments did not return consecutive values from 1: {increments:?}"
        );
        for member in 0..fleet.size() {
            let found = read(fleet, member, "once").await?;
            ensure!(
                i64::try_from(found)? == total,
                "member {member} counted {found} of {total} idempotent increments"
            );
        }
        println!("{total} idempotent increments, sent {tries} times");
        let last = verify(&mut all)?;
        for member in 0..fleet.size() {
            let found = (read(fleet, member, "left").await?, read(fleet, member, "right").await?);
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

/// Increments both counters in one batch, until `stop` is set.
async fn increment_both(client: Client, stop: Arc<AtomicBool>, acknowledged: tokio::sync::mpsc::UnboundedSender<()>) -> Result<ClientLog> {
    let mut log = ClientLog::default();
    while !stop.load(Ordering::Relaxed) {
        let invoked = Instant::now();
        match client.batch(&[Operation::add("left", 1), Operation::add("right", 1)]).await {
            Ok(response) => {
                let value = batch_value(&response)?;
                let completed = Instant::now();
                log.increments.push(Increment { value, invoked, completed });
                let _ = acknowledged.send(());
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

/// Increments a counter with idempotency keys, until `stop` is set. Returns the resulting value and the number of attempts of each
/// increment.
async fn increment_with_retries(members: Vec<Client>, number: usize, stop: Arc<AtomicBool>) -> Result<Vec<(i64, u64)>> {
    let mut increments = Vec::new();
    while !stop.load(Ordering::Relaxed) {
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

async fn read(fleet: &Fleet, member: usize, key: &str) -> Result<u64> {
    let item = fleet.client(member, Duration::from_secs(10))?.get(key).await?;
    let item = item.with_context(|| format!("{key} is missing"))?;
    Ok(std::str::from_utf8(&item.value)?.parse()?)
}
