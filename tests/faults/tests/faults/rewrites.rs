//! Replaces data on volumes that are full up to their reserve. Such a write adds nothing, but needs space until the old values are freed.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use kvfleet_client::data::PutOptions;
use kvfleet_faults::{
    fault_cluster::{Disks, FaultCluster, FaultSpec, Port, TENANT},
    harness,
    history::{Connection, Reply},
};
use kvfleet_harness::{
    cases,
    wait::{self, TIMEOUT},
};

const HASH_BYTES: usize = 50_000;
/// Thousands of absent keys that a script reads. With more than 10,000 keys, any write is a long one.
const SHORT: &str = "0";
const LONG: &str = "11";

/// Creates the hashes from `ARGV[1]` to `ARGV[2]`.
const CREATE: &str = "for i = ARGV[1], ARGV[2] do redis.call('HSET', 'h' .. i, 'state', 0, 'data', ARGV[3]) end return 0";
/// Sets the state of those hashes, without changing their size.
const SET_STATE: &str = "for i = 1, ARGV[4] * 1000 do redis.call('EXISTS', 'absent' .. i) end \
                         for i = ARGV[1], ARGV[2] do redis.call('HSET', 'h' .. i, 'state', ARGV[3]) end return 0";
/// Counts those of the hashes that have the state and the data.
const COUNT: &str = "local n = 0 for i = ARGV[1], ARGV[2] do local hash = redis.call('HMGET', 'h' .. i, 'state', 'data') \
                     if hash[1] == ARGV[3] and hash[2] == ARGV[4] then n = n + 1 end end return n";
const DELETE: &str = "for i = 1, 11000 do redis.call('EXISTS', 'absent' .. i) end \
                      local n = 0 for i = ARGV[1], ARGV[2] do n = n + redis.call('DEL', 'h' .. i) end return n";

struct Hashes {
    connection: Connection,
    data: String,
}

impl Hashes {
    /// Runs a script on a range of hashes. Returns `None` if the disks lack the space for it.
    async fn run(&mut self, script: &str, range: [usize; 2], arguments: &[&str]) -> Result<Option<u64>> {
        let [first, last] = [range[0], range[1] - 1].map(|number| number.to_string());
        let command = [&["EVAL", script, "0", &first, &last], arguments].concat();
        for _ in 0..100 {
            self.connection.open().await?;
            match self.connection.call(&command).await {
                Ok(Reply::Integer(count)) => return Ok(Some(count)),
                // Leadership moves if only the followers have freed space. Repeating a deletion would change its count.
                Ok(Reply::Unknown) if script != DELETE => {}
                Ok(Reply::NotApplied) => tokio::time::sleep(Duration::from_millis(100)).await,
                Err(error) if format!("{error:#}").contains("-OOM ") => return Ok(None),
                other => bail!("hashes {range:?}: {other:?}"),
            }
        }
        bail!("timed out: the script was never applied")
    }

    async fn count(&mut self, range: [usize; 2], state: &str) -> Result<usize> {
        let data = self.data.clone();
        let mut total = 0;
        for first in (range[0]..range[1]).step_by(100) {
            let part = [first, range[1].min(first + 100)];
            total += self.run(COUNT, part, &[state, &data]).await?.unwrap_or(0);
        }
        Ok(total.try_into()?)
    }
}

/// Writes `count` hashes, and two keys of the neighbour.
async fn populate(cluster: &FaultCluster, count: usize) -> Result<Hashes> {
    let address = cluster.address(0, Port::Redis);
    let mut hashes = Hashes {
        connection: Connection::new(address, cluster.group.token(TENANT)?, 5 * TIMEOUT),
        data: "d".repeat(HASH_BYTES),
    };
    let data = hashes.data.clone();
    for first in (0..count).step_by(20) {
        ensure!(hashes.run(CREATE, [first, first + 20], &[&data]).await?.is_some());
    }
    let neighbour = cluster.tenant_client("neighbour", 0, TIMEOUT).await?;
    for key in ["first", "second"] {
        wait::until(TIMEOUT, async || {
            Ok(neighbour.put(key, b"v".to_vec(), &PutOptions::default()).await?)
        })
        .await?;
    }
    Ok(hashes)
}

