//! Checks linearizability with clients on every member, under random faults of all kinds and across a long partition.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::Result;
use kvfleet_client::data::Client;
use kvfleet_faults::{
    fault_cluster::{Disks, FaultCluster, FaultSpec, TENANT},
    harness,
    history::{Load, OpResult, Recorder, Workload},
    nemesis::Fault,
    rng::{self, SeededRng},
};
use kvfleet_harness::{cases, cluster::Port};

#[test]
fn every_history_under_mixed_faults_is_linearizable() {
    let count = cases::count(1, 2);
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
    let (min_operations, after_recovery) = cases::by_size((6_000, 450), (20_000, 1_500));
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

/// A retry that applied its write again would undo a later write, or fail on its own condition.
#[test]
fn default_clients_survive_kills_and_apply_each_write_once() {
    let seed = rng::seed();
    println!("kills: KVFLEET_SEED={seed}");
    harness::on_cluster(FaultSpec::three(Disks::Shared), async |cluster| {
        let mut rng = SeededRng::new(seed);
        let recorder = Recorder::default();
        let token = cluster.group.token(TENANT)?;
        let endpoint = |member: usize| format!("http://{}/api/v1/tenants/{TENANT}", cluster.address(member % 3, Port::Data));
        let connect = |first| {
            Ok(Client::builder_with_endpoints((first..first + 3).map(endpoint))
                .token(&*token)
                .build()?)
        };
        let mut load = Load::start_with(connect, &Workload::mixed("retries"), &rng.fork(0), &recorder)?;
        for _ in 0..cases::by_size(2, 10) {
            load.wait_for(300).await?;
            Fault::KillLeader.inject(cluster, &mut rng).await?;
            cluster.wait_all_ready().await?;
        }
        load.stop().await?;

        let history = recorder.history();
        let failed = history
            .records
            .iter()
            .find(|record| matches!(record.result, OpResult::NotApplied | OpResult::Unknown));
        assert!(failed.is_none(), "{failed:?}");
        harness::verify(cluster, "retries", &recorder, "kills with retries").await;
        Ok(())
    });
}

/// Isolates one member for a long time. The majority must keep serving, and all members must converge after the partition heals.
#[test]
fn members_converge_after_a_long_partition() {
    let duration = Duration::from_secs(cases::scaled(4_u64).min(30));
    let seed = rng::seed();
    println!("partitions of {duration:?}: KVFLEET_SEED={seed}");
    harness::on_cluster(FaultSpec::three(Disks::Shared), async |cluster| {
        let rng = SeededRng::new(seed);
        for (number, isolate_leader) in [(0, false), (1, true)] {
            let recorder = Recorder::default();
            let prefix = format!("partition-{number}");
            let mut load = Load::start(cluster, &Workload::mixed(&prefix), &rng.fork(number), &recorder)?;
            load.wait_for(200).await?;
            let leader = cluster.leader().await?;
            let isolated = if isolate_leader { leader } else { (leader + 1) % 3 };
            let started = Instant::now();
            cluster.network.isolate(isolated)?;
            tokio::time::sleep(duration / 2).await;
            // The majority must keep serving.
            load.wait_for(200).await?;
            tokio::time::sleep(duration.saturating_sub(started.elapsed())).await;
            load.stop().await?;
            cluster.network.heal()?;
            let role = if isolate_leader { "the leader" } else { "a follower" };
            println!("{role} was isolated for {duration:?}");
            harness::converge(cluster, &prefix, harness::CONVERGENCE_LIMIT).await?;
            harness::verify(cluster, &prefix, &recorder, &format!("partition of {role}")).await;
        }
        Ok(())
    });
}
