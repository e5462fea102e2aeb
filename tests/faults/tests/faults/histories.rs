//! Checks linearizability with clients on every member and random faults of all kinds.

use std::collections::BTreeMap;

use anyhow::Result;
use kvfleet_local_cluster::cases;
use kvfleet_proof::{
    fault_cluster::{Disks, FaultCluster, FaultSpec},
    harness,
    history::{Load, Recorder, Workload},
    nemesis::Fault,
    rng::{self, SeededRng},
};

#[test]
fn every_history_under_mixed_faults_is_linearizable() {
    let count = cases::size("KVFLEET_HISTORIES", cases::count(1, 2), 100);
    harness::on_cluster(FaultSpec::three(Disks::Shared), async |cluster| {
        let mut injected = BTreeMap::new();
        for seed in rng::rounds("history", count) {
            run_history(cluster, seed, &mut injected).await?;
        }
        println!("faults: {injected:?}");
        Ok(())
    });
}

async fn run_history(cluster: &mut FaultCluster, seed: u64, injected: &mut BTreeMap<Fault, u32>) -> Result<()> {
    let mut rng = SeededRng::new(seed);
    let recorder = Recorder::default();
    let prefix = format!("history-{seed}");
    let workload = Workload {
        clients: 8,
        ..Workload::mixed(&prefix)
    };
    let mut load = Load::start(cluster, &workload, &rng.fork(0), &recorder)?;
    load.wait_for(500).await?;
    let (min_operations, after_recovery) = cases::count((6_000, 450), (20_000, 1_500));
    let mut faults = 0;
    while load.completed() < min_operations || faults < 5 {
        let fault = Fault::random(&mut rng);
        fault.inject(cluster, &mut rng).await?;
        faults += 1;
        *injected.entry(fault).or_default() += 1;
        // Only some faults wait for the cluster to recover from the previous one.
        if rng.percent(60) {
            cluster.wait_all_ready().await?;
            load.wait_for(after_recovery).await?;
        }
    }
    load.stop().await?;
    harness::verify(cluster, &prefix, &recorder, &format!("history {seed}, {faults} faults")).await;
    Ok(())
}
