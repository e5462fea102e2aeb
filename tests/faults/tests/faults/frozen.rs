//! Freezes the leader with SIGSTOP until another is elected. After it resumes, it must not serve stale reads.

use std::time::Duration;

use anyhow::Result;
use kvfleet_local_cluster::cases;
use kvfleet_proof::{
    fault_cluster::{Disks, FaultCluster, FaultSpec},
    harness,
    history::{Load, OpMix, Recorder, Workload},
    linearizability::Request,
    rng::{self, SeededRng},
};

const FREEZES_PER_HISTORY: usize = 10;
/// Timeout for the other members to elect a leader and accept writes.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);

#[test]
fn a_leader_that_was_stopped_serves_no_stale_read() {
    let freezes = cases::size("KVFLEET_FREEZES", cases::count(3, 5), 100);
    harness::on_cluster(FaultSpec::three(Disks::Shared), async |cluster| {
        let seeds = rng::rounds("history", freezes.div_ceil(FREEZES_PER_HISTORY));
        for (done, seed) in (0..freezes).step_by(FREEZES_PER_HISTORY).zip(seeds) {
            run_history(cluster, seed, FREEZES_PER_HISTORY.min(freezes - done)).await?;
        }
        Ok(())
    });
}

async fn run_history(cluster: &mut FaultCluster, seed: u64, freezes: usize) -> Result<()> {
    let mut rng = SeededRng::new(seed);
    let recorder = Recorder::default();
    let prefix = format!("frozen-{seed}");
    // The readers' timeout outlasts the freeze. Their requests wait in the frozen process's sockets, and those responses are the ones that
    // could be stale.
    let readers = Workload {
        mix: OpMix::READS,
        timeout: Duration::from_secs(10),
        ..Workload::mixed(&prefix)
    };
    let writers = Workload {
        clients: 2,
        mix: OpMix {
            gets: 0,
            puts: 95,
            deletes: 5,
        },
        ..Workload::mixed(&prefix)
    };
    let mut readers = Load::start(cluster, &readers, &rng.fork(0), &recorder)?;
    let mut writers = Load::start(cluster, &writers, &rng.fork(1), &recorder)?;
    let mut replaced = 0;
    writers.wait_for(100).await?;
    for number in 0..freezes {
        let leader = cluster.leader().await?;
        cluster.member(leader).signal("STOP")?;
        // A read can only be stale once the other members have elected a leader and accepted writes.
        let written = writers.completed();
        let elected = async {
            while writers.completed() < written + 30 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        // Every second freeze waits for that, however slow the machine is. The others may end during the election.
        let random = rng.between(Duration::from_millis(1_500), Duration::from_secs(4));
        let limit = if number % 2 == 0 { FAILOVER_TIMEOUT } else { random };
        replaced += usize::from(tokio::time::timeout(limit, elected).await.is_ok());
        cluster.member(leader).signal("CONT")?;
        readers.wait_for(50).await?;
        writers.wait_for(100).await?;
        cluster.ensure_all_running()?;
    }
    readers.stop().await?;
    writers.stop().await?;
    let reads = harness::count_completed(&recorder, |call| *call == Request::Get);
    assert!(reads > freezes * 50, "{reads} reads");
    assert!(
        replaced * 2 >= freezes,
        "another leader accepted writes in only {replaced} of {freezes} freezes"
    );
    let label = format!("seed {seed}: {freezes} freezes, {replaced} with another leader's writes in between, {reads} reads");
    harness::verify(cluster, &prefix, &recorder, &label).await;
    Ok(())
}
