//! One upgrade round: upgrade with the feature level held, roll back, upgrade again, raise the level, and check that a downgrade is
//! refused.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use kvfleet_faults::fault_cluster::{Binary, FaultCluster};
use kvfleet_harness::wait;

use crate::rolling::RollingGroup;

/// Timeout for the leader to raise the level once no member holds it.
const RAISE_TIMEOUT: Duration = Duration::from_secs(30);

pub struct Versions {
    /// The binary of the previous release.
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
        assert_downgrade_refused(&mut group.cluster, index, versions, old, new).await?;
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

/// Content digest of each file of the state machine.
type FileDigests = BTreeMap<PathBuf, u64>;

/// Stops a member, checks that the old binary refuses to start on its data, and restarts it with the new binary.
/// The old binary must exit with a clear error and leave the data unchanged.
async fn assert_downgrade_refused(cluster: &mut FaultCluster, index: usize, versions: &Versions, supported: u32, level: u32) -> Result<()> {
    cluster.wait_all_ready().await?;
    let member = cluster.member(index);
    member.terminate()?;
    let rows = member.data.join("sm");
    let files = digest_files(&rows)?;
    member.binary = versions.previous.clone();
    cluster.start_member(index)?;
    let member = cluster.member(index);
    let status = member
        .wait_for_exit()
        .context("the old binary keeps running on data of a newer level")?;
    let log = member.log();
    println!("refused: {status}: {}", log.lines().last().unwrap_or_default());
    ensure!(!status.success(), "the old binary exited with {status}");
    for fragment in [format!("feature level {level}"), format!("up to {supported}")] {
        ensure!(log.contains(&fragment), "the old binary did not log `{fragment}`: {log}");
    }
    let found = digest_files(&rows)?;
    let changed = changed_files(&files, &found);
    ensure!(changed.is_empty(), "the old binary changed {changed:?}");
    cluster.member(index).binary = versions.current.clone();
    cluster.start_member(index)?;
    cluster.wait_ready(index).await?;
    Ok(())
}

fn digest_files(directory: &Path) -> Result<FileDigests> {
    let mut files = FileDigests::new();
    let mut pending = vec![directory.to_owned()];
    while let Some(directory) = pending.pop() {
        for entry in std::fs::read_dir(&directory).with_context(|| directory.display().to_string())? {
            let path = entry?.path();
            if path.is_dir() {
                pending.push(path);
            } else if !is_table_list(&path) {
                let mut hasher = DefaultHasher::new();
                // Ignore trailing zeros: fjall preallocates its journal, and truncates it when it is reopened.
                let bytes = std::fs::read(&path)?;
                let end = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
                bytes[..end].hash(&mut hasher);
                files.insert(path, hasher.finish());
            }
        }
    }
    Ok(files)
}

/// Files such as `v3` list the tables of a keyspace. `current` names the valid one, and fjall removes the others when it opens the
/// keyspace.
fn is_table_list(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    name.strip_prefix('v').is_some_and(|index| index.parse::<u64>().is_ok())
}

/// Returns the files that were removed, added or changed.
fn changed_files<'a>(old: &'a FileDigests, new: &'a FileDigests) -> Vec<&'a PathBuf> {
    let all = old.keys().chain(new.keys().filter(|path| !old.contains_key(*path)));
    all.filter(|path| old.get(*path) != new.get(*path)).collect()
}
