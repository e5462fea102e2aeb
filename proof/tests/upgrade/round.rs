//! One round: up, back down, up again, let go, refused, back in place.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kvfleet_local_cluster::wait;
use kvfleet_proof::fleet::Binary;

use crate::{downgrade, rolling::RollingGroup};

/// How long the leader may take to raise the level once nothing holds it.
const RAISE_TIMEOUT: Duration = Duration::from_secs(30);

/// The two programs.
pub struct Versions {
    /// The older one, or what stands in for it.
    pub previous: Binary,
    /// The one under test.
    pub current: Binary,
}

/// Runs a round in which both programs are in the group for about `mixed`.
pub async fn run(versions: &Versions, seed: u64, mixed: Duration) -> Result<()> {
    let Versions { previous, current } = versions;
    let held = current.clone().with_args(["--hold-level"]);
    // Each way of the whole group has two stretches with both programs, and there are three ways.
    let mut group = RollingGroup::start(previous, seed, mixed / 6).await?;
    let old = group.fleet.report(0).await?.supported_levels.highest;
    wait_for_level(&group, old).await?;

    group.roll(&held, old).await?;
    let new = group.fleet.report(0).await?.supported_levels.highest;
    ensure!(
        new >= old,
        "{new} is the highest level now, and was {old}: no program forgets a level"
    );
    group.roll(previous, old).await?;
    group.roll(&held, old).await?;

    let mut label = format!("seed {seed}: both know level {old}");
    if let Some(took) = release_level(&mut group, current, (old, new)).await? {
        let index = group.random_member();
        downgrade::assert_refused(&mut group.fleet, index, (previous, current), (old, new)).await?;
        group.run_faults().await?;
        label = format!("seed {seed}: level {old} to {new}, at all members {took:.1?} after the last let go");
    }
    group.verify(&label).await
}

/// Lets the level go, member by member, and waits until it is raised: how long that took. None when there is none to raise.
async fn release_level(group: &mut RollingGroup, current: &Binary, (old, new): (u32, u32)) -> Result<Option<Duration>> {
    for index in group.shuffled_members() {
        group.replace(index, current).await?;
    }
    let started = Instant::now();
    // What is asked of a group that raises its level is what is asked of it at any other time.
    group.run_faults().await?;
    wait_for_level(group, new).await?;
    let took = started.elapsed();
    group.load.wait_for(300).await?;
    Ok((new > old).then_some(took))
}

/// Waits until all members are at a level.
async fn wait_for_level(group: &RollingGroup, level: u32) -> Result<()> {
    wait::until(RAISE_TIMEOUT, async || {
        for index in 0..group.fleet.size() {
            let found = group.fleet.report(index).await?.level;
            ensure!(found == Some(level), "member {index} is at {found:?}, not at level {level}");
        }
        Ok(())
    })
    .await
}
