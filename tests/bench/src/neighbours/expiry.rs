//! Expires many records of one tenant at once. Measures the put latency of another tenant, and the time until the storage is released.

use std::{
    thread,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::Value;

use super::{NeighbourOptions, light_load, print_stats, tenant_load};
use crate::{
    cluster::Cluster,
    kvfleet::{OTHER, token, usage},
    load::{self, LoadMode, LoadStats},
    request::{Operation, Template},
};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const SWEEP_TIMEOUT: Duration = Duration::from_secs(120);
/// The load runs in slices of this length until the storage is released.
const LOAD_SLICE: Duration = Duration::from_secs(1);

pub(super) fn run(cluster: &mut Cluster, options: &NeighbourOptions) -> Result<()> {
    cluster.refresh_leader()?;
    let duration = options.duration();
    let baseline = light_load(cluster, Operation::Puts, options, duration)?;
    print_stats("puts, nothing expires", &baseline, duration);

    // 64 connections write several times faster than the light load above, so this is enough time. It is checked below.
    let write_time = Duration::from_secs_f64(5.0 + options.expiring as f64 / 4_000.0);
    let expiry = SystemTime::now() + write_time;
    let at_ms = expiry.duration_since(UNIX_EPOCH)?.as_millis();
    let load = tenant_load(cluster, OTHER, LoadMode::EachKey, |tenant| {
        Template::expiring(tenant, options.expiring, at_ms)
    })?;
    let (written, ..) = load::run(&load, || Ok(()))?;
    ensure!(written.errors.is_empty(), "writing the expiring records: {:?}", written.errors);
    cluster.wait_idle()?;
    ensure!(
        SystemTime::now() < expiry,
        "writing {} records took so long that they have already expired; lower --expiring",
        options.expiring
    );
    let port = cluster.address.port();
    let token = token(cluster, OTHER)?;
    let used = move || -> Result<u64> {
        let usage: Value = serde_json::from_str(&usage(port, OTHER, &token, "linearizable")?)?;
        usage
            .pointer("/storage/used")
            .and_then(Value::as_u64)
            .context("the /usage response has no storage.used")
    };
    let before = used()?;
    ensure!(before > 0, "there are no records to expire");
    thread::sleep(expiry.duration_since(SystemTime::now()).unwrap_or_default());

    let started = Instant::now();
    let reclaim = thread::spawn(move || -> Result<Duration> {
        while used()? > 0 {
            ensure!(
                started.elapsed() < SWEEP_TIMEOUT,
                "the storage was not released within {SWEEP_TIMEOUT:?}"
            );
            thread::sleep(POLL_INTERVAL);
        }
        Ok(started.elapsed())
    });
    let mut during = LoadStats::default();
    while !reclaim.is_finished() {
        during.merge(&light_load(cluster, Operation::Puts, options, LOAD_SLICE)?);
    }
    print_stats(
        &format!("puts, while {} records of another tenant expire", options.expiring),
        &during,
        started.elapsed(),
    );
    let reclaim = reclaim.join().map_err(|_| anyhow!("the usage poller panicked"))??;
    println!("{before} bytes were released in /usage after {:.2} s", reclaim.as_secs_f64());
    Ok(())
}
