//! Deletes each large collection. Measures the latency of DEL, and that of another tenant while the pages are reaped.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use kvfleet_harness::wait;

use super::{
    commands::{print_latency, time_command},
    data::{Kind, random_element},
    testbed::Testbed,
};
use crate::{
    kvfleet::{self, OTHER},
    neighbours::isolation::{
        client::TenantClient,
        light::{LightStats, LightTenant},
    },
    target::{Comparison, Target},
    workload::median,
};

/// Each reaped page takes a revision, so this metric shows whether reaping continues.
const REVISION: &str = "kvfleet_revision";
/// Several times the longest pause between two steps of reaping.
const REAP_PAUSE: Duration = Duration::from_secs(1);
const REAP_TIMEOUT: Duration = Duration::from_secs(600);
const SLICE: Duration = Duration::from_millis(500);
const SLICES: u32 = 8;
const STRING_SAMPLES: usize = 20;

pub(super) fn run(testbed: &mut Testbed) -> Result<()> {
    LightTenant::prepare(&light_client(testbed)?)?;
    let mut deletes = Vec::new();
    let mut alone = Vec::new();
    let mut reaping = Vec::new();
    for kind in [Kind::SortedSet, Kind::Hash, Kind::List, Kind::Stream] {
        let collection = testbed.large(kind)?;
        let mut client = testbed.connect()?;
        for _ in 0..SLICES {
            alone.push(light_slice(testbed)?);
        }
        let strings = (0..STRING_SAMPLES).map(|_| {
            client.expect(&format!("SET string {}", random_element()), "OK")?;
            time_command(&mut client, "DEL string", "1")
        });
        let string_ms = median(strings.collect::<Result<_>>()?);
        let deleted_at = testbed.metric(REVISION)? + 1.0;
        let ms = time_command(&mut client, &format!("DEL {collection}"), "1")?;
        deletes.push((ms, string_ms));
        ensure!(
            revision_exceeds(testbed, deleted_at, wait::TIMEOUT)?,
            "no page of {collection} is reaped"
        );
        let started = Instant::now();
        let slices = measure_reaping(testbed)?;
        eprintln!(
            "{collection}: DEL took {ms:.2} ms, and reaping at most {:.1?}, with {} slices of the light tenant",
            started.elapsed().saturating_sub(REAP_PAUSE),
            slices.len()
        );
        reaping.extend(slices);
    }
    print_latency(testbed, "DEL", "a string", &deletes);
    if reaping.is_empty() {
        eprintln!("warning: reaping was too short to measure the light tenant; raise --elements");
    }
    let values = p99(&reaping).into_iter().zip(p99(&alone));
    for (metric, pair) in ["p99 of gets, ms", "p99 of puts, ms"].into_iter().zip(values) {
        let row = Comparison {
            load: &format!("light tenant during {:.1?} of reaping", SLICE * reaping.len() as u32),
            baseline: "light tenant alone",
            metric,
            target: Some(Target::AtMost(2.0)),
        };
        println!("{}", row.render(&[pair]));
    }
    Ok(())
}

/// Waits for the end of reaping, and returns the light tenant's slices that ended before it.
fn measure_reaping(testbed: &Testbed) -> Result<Vec<LightStats>> {
    let is_reaping = || revision_exceeds(testbed, testbed.metric(REVISION)?, REAP_PAUSE);
    let mut slices = Vec::new();
    for _ in 0..SLICES {
        let slice = light_slice(testbed)?;
        if !is_reaping()? {
            return Ok(slices);
        }
        slices.push(slice);
    }
    let started = Instant::now();
    while is_reaping()? {
        ensure!(started.elapsed() < REAP_TIMEOUT, "reaping did not end within {REAP_TIMEOUT:?}");
    }
    Ok(slices)
}

fn revision_exceeds(testbed: &Testbed, revision: f64, timeout: Duration) -> Result<bool> {
    let started = Instant::now();
    while started.elapsed() < timeout {
        thread::sleep(wait::POLL_INTERVAL);
        if testbed.metric(REVISION)? > revision {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the p99 of all gets and of all puts, in milliseconds.
fn p99(slices: &[LightStats]) -> [f64; 2] {
    let mut all = LightStats::default();
    for slice in slices {
        all.gets.merge(&slice.gets);
        all.puts.merge(&slice.puts);
    }
    [all.gets, all.puts].map(|latencies| latencies.quantile_ms(0.99))
}

fn light_slice(testbed: &Testbed) -> Result<LightStats> {
    let stats = LightTenant::connect(&light_client(testbed)?, SLICE, &mut fastrand::Rng::new())?.run()?;
    ensure!(stats.errors.is_empty(), "failed requests of the light tenant: {:?}", stats.errors);
    Ok(stats)
}

fn light_client(testbed: &Testbed) -> Result<TenantClient> {
    Ok(TenantClient {
        address: testbed.cluster.address,
        name: OTHER,
        token: kvfleet::token(&testbed.cluster, OTHER)?,
    })
}