/// Fills each volume until its member reports no bytes in this gauge. A member at its reserve drops its history, so that takes two steps.
async fn exhaust(cluster: &FaultCluster, name: &str) -> Result<()> {
    // The leader is last, or it would hand over and close the Redis connection.
    let leader = cluster.leader().await?;
    for index in (1..=cluster.size()).map(|offset| (leader + offset) % cluster.size()) {
        let volume = &cluster.volumes[index];
        wait::until(TIMEOUT, async || {
            // Two scrapes could show different samples, from before and after the last fill.
            let metrics = kvfleet_harness::http::get(cluster.address(index, Port::Metrics), "/metrics")?;
            let left = gauge(&metrics, name)?;
            if left > 1 {
                let floor = gauge(&metrics, "free")?.saturating_sub(left);
                volume.fill(floor.saturating_sub(4 << 20))?;
                bail!("member {index} has {left} bytes");
            }
            Ok(())
        })
        .await?;
    }
    Ok(())
}

fn gauge(metrics: &str, name: &str) -> Result<u64> {
    let line = metrics
        .lines()
        .find(|line| line.starts_with(&format!("kvfleet_disk_{name}_bytes ")));
    Ok(line.and_then(|line| line.rsplit(' ').next()).unwrap_or_default().parse()?)
}

async fn delete_as_neighbour(cluster: &FaultCluster, key: &str) -> Result<()> {
    let neighbour = cluster.tenant_client("neighbour", 0, TIMEOUT).await?;
    ensure!(neighbour.delete(key).await?, "the neighbour's key is missing");
    Ok(())
}

#[test]
fn rewrite_on_a_full_volume_is_refused_or_applied_and_deletes_continue() {
    let spec = FaultSpec {
        members: cases::by_size(1, 3),
        volume_bytes: 1 << 30,
        // A change of a flat hash rewrites all of it.
        arguments: ["--redis-listen=0.0.0.0:6379", "--memory-limit=2Gi", "--redis-page-above=1Mi"]
            .map(str::to_owned)
            .into(),
        tenants: "- name: neighbour\n".to_owned(),
        ..FaultSpec::three(Disks::Volumes)
    };
    harness::on_cluster(spec, async |cluster| {
        let count = 2_000;
        let mut hashes = populate(cluster, count).await?;
        exhaust(cluster, "room").await?;

        let all = hashes.run(SET_STATE, [0, count], &["1", SHORT]).await;
        ensure!(matches!(all, Ok(None)), "a write of 100 MB is not refused: {all:?}");
        delete_as_neighbour(cluster, "first").await?;
        for (state, length) in [("2", SHORT), ("3", LONG)] {
            let few = hashes.run(SET_STATE, [0, 10], &[state, length]).await?;
            ensure!(few.is_some(), "a small write that adds nothing is refused");
        }
        ensure!(hashes.count([0, 10], "3").await? == 10 && hashes.count([10, count], "0").await? == count - 10);

        // The same change in short writes must not fill the disk either.
        let mut refused = 0;
        for first in (0..count).step_by(100) {
            let part = [first, first + 100];
            let is_applied = hashes.run(SET_STATE, part, &["4", SHORT]).await?.is_some();
            refused += usize::from(!is_applied);
            ensure!(hashes.count(part, "4").await? == if is_applied { 100 } else { 0 });
        }
        println!("{refused} of {} short writes were refused", count / 100);

        // Each attempt replaces all data.
        let mut replacements = ["a", "b"].map(|letter| letter.repeat(HASH_BYTES));
        wait::until(TIMEOUT, async || {
            exhaust(cluster, "usable").await?;
            replacements.reverse();
            let short = hashes.run(CREATE, [100, 200], &[&replacements[0]]).await?;
            ensure!(short.is_none(), "a short write may use the whole reserve");
            Ok(())
        })
        .await?;
        delete_as_neighbour(cluster, "second").await?;

        let deleted = hashes.run(DELETE, [100, count], &[]).await?;
        ensure!(deleted == Some(count as u64 - 100), "a long deletion: {deleted:?}");
        cluster.volumes.iter().try_for_each(|volume| volume.remove_filler())?;
        wait::until(TIMEOUT, async || {
            ensure!(hashes.run(SET_STATE, [0, 100], &["grown", LONG]).await?.is_some(), "still refused");
            Ok(())
        })
        .await?;
        ensure!(hashes.count([0, 100], "grown").await? == 100);
        for index in 0..cluster.size() {
            let log = cluster.member(index).log();
            ensure!(!log.contains("waits for disk space"), "the disk of member {index} was full");
        }
        cluster.ensure_all_running()
    });
}
