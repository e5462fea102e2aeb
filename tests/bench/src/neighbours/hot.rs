//! Measures gets of a single key. Each counts against the tenant's rate limit, which is never reached.

use anyhow::Result;

use super::NeighbourOptions;
use crate::{
    cluster::System,
    launcher::Launcher,
    request::Operation,
    workload::{self, RunStats, Workload},
};

/// Each round measures both systems, one after the other.
const ROUNDS: usize = 3;

pub(super) fn run(launcher: &Launcher, options: &NeighbourOptions) -> Result<()> {
    let mut systems = [launcher.start(System::Kvfleet, 3)?, launcher.start(System::Bare, 1)?];
    let workload = Workload {
        operation: Operation::Any,
        connections: 64,
        threads: 2,
        keys: 1,
        warm_up: std::time::Duration::from_secs(1),
        duration: options.duration(),
    };
    let mut runs = [const { Vec::new() }; 2];
    for (cluster, _) in systems.iter_mut().zip(&runs) {
        workload::prepare(cluster, workload.operation, workload.keys)?;
    }
    for _ in 0..ROUNDS {
        for (cluster, runs) in systems.iter_mut().zip(&mut runs) {
            runs.push(workload::measure(cluster, &workload)?);
        }
    }
    let [kvfleet, bare] = runs.map(|runs| RunStats::median(&runs));
    println!("gets of one key, 64 connections, `consistency=any`: {kvfleet}");
    println!("the bare handler: {bare}");
    println!("share of the bare handler: {:.0} %", 100.0 * kvfleet.rate / bare.rate);
    Ok(())
}
