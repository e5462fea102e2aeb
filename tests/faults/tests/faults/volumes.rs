//! Capacity of small ext4 volumes, and reclamation of disk space after deletions.

use std::{
    os::unix::fs::MetadataExt,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use kvfleet_api::{Code, tenant::DeleteMode};
use kvfleet_client::data::{Client, Error, PutOptions};
use kvfleet_faults::{
    fault_cluster::{Disks, FaultCluster, FaultSpec},
    harness,
    rng::{self, SeededRng},
    time_limit,
};
use kvfleet_harness::{cases, wait};

const MIB: usize = 1 << 20;
const VALUE_BYTES: usize = 100_000;
const WRITERS: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(120);
/// Benchmark limit for reclaiming 80% of a deleted tenant's space.
const RECLAIM_LIMIT: Duration = Duration::from_secs(60);

fn spec(members: usize, volume_mib: usize) -> FaultSpec {
    let tenant = |name| format!("- name: {name}\n  quota: {{storage: 8Gi}}\n  rateLimit: {{requestsPerSecond: 1000000}}\n");
    FaultSpec {
        members,
        volume_bytes: (volume_mib * MIB) as u64,
        tenants: tenant("deleted") + &tenant("kept"),
        ..FaultSpec::three(Disks::Volumes)
    }
}

/// Writes `key` with retries. Returns false if the volume is full.
async fn put(client: &Client, key: &str, value: &[u8]) -> Result<bool> {
    wait::until(TIMEOUT, async || {
        match client.put(key, value.to_vec(), &PutOptions::default()).await {
            Ok(_) => Ok(true),
            Err(Error::Refused(problem)) if problem.code == Code::InsufficientStorage => Ok(false),
            Err(error) => Err(error.into()),
        }
    })
    .await
}

/// Writes up to `count` values. Each writer stops at its first 507. Returns the acknowledged keys.
async fn fill(cluster: &FaultCluster, tenant: &str, value: &[u8], count: usize) -> Result<Vec<String>> {
    let writers = (0..WRITERS).map(|writer| async move {
        let client = cluster.tenant_client(tenant, writer % cluster.size(), TIMEOUT).await?;
        let mut written = Vec::new();
        for number in (writer..count).step_by(WRITERS) {
            let key = format!("k{number:06}");
            if !put(&client, &key, value).await? {
                break;
            }
            written.push(key);
        }
        anyhow::Ok(written)
    });
    Ok(try_join_all(writers).await?.concat())
}

async fn check_values(client: &Client, keys: &[String], value: &[u8]) -> Result<()> {
    for key in keys {
        let found = client.get(key).await.with_context(|| key.clone())?;
        ensure!(found.is_some_and(|item| item.value == *value), "{key} was acknowledged and is lost");
    }
    Ok(())
}

async fn delete_tenant(cluster: &FaultCluster) -> Result<()> {
    let port = cluster.admin_port(cluster.leader().await?);
    let admin = cluster.group.admin()?;
    admin.delete_tenant(port, "deleted", "standalone", DeleteMode::Delete).await?;
    Ok(())
}

/// Allocated bytes below `directory`, without the storage engine's journals, whose size does not depend on the data.
pub fn allocated(directory: &Path) -> u64 {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    let size = |entry: std::fs::DirEntry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => allocated(&entry.path()),
        Ok(metadata) if entry.path().extension().is_none_or(|extension| extension != "jnl") => metadata.blocks() * 512,
        Ok(_) | Err(_) => 0,
    };
    entries.map(size).sum()
}

/// Fills the volumes until writes are rejected, restarts all members, and checks that deleting the tenant makes them writable again.
fn check_capacity(members: usize, volume_mib: usize, expected_mib: usize) {
    harness::on_cluster_exclusive(spec(members, volume_mib), async |cluster| {
        let value = SeededRng::new(rng::seed()).bytes(VALUE_BYTES);
        let keys = fill(cluster, "deleted", &value, volume_mib * MIB / VALUE_BYTES).await?;
        let stored_mib = keys.len() * VALUE_BYTES / MIB;
        println!("{members} member(s) on {volume_mib}Mi: 507 after {stored_mib} MiB of values");
        ensure!(stored_mib >= expected_mib, "{volume_mib}Mi hold only {stored_mib} MiB of values");
        cluster.ensure_all_running()?;
        for member in &cluster.members {
            ensure!(
                !member.full_log().contains("waits for disk space"),
                "the reserve of {} ran out",
                member.name
            );
        }

        cluster.restart_all()?;
        cluster.wait_all_ready().await?;
        check_values(&cluster.tenant_client("deleted", members - 1, TIMEOUT).await?, &keys, &value).await?;

        delete_tenant(cluster).await?;
        let count = 16 * MIB / VALUE_BYTES;
        wait::until(TIMEOUT, async || {
            ensure!(fill(cluster, "kept", &value, count).await?.len() == count, "the volumes stay full");
            Ok(())
        })
        .await?;
        cluster.ensure_all_running()
    });
}

#[test]
#[ignore = "slow"]
fn volumes_of_256_mib_hold_64_mib_of_values() {
    check_capacity(3, 256, 64);
    if cases::is_large() {
        check_capacity(1, 256, 64);
        check_capacity(1, 1_024, 550);
        check_capacity(3, 1_024, 550);
    }
}

#[test]
#[ignore = "slow"]
fn disk_space_of_a_deleted_tenant_is_reclaimed_without_further_writes() {
    let (members, bytes) = if cases::is_large() { (3, 300 * MIB) } else { (1, 48 * MIB) };
    harness::on_cluster(spec(members, 8_192), async |cluster| {
        let value = SeededRng::new(rng::seed()).bytes(VALUE_BYTES);
        let count = bytes / VALUE_BYTES;
        // Written at the same time, so the two tenants share files.
        let (_, kept) = futures::try_join!(fill(cluster, "deleted", &value, count), fill(cluster, "kept", &value, count / 4))?;
        delete_tenant(cluster).await?;
        let started = Instant::now();
        let limit = (kept.len() * VALUE_BYTES + bytes / 5) as u64;
        for member in &cluster.members {
            wait::until(TIMEOUT, async || {
                let used = allocated(&member.data.join("sm"));
                ensure!(used <= limit, "member {} uses {used} bytes, more than {limit}", member.name);
                Ok(())
            })
            .await?;
        }
        time_limit::check("return of 80% of a deleted tenant's space", started.elapsed(), RECLAIM_LIMIT);
        check_values(&cluster.tenant_client("kept", 0, TIMEOUT).await?, &kept, &value).await?;
        cluster.ensure_all_running()
    });
}
