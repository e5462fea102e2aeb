//! Measures a light load while the leader gets 200 logins per second. Each names a new user, so that no limit rejects it before its hash:
//! the hashing thread is never idle, and its queue rejects the excess.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use serde_json::json;

use super::measure::{alternate, call, load_of};
use crate::{
    cluster::Cluster,
    compare::Ratio,
    load::{self, Callers},
    request::Operation,
    workload::median,
};

const RATE: u32 = 200;
const DURATION: Duration = Duration::from_secs(2);

pub(super) fn run(cluster: &Cluster, tenants: &[String], rounds: usize) -> Result<()> {
    let resident = || Ok::<_, anyhow::Error>(cluster.usage()?.get(cluster.leader).context("no leader")?.resident);
    let mut statuses = BTreeMap::new();
    let mut growth = 0;
    for operation in [Operation::Gets, Operation::Puts] {
        let load = load_of(cluster, operation, 4, DURATION);
        let callers = Callers::default();
        let flooded = || {
            let before = resident()?;
            let is_done = AtomicBool::new(false);
            let port = cluster.address.port();
            thread::scope(|scope| {
                let flood = scope.spawn(|| flood(port, tenants, &is_done));
                let stats = load::run_checked(&load, &callers);
                let during = resident();
                is_done.store(true, Ordering::Relaxed);
                for status in flood.join().unwrap_or_default() {
                    *statuses.entry(status).or_insert(0) += 1;
                }
                // Writes make the memtables grow too.
                if operation == Operation::Gets {
                    growth = during?.saturating_sub(before).max(growth);
                }
                stats
            })
        };
        let pairs = alternate(rounds / 2, || load::run_checked(&load, &callers), flooded)?;
        let p99 = pairs
            .iter()
            .map(|(flooded, quiet)| (flooded.latencies.quantile_ms(0.99), quiet.latencies.quantile_ms(0.99)));
        let quiet = median(p99.clone().map(|(_, quiet)| quiet).collect());
        let of_medians = median(p99.clone().map(|(flooded, _)| flooded).collect()) / quiet;
        println!(
            "p99 during {RATE} logins/s, {operation:?}: {} of {quiet:.2} ms; ratio of the medians {of_medians:.2}",
            Ratio::from_pairs(p99)
        );
    }
    println!(
        "largest growth of the leader's memory: {} MiB; logins by status: {statuses:?}",
        growth >> 20
    );
    Ok(())
}

/// Starts logins at a fixed rate until `is_done`, each on its own thread and connection. Returns their statuses once all have ended.
fn flood(port: u16, tenants: &[String], is_done: &AtomicBool) -> Vec<String> {
    thread::scope(|scope| {
        let started = Instant::now();
        let mut attempts = Vec::new();
        for (number, tenant) in (0..).zip(tenants.iter().cycle()) {
            thread::sleep((Duration::from_secs(1) * number / RATE).saturating_sub(started.elapsed()));
            if is_done.load(Ordering::Relaxed) {
                break;
            }
            let body = json!({"tenant": tenant, "username": format!("u{}", fastrand::u64(..)), "password": "not the password"});
            attempts.push(
                scope.spawn(move || match call(port, "POST /api/v1/auth/login", "", &body.to_string()) {
                    Ok(_) => "200".to_owned(),
                    Err(error) => error.to_string().chars().take(3).collect(),
                }),
            );
        }
        attempts.into_iter().filter_map(|attempt| attempt.join().ok()).collect()
    })
}
