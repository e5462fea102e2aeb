//! Checks linearizability with Redis and REST clients on the same keys, through every member and under faults.

use std::collections::{HashMap, HashSet};

use anyhow::{Context, Result, ensure};
use kvfleet_faults::{
    fault_cluster::{Disks, FaultCluster, FaultSpec},
    harness,
    history::{History, Load, OpResult, Recorder, RedisClients, Workload},
    linearizability::Request,
    nemesis::Fault,
    rng::{self, SeededRng},
};
use kvfleet_harness::cases;

/// Each history has one fault of each kind, in random order.
const FAULT_KINDS: [&[Fault]; 4] = [
    &[Fault::KillLeader, Fault::KillFollower, Fault::KillAll],
    &[Fault::FreezeLeader, Fault::FreezeFollower],
    &[
        Fault::IsolateLeader,
        Fault::IsolateFollower,
        Fault::MuteLeader,
        Fault::DeafenLeader,
        Fault::Bridge,
    ],
    &[Fault::MoveLeadership, Fault::TerminateLeader],
];

#[test]
fn histories_of_redis_and_rest_clients_are_linearizable() {
    let spec = FaultSpec {
        arguments: vec!["--redis-listen=0.0.0.0:6379".to_owned()],
        ..FaultSpec::three(Disks::Shared)
    };
    harness::on_cluster(spec, async |cluster| {
        for seed in rng::rounds("Redis history", cases::count(1, 2)) {
            run_history(cluster, seed).await?;
        }
        Ok(())
    });
}

async fn run_history(cluster: &mut FaultCluster, seed: u64) -> Result<()> {
    let mut rng = SeededRng::new(seed);
    let recorder = Recorder::default();
    let prefix = format!("redis-{seed}");
    let workload = Workload {
        // More REST writers would make most Redis writes conflict and run again.
        clients: 1,
        ..Workload::mixed(&prefix)
    };
    let mut load = Load::start(cluster, &workload, &rng.fork(0), &recorder)?;
    let redis = RedisClients::join(&mut load, cluster, &rng.fork(1))?;
    redis.wait_for_each_member(&mut load).await?;
    let mut kinds = FAULT_KINDS.to_vec();
    let mut faults = Vec::new();
    while !kinds.is_empty() {
        let kind = kinds.swap_remove(rng.index(kinds.len()));
        let fault = kind[rng.index(kind.len())];
        fault.inject(cluster, &mut rng).await?;
        faults.push(fault);
        // Some faults start before the cluster has recovered from the previous one.
        if kinds.is_empty() || rng.percent(60) {
            cluster.wait_all_ready().await?;
            let recovered = redis.wait_for_each_member(&mut load).await;
            recovered.with_context(|| format!("after {faults:?}"))?;
            load.wait_for(cases::by_size(50, 200)).await?;
        }
    }
    redis.wait_for_each_action(&mut load).await?;
    load.stop().await?;
    println!("successful Redis operations: {}", redis.summary());
    harness::verify(cluster, &prefix, &recorder, &format!("Redis history {seed}, {faults:?}")).await;
    ensure!(
        protocols_read_each_other(&recorder.history()),
        "one protocol never read a write of the other"
    );
    Ok(())
}

/// Returns whether a Redis client read a REST write, and a REST client read a Redis write. Only REST reports revisions.
fn protocols_read_each_other(history: &History) -> bool {
    let writes = history.records.iter().filter_map(|record| match (record.request, record.result) {
        (Request::Put(value, _), OpResult::Written { revision }) => Some((value, revision.is_some())),
        _ => None,
    });
    let written_by_rest: HashMap<_, _> = writes.collect();
    let reads = history.records.iter().filter_map(|record| match record.result {
        OpResult::Found { value, revision } => Some((*written_by_rest.get(&value)?, revision.is_some())),
        _ => None,
    });
    let pairs: HashSet<_> = reads.collect();
    pairs.contains(&(true, false)) && pairs.contains(&(false, true))
}
