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

use super::shards::TwoShards;
use crate::{
    histogram::Latencies,
    load::{Client, LoadMode, Outcome},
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

pub(super) fn run(shards: &TwoShards, rate: u32, moves: u32) -> Result<()> {
    shards.load(
        0,
        Template::kvfleet(Operation::Puts, &shards.tenant(), RECORDS),
        64,
        LoadMode::EachKey,
    )?;
    let mut pauses = Vec::new();
    let mut baseline = Vec::new();
    for number in 1..=moves {
        baseline.push(measure(shards, rate, || Ok(()))?);
        pauses.push(measure(shards, rate, || shards.move_tenant(number % 2))?);
    }
    println!(
        "pause in {moves} moves at {rate} writes/s: {} (target: p99 of 1,000 ms)",
        summary(&pauses)
    );
    println!("the same load between the moves: {}", summary(&baseline));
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
fn measure(shards: &TwoShards, rate: u32, action: impl FnOnce() -> Result<()>) -> Result<Pause> {
    let template = Template::kvfleet(Operation::Puts, &shards.tenant(), RECORDS);
    let mut clients = Vec::new();
    for member in shards.members().iter().cycle().take(CONNECTIONS as usize) {
        let client = shards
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
        writers.push(shards.runtime.spawn(write(client, template, schedule)));
    }
    thread::sleep(MARGIN);
    action()?;
    end.get_or_init(|| Instant::now() + MARGIN);
    let mut total = Pause::default();
    for writer in writers {
        let Pause { longest, retries } = shards.runtime.block_on(writer)??;
        total.longest = total.longest.max(longest);
        total.retries += retries;
    }
    Ok(total)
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
