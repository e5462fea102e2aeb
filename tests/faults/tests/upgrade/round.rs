//! One upgrade round: upgrade with the feature level held, roll back, upgrade again, raise the level, and check that a downgrade is
//! refused.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kvfleet_local_cluster::wait;
use kvfleet_proof::fault_cluster::Binary;

use crate::{downgrade, rolling::RollingGroup};

/// Timeout for the leader to raise the level once no member holds it.
const RAISE_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Versions {
    /// The older binary, or a stand-in for it.
    pub previous: Binary,
    /// The binary under test.
    pub current: Binary,
}

/// Runs a round in which the group has mixed versions for about `mixed`.
pub async fn run(versions: &Versions, seed: u64, mixed: Duration) -> Result<()> {
    let Versions { previous, current } = versions;
    let held = current.clone().with_args(["--hold-level"]);
    // There are three rollouts, each with two mixed-version phases.
    let mut group = RollingGroup::start(previous, seed, mixed / 6).await?;
    let old = group.cluster.report(0).await?.supported_levels.highest;
    wait_for_level(&group, old).await?;

    group.roll(&held, old).await?;
    let new = group.cluster.report(0).await?.supported_levels.highest;
    ensure!(new >= old, "the highest supported level dropped from {old} to {new}");
    group.roll(previous, old).await?;
    group.roll(&held, old).await?;

    let mut label = format!("seed {seed}: both versions support level {old}");
    if let Some(took) = release_level(&mut group, current, old, new).await? {
        let index = group.random_member();
        downgrade::assert_refused(&mut group.cluster, index, versions, old, new).await?;
        group.run_faults().await?;
        label = format!("seed {seed}: level {old} to {new}, reached by all members {took:.1?} after the last hold was released");
    }
    group.verify(&label).await
}

/// Restarts each member without `--hold-level` and waits until the level is raised. Returns the time that took, or `None` if there is no
/// higher level.
async fn release_level(group: &mut RollingGroup, current: &Binary, old: u32, new: u32) -> Result<Option<Duration>> {
    for index in group.shuffled_members() {
        group.replace(index, current).await?;
    }
    let started = Instant::now();
    // The group must also tolerate faults while it raises its level.
    group.run_faults().await?;
    wait_for_level(group, new).await?;
    let took = started.elapsed();
    group.load.wait_for(300).await?;
    Ok((new > old).then_some(took))
}

/// Waits until all members are at `level`.
async fn wait_for_level(group: &RollingGroup, level: u32) -> Result<()> {
    wait::until(RAISE_TIMEOUT, async || {
        for index in 0..group.cluster.size() {
            let found = group.cluster.report(index).await?.level;
            ensure!(found == Some(level), "member {index} is at {found:?}, not at level {level}");
        }
        Ok(())
    })
    .await
}
