//! Starts the older version on data with a feature level that it does not support. It must exit with a clear error and leave the data
//! unchanged.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use kvfleet_proof::fault_cluster::FaultCluster;

use crate::round::Versions;

/// Content digest of each file of the state machine.
type FileDigests = BTreeMap<PathBuf, u64>;

/// Stops a member, checks that the old binary refuses to start on its data, and restarts it with the new binary.
pub async fn assert_refused(cluster: &mut FaultCluster, index: usize, versions: &Versions, supported: u32, level: u32) -> Result<()> {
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
