//! Changes the limit of a running member's cgroup, as an in-place resize of a pod does.

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use kvfleet_client::data::PutOptions;
use kvfleet_faults::{
    fault_cluster::{Disks, FaultCluster, FaultSpec, TENANT},
    harness,
};
use kvfleet_harness::{
    cluster::Port,
    http,
    wait::{self, TIMEOUT},
};

const MIB: u64 = 1 << 20;

fn one_member(limit_mib: u64) -> FaultSpec {
    FaultSpec {
        members: 1,
        memory_limit: Some(limit_mib * MIB),
        ..FaultSpec::three(Disks::Shared)
    }
}

async fn resize(cluster: &FaultCluster, limit_mib: u64) -> Result<()> {
    cluster.cgroups[0].set_limit(limit_mib * MIB)?;
    wait::until(TIMEOUT, async || {
        let metrics = http::get(cluster.address(0, Port::Metrics), "/metrics")?;
        let line = metrics.lines().find(|line| line.starts_with("kvfleet_memory_limit_bytes"));
        let reported = line.and_then(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
        ensure!(reported == Some(limit_mib * MIB), "the member reports a stale limit: {line:?}");
        Ok(())
    })
    .await
}

/// Writes 570 MiB in records that are small enough for the row cache.
async fn fill(cluster: &FaultCluster) -> Result<()> {
    let client = cluster.tenant_client(TENANT, 0, TIMEOUT).await?;
    let put = async |row: u32| {
        let key = format!("k{row:05}");
        let options = PutOptions::default();
        wait::until(TIMEOUT, async || Ok(client.put(&key, vec![7; 30_000], &options).await.map(drop)?)).await
    };
    stream::iter(0..20_000).map(put).buffer_unordered(32).try_collect().await
}

#[test]
fn member_reports_its_limit_and_asks_for_a_restart_only_if_the_block_cache_does_not_fit() {
    harness::on_cluster(one_member(2_048), async |cluster| {
        cluster.restart_with_cpus(0, 2).await?;
        for (limit_mib, needs_restart) in [(511, true), (512, false), (3_072, false), (400, true)] {
            resize(cluster, limit_mib).await?;
            let report = cluster.report(0).await?;
            ensure!(report.needs_restart() == needs_restart, "at {limit_mib} MiB: {report:?}");
        }
        let log = cluster.member(0).log();
        ensure!(log.contains("the block cache cannot shrink"), "{log}");
        cluster.member(0).kill()?;
        cluster.start_member(0)?;
        cluster.wait_all_ready().await?;
        ensure!(!cluster.report(0).await?.needs_restart(), "one restart is enough");
        Ok(())
    });
}

#[test]
fn memory_limit_bounds_the_threads_of_a_member_on_a_large_node() {
    harness::on_cluster(one_member(1_024), async |cluster| {
        cluster.restart_with_cpus(0, 192).await?;
        let threads = std::fs::read_dir(format!("/proc/{}/task", cluster.member(0).process()?.id()))?.count();
        ensure!(threads < 100, "{threads} threads");

        // 13 threads are running, and these limits allow 7 and 6.
        for (limit_mib, needs_restart) in [(640, false), (639, true)] {
            resize(cluster, limit_mib).await?;
            let report = cluster.report(0).await?;
            ensure!(report.needs_restart() == needs_restart, "at {limit_mib} MiB: {report:?}");
        }

        cluster.restart_with_cpus(0, 192).await?;
        ensure!(!cluster.report(0).await?.needs_restart(), "one restart is enough");
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn caches_stay_below_a_lowered_limit_and_use_a_raised_one() {
    harness::on_cluster(one_member(2_048), async |cluster| {
        resize(cluster, 512).await?;
        let filled = fill(cluster).await;
        ensure!(cluster.ensure_all_running().is_ok(), "the member was killed at its lowered limit");
        filled?;
        let lowered = cluster.member(0).process()?.usage()?.peak_resident / MIB;

        resize(cluster, 3_072).await?;
        fill(cluster).await?;
        let raised = cluster.member(0).process()?.usage()?.peak_resident / MIB;
        println!("peak resident memory: {lowered} MiB, then {raised} MiB");
        ensure!(lowered < 512 && raised > 570, "the caches did not follow the limit");
        Ok(())
    });
}
