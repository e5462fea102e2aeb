//! Measures the pause of a move: the longest wait of any write, at a fixed rate through all members of both shards.
//!
//! A wait lasts from the time at which the write is due until it is acknowledged, so it includes queueing and retries.

use std::{
    sync::{Arc, OnceLock},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use kvfleet_harness::{cluster::Port, wait::TIMEOUT};

use super::testbed::{TENANT, Testbed};
use crate::{
    histogram::Latencies,
    load::{Client, Outcome},
    request::{Operation, Template},
};

const RECORDS: usize = 10_000;
const CONNECTIONS: u32 = 48;
/// Duration of the load before and after each move.
const MARGIN: Duration = Duration::from_millis(250);
const RETRY_DELAY: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Pause {
    longest: Duration,
    /// Responses with status 503 or 504.
    retries: u64,
}

pub(super) fn of_moves(testbed: &Testbed, rate: u32, moves: u32) -> Result<()> {
    testbed.each_key(TENANT, 0, Operation::Puts, RECORDS)?;
    let mut pauses = Vec::new();
    let mut baseline = Vec::new();
    for number in 1..=moves {
        baseline.push(measure(testbed, rate, || Ok(()))?.0);
        pauses.push(measure(testbed, rate, || testbed.mover(number % 2)?.finish())?.0);
    }
    println!(
        "pause in {moves} moves at {rate} writes/s: {} (target: p99 of 1,000 ms)",
        summary(&pauses)
    );
    println!("the same load between the moves: {}", summary(&baseline));
    Ok(())
}

/// No mover runs until the freeze has timed out.
pub(super) fn of_kills(testbed: &Testbed, rate: u32, kills: u32) -> Result<()> {
    testbed.each_key(TENANT, 0, Operation::Puts, RECORDS)?;
    let mut pauses = Vec::new();
    for to in (1..=kills).map(|number| number % 2) {
        let (pause, was_frozen) = measure(testbed, rate, || {
            let mut mover = testbed.mover(to)?;
            mover.wait_for("freeze")?;
            let was_frozen = mover.kill()?.is_none();
            if !was_frozen {
                // The tenant may have left, and is then not served until the commit.
                testbed.mover(to)?.finish()?;
            }
            Ok(was_frozen)
        })?;
        pauses.extend(was_frozen.then_some(pause));
        testbed.mover(to)?.finish()?;
    }
    ensure!(!pauses.is_empty(), "every kill was too late: raise --rounds");
    let kills = pauses.len();
    let summary = summary(&pauses);
    println!("pause after {kills} kills of the mover during a freeze: {summary} (target: maximum of 5,000 ms)");
    Ok(())
}

fn summary(pauses: &[Pause]) -> String {
    let mut latencies = Latencies::default();
    pauses.iter().for_each(|pause| latencies.record(pause.longest));
    let [p50, p99, max] = [0.5, 0.99, 1.0].map(|quantile| latencies.quantile_ms(quantile));
    let retries: u64 = pauses.iter().map(|pause| pause.retries).sum();
    format!("p50 {p50:.0} ms, p99 {p99:.0} ms, maximum {max:.0} ms, {retries} retries")
}

/// Runs `action` under load, and waits until every write that was due has been acknowledged.
fn measure<T>(testbed: &Testbed, rate: u32, action: impl FnOnce() -> Result<T>) -> Result<(Pause, T)> {
    let template = testbed.template(TENANT, Operation::Puts, RECORDS)?;
    let mut clients = Vec::new();
    for member in testbed.shards.cluster.members.iter().cycle().take(CONNECTIONS as usize) {
        let client = testbed
            .runtime
            .block_on(Client::connect(member.address(Port::Data), None, &template))?;
        clients.push((client, template.clone()));
    }
    let started = Instant::now();
    let interval = Duration::from_secs(1) / rate;
    let end = Arc::new(OnceLock::new());
    let mut writers = Vec::new();
    for (first, (client, template)) in (0..).zip(clients) {
        let end = Arc::clone(&end);
        let schedule = (0..).map(move |number| started + interval * (first + number * CONNECTIONS));
        let schedule = schedule.take_while(move |due| end.get().is_none_or(|end| due < end));
        writers.push(testbed.runtime.spawn(write(client, template, schedule)));
    }
    thread::sleep(MARGIN);
    let result = action()?;
    end.get_or_init(|| Instant::now() + MARGIN);
    let mut total = Pause::default();
    for writer in writers {
        let Pause { longest, retries } = testbed.runtime.block_on(writer)??;
        total.longest = total.longest.max(longest);
        total.retries += retries;
    }
    Ok((total, result))
}

async fn write(mut client: Client, mut template: Template, schedule: impl Iterator<Item = Instant>) -> Result<Pause> {
    let mut pause = Pause::default();
    let mut rng = fastrand::Rng::new();
    for due in schedule {
        tokio::time::sleep_until(due.into()).await;
        let request = template.fill(rng.usize(..RECORDS), &mut rng);
        loop {
            ensure!(due.elapsed() < TIMEOUT, "a write has waited for {TIMEOUT:?}");
            match client.exchange(request).await {
                Outcome::Success(_) => break,
                Outcome::Rejected(status) if status == "503" || status == "504" => pause.retries += 1,
                failure => anyhow::bail!("a write failed: {failure:?}"),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        pause.longest = pause.longest.max(due.elapsed());
    }
    Ok(pause)
}
