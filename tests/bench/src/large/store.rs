//! One member in its own memory cgroup, with its records.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use kvfleet_harness::fault_cluster::{self, MemoryCgroup};

use super::{files, slow_reads::SlowReads};
use crate::{
    cluster::Cluster,
    kvfleet::{self, OTHER, TenantKind},
    launcher::Launcher,
    load::{self, Load, LoadMode},
    request::{KeyPattern, Template, TenantAuth},
};

/// Kept data opens only with the id that it was written with.
const CLUSTER_ID: &str = "0b5e55ed-0000-4000-8000-000000000001";
/// A member starts to verify all its rows 10 s after its start.
const FIRST_SCRUB: Duration = Duration::from_secs(11);
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
const LOAD_CONNECTIONS: usize = 4;

/// The program under test, and its memory limit.
pub(super) struct Subject<'a> {
    pub launcher: &'a Launcher,
    pub memory_mib: u32,
}

pub(super) struct Store {
    pub cluster: Cluster,
    pub slow_reads: SlowReads,
    /// Declared after `cluster`, because only an empty cgroup can be removed.
    pub cgroup: MemoryCgroup,
    started: Instant,
}

impl Subject<'_> {
    /// Starts a member that is empty, or has a copy of `kept`.
    pub fn start(&self, kept: Option<&Path>) -> Result<Store> {
        let tenants = ["acme", OTHER].map(|name| TenantKind::Store.to_yaml(name)).concat();
        let mut local = self.launcher.kvfleet_builder(1)?.id(CLUSTER_ID).tenants(&tenants).build()?;
        let slow_reads = SlowReads::build(local.directory.path())?;
        local.member(0).data = local.path("data");
        let member = local.member(0);
        if let Some(kept) = kept {
            files::copy_uncached(kept, &member.data)?;
        }
        member.env.extend(slow_reads.env.clone());
        let cgroup = fault_cluster::confine(member, u64::from(self.memory_mib) << 20, None)?;
        let (cluster, _) = kvfleet::start(local, TenantKind::Store)?;
        ensure!(
            slow_reads.reads()? > 0,
            "cannot intercept the reads: use a dynamically linked kvnode, and a --directory on ext4 or XFS"
        );
        Ok(Store {
            cluster,
            slow_reads,
            cgroup,
            started: Instant::now(),
        })
    }

    /// Starts a member with this many records. They are written only once for each directory `keep`.
    pub fn start_loaded(&self, records: usize, keep: Option<&Path>) -> Result<Store> {
        let Some(keep) = keep else {
            return self.load(records);
        };
        let kept = keep.join(format!("kvfleet-{records}"));
        if !kept.exists() {
            fs::create_dir_all(keep).with_context(|| format!("--keep: cannot create {}", keep.display()))?;
            let mut store = self.load(records)?;
            store.settle()?;
            for member in &mut store.cluster.members {
                ensure!(member.terminate()?.success(), "the member failed to stop:\n{}", member.log_tail());
            }
            files::keep(&store.cluster.directory.path().join("data"), &kept)?;
        }
        eprintln!("copying {}", kept.display());
        self.start(Some(&kept))
    }

    fn load(&self, records: usize) -> Result<Store> {
        let mut store = self.start(None)?;
        let load = Load {
            address: store.cluster.address,
            template: store.batches().with_keys(KeyPattern::Sorted, records),
            connections: LOAD_CONNECTIONS,
            threads: 1,
            mode: LoadMode::EachKey,
        };
        let result = load::run(&load, || Ok(Instant::now()));
        let failure = format!("cannot load {records} records in {} MiB", self.memory_mib);
        for member in &mut store.cluster.members {
            member.ensure_running().context(failure.clone())?;
        }
        let (stats, start, end) = result?;
        ensure!(stats.errors.is_empty(), "{failure}: {:?}", stats.errors);
        eprintln!("loaded {records} records in {:.1?}", end - start);
        Ok(store)
    }
}

impl Store {
    pub fn batches(&self) -> Template {
        Template::large_batches(&TenantAuth {
            name: "acme",
            token: &self.cluster.token,
        })
    }

    pub fn pid(&self) -> Result<u32> {
        Ok(self.cluster.members.first().context("the store has no member")?.id())
    }

    pub fn wait_for_first_scrub(&self) -> Result<()> {
        thread::sleep(FIRST_SCRUB.saturating_sub(self.started.elapsed()));
        self.settle()
    }

    /// Waits until the member has finished its background work.
    pub fn settle(&self) -> Result<()> {
        ensure!(
            self.cluster.wait_idle_for(IDLE_TIMEOUT)?,
            "the member is still busy after {IDLE_TIMEOUT:?}"
        );
        Ok(())
    }
}
