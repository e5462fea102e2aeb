//! Compares the p99 of a light tenant's writes with and without `kvbackup`, alternately on one cluster.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::program::{Kvbackup, Run};
use crate::{
    cluster::Cluster,
    compare::Ratio,
    kvfleet::{self, OTHER},
    load::{self, Load, LoadMode, LoadStats},
    request::{Operation, Template, TenantAuth},
    workload::median,
};

/// The load runs in steps, so that it ends soon after `kvbackup` does.
const STEP: Duration = Duration::from_millis(500);
const BASELINE_STEPS: usize = 10;
/// Two default intervals.
const CONTINUOUS_STEPS: usize = 20;

pub(super) fn run(cluster: &mut Cluster, kvbackup: &Kvbackup, rounds: usize) -> Result<()> {
    // A new writer starts a new timeline, and therefore a full copy.
    let full = |round| kvbackup.agent(&["--once", &format!("--writer=round-{round}")]);
    compare("a full copy (target: at most 2)", cluster, rounds, usize::MAX, full)?;
    let last_writer = format!("--writer=round-{}", rounds.saturating_sub(1));
    compare("a continuous backup", cluster, rounds, CONTINUOUS_STEPS, |_| {
        kvbackup.agent(&[&last_writer])
    })?;
    compare("a restore", cluster, rounds, usize::MAX, |_| kvbackup.restore())
}

fn compare(label: &str, cluster: &mut Cluster, rounds: usize, max_steps: usize, start: impl Fn(usize) -> Result<Run>) -> Result<()> {
    let mut pairs = Vec::new();
    let token = kvfleet::token(cluster, OTHER)?;
    for round in 0..rounds {
        cluster.wait_idle()?;
        cluster.refresh_leader()?;
        let name = OTHER;
        let token = token.as_str();
        let load = Load {
            address: cluster.address,
            template: Template::kvfleet(Operation::Puts, &TenantAuth { name, token }, 1_000),
            connections: 1,
            threads: 1,
            mode: LoadMode::Timed {
                warm_up: Duration::ZERO,
                duration: STEP,
            },
        };
        let baseline = p99(&load, BASELINE_STEPS, || Ok(true))?;
        let mut run = start(round)?;
        pairs.push((p99(&load, max_steps, || run.is_running())?, baseline));
    }
    let baseline = median(pairs.iter().map(|(_, baseline)| *baseline).collect());
    println!(
        "write p99 during {label}: {} of {baseline:.2} ms",
        Ratio::from_pairs(pairs.into_iter())
    );
    Ok(())
}

/// Runs steps of the load while `proceed` holds, and returns the p99 in milliseconds.
fn p99(load: &Load, max_steps: usize, mut proceed: impl FnMut() -> Result<bool>) -> Result<f64> {
    let mut total = LoadStats::default();
    for _ in 0..max_steps {
        total.merge(&load::run(load, || Ok(()))?.0);
        if !proceed()? {
            break;
        }
    }
    ensure!(total.errors.is_empty(), "writes failed: {:?}", total.errors);
    Ok(total.latencies.quantile_ms(0.99))
}
