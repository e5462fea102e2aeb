//! Many records of one tenant expire in the same moment: what another tenant's puts notice, and when the bytes are back.

use std::{
    thread,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::Value;

use super::{NeighbourOptions, light_load, print_stats, tenant_load};
use crate::{
    cluster::{Cluster, send_request},
    kvfleet::{OTHER, token},
    load::{self, LoadMode, LoadStats},
    request::{Operation, Template},
};

/// Between two looks at what is used.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Longer than this no sweep should take.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(120);
/// The load goes on in pieces until the bytes are back.
const LOAD_SLICE: Duration = Duration::from_secs(1);

pub(super) fn run(cluster: &mut Cluster, options: &NeighbourOptions) -> Result<()> {
    cluster.refresh_leader()?;
    let duration = options.duration();
    let baseline = light_load(cluster, Operation::Puts, options, duration)?;
    print_stats("puts, nothing expires", &baseline, duration);

    // A load of 64 connections writes several times as much as the few that were measured: this is enough, and checked.
    let write_time = Duration::from_secs_f64(5.0 + options.expiring as f64 / 4_000.0);
    let expiry = SystemTime::now() + write_time;
    let at_ms = expiry.duration_since(UNIX_EPOCH)?.as_millis();
    let load = tenant_load(cluster, OTHER, LoadMode::EachKey, |tenant| {
        Template::expiring(tenant, options.expiring, at_ms)
    })?;
    let (written, ..) = load::run(&load, || Ok(()))?;
    ensure!(written.errors.is_empty(), "writing what expires: {:?}", written.errors);
    cluster.wait_idle()?;
    ensure!(
        SystemTime::now() < expiry,
        "this machine wrote {} records too slowly: they have expired already; ask for fewer (--expiring)",
        options.expiring
    );
    let port = cluster.address.port();
    let request = format!(
        "GET /api/v1/tenants/{OTHER}/usage HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {}\r\n\r\n",
        token(cluster, OTHER)?
    );
    let used = move || -> Result<u64> {
        let usage: Value = serde_json::from_slice(&send_request(port, request.as_bytes())?)?;
        usage.pointer("/storage/used").and_then(Value::as_u64).context("no use in /usage")
    };
    let before = used()?;
    ensure!(before > 0, "nothing is there to expire");
    thread::sleep(expiry.duration_since(SystemTime::now()).unwrap_or_default());

    let started = Instant::now();
    let reclaim = thread::spawn(move || -> Result<Duration> {
        while used()? > 0 {
            ensure!(started.elapsed() < SWEEP_TIMEOUT, "the bytes are not back after {SWEEP_TIMEOUT:?}");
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
    let reclaim = reclaim.join().map_err(|_| anyhow!("the look at what is used panicked"))??;
    println!("{before} bytes were back in /usage after {:.2} s", reclaim.as_secs_f64());
    Ok(())
}
