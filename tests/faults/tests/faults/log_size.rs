//! Log retention: overwriting one key must not fill the volume, and a follower must catch up from a short outage without a snapshot.

use std::{
    os::unix::fs::MetadataExt,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use kvfleet_client::data::{Client, PutOptions};
use kvfleet_faults::{
    fault_cluster::{Disks, FaultSpec},
    harness,
};
use kvfleet_harness::{cases, wait};

/// Long enough for a disk that has a gigabyte to write back.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Size of the tenant's only record.
const VALUE_BYTES: usize = 1 << 20;
/// Limit for the log's files, including spare segments. The test also requires less than was written.
const MAX_LOG_BYTES: u64 = 1 << 30;
/// Time after the last write for the log to shrink, or for the members to converge.
const TIMEOUT: Duration = Duration::from_secs(60);
const WRITERS: usize = 4;
const WRITES_PER_SECOND: u64 = 500;

async fn put(client: &Client, key: &str, value: Vec<u8>) -> Result<()> {
    client.put(key, value, &PutOptions::default()).await.map(drop).context("a put")
}

/// Returns the allocated bytes of all files in `directory`, like `du`.
fn disk_usage(directory: &Path) -> Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(directory)? {
        match entry?.metadata() {
            Ok(metadata) => bytes += metadata.blocks() * 512,
            // The segment was deleted after the directory was listed.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(bytes)
}

#[test]
#[ignore = "slow"]
fn overwriting_one_key_keeps_the_log_bounded() {
    let overwrites: usize = cases::scaled(500);
    let limit = MAX_LOG_BYTES.min((overwrites * VALUE_BYTES) as u64 * 3 / 4);
    harness::on_cluster_exclusive(FaultSpec::three(Disks::Shared), async |cluster| {
        let started = Instant::now();
        let writers = (0..WRITERS).map(|writer| {
            let client = cluster.client(writer % 3, REQUEST_TIMEOUT);
            async move {
                let client = client?;
                for number in (writer..overwrites).step_by(WRITERS) {
                    let mut value = vec![b'v'; VALUE_BYTES];
                    value[..8].copy_from_slice(&(number as u64).to_be_bytes());
                    put(&client, "one", value).await?;
                }
                anyhow::Ok(())
            }
        });
        futures::future::try_join_all(writers).await?;
        println!(
            "{overwrites} overwrites of {} KiB took {:.1?}",
            VALUE_BYTES >> 10,
            started.elapsed()
        );
        let ended = Instant::now();
        for number in 0..3 {
            let log = cluster.member(number).data.join("raft");
            wait::until(TIMEOUT.saturating_sub(ended.elapsed()), async || {
                let bytes = disk_usage(&log)?;
                let after = ended.elapsed();
                ensure!(bytes <= limit, "member {number} still has {} MiB of log", bytes >> 20);
                println!("member {number}: {} MiB of log after {after:.1?}", bytes >> 20);
                Ok(())
            })
            .await?;
        }
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn follower_catches_up_after_an_outage_without_a_snapshot() {
    // After a longer outage, the leader may have purged the entries.
    let seconds = cases::scaled(10_u64).min(60);
    harness::on_cluster(FaultSpec::three(Disks::Shared), async |cluster| {
        let leader = cluster.leader().await?;
        let follower = (leader + 1) % 3;
        cluster.member(follower).kill()?;
        let clients = (0..WRITERS)
            .map(|_| cluster.client(leader, REQUEST_TIMEOUT))
            .collect::<Result<Vec<_>>>()?;
        let started = Instant::now();
        let total = WRITES_PER_SECOND * seconds;
        let writers = clients.iter().enumerate().map(|(writer, client)| async move {
            for number in (writer as u64..total).step_by(WRITERS) {
                // Keep the overall target rate. A slower machine writes as fast as it can.
                tokio::time::sleep_until(
                    (started + Duration::from_secs(1) * u32::try_from(number)? / u32::try_from(WRITES_PER_SECOND)?).into(),
                )
                .await;
                put(client, &format!("away/{number}"), vec![b'v'; 1_000]).await?;
            }
            anyhow::Ok(())
        });
        futures::future::try_join_all(writers).await?;
        println!("{total} writes took {:.1?}", started.elapsed());
        cluster.start_member(follower)?;
        let took = cluster.wait_ready(follower).await?;
        cluster.converge("away/", TIMEOUT).await?;
        println!("the follower was ready after {took:.1?}");
        for number in 0..3 {
            let metrics = cluster.metrics(number).await.context("no metrics")?;
            ensure!(metrics.snapshots_sent == 0, "member {number} has sent snapshots: {metrics:?}");
        }
        Ok(())
    });
}
