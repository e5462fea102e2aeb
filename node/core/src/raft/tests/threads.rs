//! Tests that Raft keeps running while all tenant threads are blocked.

use std::{
    sync::mpsc,
    thread::available_parallelism,
    time::{Duration, Instant},
};

use super::{
    commands::put,
    test_cluster::{TestCluster, deadline},
};
use crate::{raft::Barrier, runtime::Runtimes, time_limit};

/// Longer than three election timeouts.
const BLOCKED: Duration = Duration::from_secs(3);

/// Starts the group from the tenant runtime, then blocks all of that runtime's threads. If Raft's tasks had been spawned there, no member
/// would receive a heartbeat.
#[test]
fn leader_is_stable_while_tenant_threads_are_blocked() {
    let runtimes = Runtimes::start().unwrap();
    let tenants = runtimes.tenants();
    let spawn_for_raft = async { crate::runtime::spawn(async { std::thread::current() }).await };
    let thread = runtimes.block_on(tenants.spawn(spawn_for_raft)).unwrap().unwrap();
    assert!(thread.name().unwrap().starts_with("raft-"), "{thread:?}");
    let cluster = runtimes.block_on(tenants.spawn(TestCluster::formed(3))).unwrap();
    runtimes.block_on(async {
        let leader = cluster.leader().await;
        let terms = || (0..3).map(|idx| cluster.group(idx).status().term).collect::<Vec<_>>();
        let before = terms();

        let (blocked, blocking) = mpsc::channel();
        let workers = available_parallelism().unwrap().get();
        let until = Instant::now() + BLOCKED;
        for _ in 0..workers {
            let blocked = blocked.clone();
            drop(tenants.spawn(async move {
                blocked.send(()).unwrap();
                std::thread::sleep(until.saturating_duration_since(Instant::now()));
            }));
        }
        for _ in 0..workers {
            blocking.recv().unwrap();
        }
        let mut rounds = 0;
        while Instant::now() < until {
            cluster.group(leader).propose(put("k", "v"), deadline()).await.unwrap();
            cluster
                .group(leader)
                .read_barrier_for(None, Barrier::Lease, deadline())
                .await
                .unwrap();
            cluster.group((leader + 1) % 3).read_barrier(deadline()).await.unwrap();
            rounds += u32::from(Instant::now() < until);
        }
        assert!(rounds > 0, "no write and read completed while the tenants' threads were blocked");
        time_limit::check("mean time of a write and two reads", BLOCKED / rounds, BLOCKED / 10);
        assert_eq!(terms(), before, "no election was held");
        assert_eq!(cluster.leader().await, leader);
    });
    drop(runtimes.block_on(tenants.spawn(async move { drop(cluster) })));
    runtimes.shutdown();
}
