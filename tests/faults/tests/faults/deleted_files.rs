//! A member frees its deleted files itself, and holds none on a volume that is short of space.

use std::{
    fs::{self, File},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use kvfleet_api::tenant::DeleteMode;
use kvfleet_client::data::PutOptions;
use kvfleet_faults::{
    fault_cluster::{Disks, FaultSpec},
    harness,
};
use kvfleet_harness::wait;

const TIMEOUT: Duration = Duration::from_secs(30);

/// The files below `directory` that a process has open only for writing. The log and the history also read theirs.
pub fn held_files(pid: u32, directory: &Path) -> Result<Vec<PathBuf>> {
    let directory = directory.canonicalize()?;
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd"))?.flatten();
    let write_only = descriptors.filter(|entry| entry.metadata().is_ok_and(|link| link.mode() & 0o600 == 0o200));
    let paths = write_only.filter_map(|entry| fs::read_link(entry.path()).ok());
    Ok(paths.filter(|path| path.starts_with(&directory)).collect())
}

#[test]
fn member_frees_deleted_files_and_holds_none_when_space_is_low() {
    let spec = FaultSpec {
        members: 1,
        volume_bytes: 2 << 30,
        tenants: "- name: doomed\n".to_owned(),
        ..FaultSpec::three(Disks::Volumes)
    };
    harness::on_cluster(spec, async |cluster| {
        let pid = cluster.member(0).process()?.id();
        let data = cluster.members[0].data.clone();
        let wait_for_held = async |name: &str| {
            wait::until(TIMEOUT, async || {
                held_files(pid, &data.join(name))?.pop().context("no file is held")
            })
            .await
        };
        let wait_for_none_held = async |name: &str| {
            wait::until(TIMEOUT, async || {
                let held = held_files(pid, &data.join(name))?;
                ensure!(held.is_empty(), "files are still held: {held:?}");
                Ok(())
            })
            .await
        };

        let client = cluster.tenant_client("doomed", 0, TIMEOUT).await?;
        for _ in 0..8 {
            wait::until(TIMEOUT, async || {
                Ok(client.put("key", vec![1; 500_000], &PutOptions::default()).await?)
            })
            .await?;
        }
        let segment = File::open(wait_for_held("history").await?)?;
        let admin = cluster.group.admin()?;
        let port = cluster.admin_port(0);
        admin.delete_tenant(port, "doomed", "standalone", DeleteMode::Delete).await?;
        wait_for_none_held("history").await?;
        ensure!(segment.metadata()?.len() == 0, "the segment was closed without being truncated");

        wait_for_held("raft").await?;
        cluster.volumes[0].fill(1 << 30)?;
        wait_for_none_held("raft").await?;
        cluster.volumes[0].remove_filler()?;
        wait_for_held("raft").await?;
        cluster.ensure_all_running()
    });
}
