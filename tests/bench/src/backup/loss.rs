//! Kills the agent and all members under load, and measures how far the backup is behind the last acknowledged write.
//!
//! Beside the load, a batch writes its own time to two keys every 10 ms. Unequal times in the backup would be a partial batch.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};

use super::{options::BackupOptions, program::Kvbackup};
use crate::{
    cluster::send_request,
    kvfleet::TenantKind,
    launcher::Launcher,
    load::{self, Load, LoadMode},
    request::Operation,
};

const CLOCK_KEYS: [&str; 2] = ["a-clock", "z-clock"];

pub(super) fn run(launcher: &Launcher, options: &BackupOptions) -> Result<()> {
    for interval in [5_u32, 1] {
        let mut losses = Vec::new();
        let mut lowest_rate = f64::INFINITY;
        for round in 0..options.rounds {
            // The kills are spread evenly over one interval.
            let seconds = 2.0 + f64::from(interval) * (1.0 + round as f64 / options.rounds as f64);
            let (lost, rate) = kill_after(launcher, options, interval, Duration::from_secs_f64(seconds))?;
            losses.push(format!("{lost:.2}"));
            lowest_rate = lowest_rate.min(rate);
        }
        let losses = losses.join(", ");
        println!("seconds lost with --interval {interval}s, at {lowest_rate:.0} writes/s or more: {losses}");
    }
    Ok(())
}

/// Returns the lost seconds and the write rate.
fn kill_after(launcher: &Launcher, options: &BackupOptions, interval: u32, duration: Duration) -> Result<(f64, f64)> {
    let (mut cluster, group) = launcher.start_kvfleet(3, TenantKind::Store, "")?;
    let kvbackup = Kvbackup::new(options, &cluster, &group)?;
    let mut agent = kvbackup.agent(&[&format!("--interval={interval}s")])?;
    let load = Load {
        address: cluster.address,
        template: cluster.template(Operation::Puts, 100_000),
        connections: 16,
        threads: 1,
        mode: LoadMode::Timed {
            warm_up: Duration::ZERO,
            duration,
        },
    };
    let started = Instant::now();
    let mut acknowledged_ms = 0;
    let writer = thread::spawn(move || load::run(&load, || Ok(())));
    while !writer.is_finished() {
        let now_ms = u64::try_from(started.elapsed().as_millis())?;
        write_clock(cluster.address.port(), &cluster.token, now_ms)?;
        acknowledged_ms = now_ms;
        thread::sleep(Duration::from_millis(10));
    }
    ensure!(agent.is_running()?, "the agent exited");
    agent.process.kill()?;
    cluster.members.clear();
    let (stats, ..) = writer.join().map_err(|_| anyhow!("the load panicked"))??;

    let export = kvbackup.export()?;
    let [first, last] = CLOCK_KEYS.map(|key| {
        let line = export.lines().find(|line| line.starts_with(&format!("{{\"key\":\"{key}\"")))?;
        serde_json::from_str::<Value>(line).ok()?.get("value")?.as_u64()
    });
    ensure!(first == last, "the backup has part of a batch: {first:?} and {last:?}");
    let lost_ms = acknowledged_ms - first.context("the backup has none of the writes")?;
    Ok((lost_ms as f64 / 1e3, stats.measured as f64 / duration.as_secs_f64()))
}

fn write_clock(port: u16, token: &str, now_ms: u64) -> Result<()> {
    let operations = CLOCK_KEYS.map(|key| json!({"op": "put", "key": key, "value": now_ms}));
    let body = json!({ "ops": operations }).to_string();
    let head = format!("POST /api/v1/tenants/acme/batch HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Bearer {token}\r\n");
    let request = format!(
        "{head}Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    send_request(port, request.as_bytes()).map(drop)
}
