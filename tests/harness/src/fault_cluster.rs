//! A [`Cluster`] for fault injection: its members can be partitioned, lose power and have wrong clocks.
//!
//! Every member runs in its own network namespace, and with [`Disks::Volumes`] on its own file system. This requires root, `ip`, `nft` and
//! loop devices, and fails without them. All resources are removed on drop. The logs are kept unless the test calls
//! [`FaultCluster::finish`].

mod cgroup;
mod cleanup;
mod clocks;
mod membership;
mod network;
mod observe;
mod tool;
mod volume;

use std::{
    ops::{Deref, DerefMut},
    path::PathBuf,
    sync::{
        Once,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result};
pub use cgroup::MemoryCgroup;
pub use kvfleet_api::record::Consistency;
use kvfleet_client::data::Client;
pub use network::Network;
use tempfile::TempDir;
pub use volume::Volume;

pub use crate::cluster::{Binary, Port};
use crate::{
    cluster::{Cluster, HIGH_RATE_LIMIT, Listen, Member, client_builder},
    wait::{self, TIMEOUT},
};

/// A member that does not respond within this time counts as unavailable.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// The tenant that every cluster has.
pub const TENANT: &str = "acme";

/// Storage of the members' data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// Subdirectories of the cluster's directory.
    Shared,
    /// One ext4 file system per member, which supports simulated power cuts.
    Volumes,
}

#[derive(Clone, Debug)]
pub struct FaultSpec {
    pub members: usize,
    pub disks: Disks,
    /// Size of each volume with [`Disks::Volumes`].
    pub volume_bytes: u64,
    /// Initial binary of the members. `None` selects the binary under test.
    pub binary: Option<Binary>,
    /// Extra arguments for every member.
    pub arguments: Vec<String>,
    /// Limit per member. `None` inherits the limit of the test process.
    pub max_open_files: Option<u32>,
    /// Limit per member in bytes. `None` is unlimited.
    pub memory_limit: Option<u64>,
    /// YAML fields of [`TENANT`] in the `--tenants` file, except its name.
    pub tenant: &'static str,
    /// Additional tenants, as YAML items of the `--tenants` file.
    pub tenants: String,
    /// Enables [`FaultCluster::set_clock`].
    pub fake_clocks: bool,
}

impl FaultSpec {
    /// Returns the default spec, with three members.
    pub fn three(disks: Disks) -> Self {
        FaultSpec {
            members: 3,
            disks,
            volume_bytes: 2 << 30,
            binary: None,
            arguments: Vec::new(),
            max_open_files: None,
            memory_limit: None,
            tenant: HIGH_RATE_LIMIT,
            tenants: String::new(),
            fake_clocks: false,
        }
    }
}

/// A running cluster. Dropping it removes its processes, namespaces and mounts.
#[derive(Debug)]
pub struct FaultCluster {
    cluster: Cluster,
    /// One per member with [`Disks::Volumes`], and otherwise empty.
    pub volumes: Vec<Volume>,
    /// One per member if there is a memory limit.
    pub cgroups: Vec<MemoryCgroup>,
    pub network: Network,
    /// The token of [`TENANT`].
    token: String,
    http: reqwest::Client,
    finished: bool,
}

impl FaultCluster {
    /// Starts a cluster and waits until every member is ready.
    pub async fn start(spec: FaultSpec) -> Result<Self> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        static SWEPT: Once = Once::new();
        let parent = std::env::var_os("KVFLEET_FAULTS_DIR").map_or_else(std::env::temp_dir, PathBuf::from);
        std::fs::create_dir_all(&parent).with_context(|| parent.display().to_string())?;
        SWEPT.call_once(|| cleanup::remove_orphans(&parent));
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("{}{:x}-{count}", cleanup::PREFIX, std::process::id());
        let builder = Cluster::builder(spec.members)
            .binary(spec.binary.clone().map_or_else(Binary::under_test, Ok)?)
            .directory(TempDir::with_prefix_in(format!("{name}-"), parent)?)
            .tenants(&format!("- name: {TENANT}\n  {}\n{}", spec.tenant, spec.tenants))
            .disk_reserve((spec.disks == Disks::Shared).then_some("16Mi"))
            .flags(&spec.arguments);
        let mut cluster = FaultCluster {
            cluster: builder.build()?,
            volumes: Vec::new(),
            cgroups: Vec::new(),
            network: Network::new(&name, spec.members)?,
            token: String::new(),
            http: client_builder()?.timeout(REQUEST_TIMEOUT).build()?,
            finished: false,
        };
        println!("logs in {}", cluster.directory.path().display());
        cluster.isolate_members(&name, &spec)?;
        if spec.fake_clocks {
            cluster.install_fake_clocks()?;
        }
        cluster.start_all()?;
        cluster.token = cluster.wait_for_token(TENANT).await?;
        cluster.wait_all_ready().await?;
        Ok(cluster)
    }

    /// Gives each member its network namespace, volume and resource limits.
    fn isolate_members(&mut self, name: &str, spec: &FaultSpec) -> Result<()> {
        for (index, member) in self.cluster.members.iter_mut().enumerate() {
            if spec.disks == Disks::Volumes {
                let volume = Volume::new(self.cluster.directory.path(), &member.name, spec.volume_bytes)?;
                self.volumes.push(volume);
                // A subdirectory of the mount point, so that a test can remove it.
                member.data.push("data");
            }
            member.listen = Listen::Namespace(self.network.address(index));
            member.wrapper = tool::kill_with_parent();
            if let Some(bytes) = spec.memory_limit {
                let cgroup = MemoryCgroup::new(&format!("{name}-{}", member.name), bytes)?;
                member.wrapper.extend(cgroup.wrapper());
                self.cgroups.push(cgroup);
            }
            let namespace = self.network.namespace_path(index);
            member.wrapper.extend(["nsenter".to_owned(), format!("--net={namespace}")]);
            if let Some(count) = spec.max_open_files {
                member.wrapper.extend(["prlimit".to_owned(), format!("--nofile={count}:{count}")]);
            }
        }
        Ok(())
    }

    async fn wait_for_token(&self, tenant: &str) -> Result<String> {
        wait::until(TIMEOUT, async || self.group.token(tenant)).await
    }

    /// Restarts a member, which then counts this many CPUs.
    pub async fn restart_with_cpus(&mut self, index: usize, cpus: usize) -> Result<()> {
        self.member(index).kill()?;
        self.member(index).env.push(("TOKIO_WORKER_THREADS".to_owned(), cpus.to_string()));
        self.start_member(index)?;
        self.wait_all_ready().await
    }

    /// Marks the test as passed and removes the cluster, including its logs.
    pub fn finish(mut self) {
        self.finished = true;
    }

    /// Returns a client of [`TENANT`] with one connection to the member, and this request timeout.
    pub fn client(&self, index: usize, timeout: Duration) -> Result<Client> {
        self.client_with(TENANT, &self.token, index, timeout)
    }

    /// Returns such a client for each member.
    pub fn clients(&self, timeout: Duration) -> Result<Vec<Client>> {
        (0..self.size()).map(|index| self.client(index, timeout)).collect()
    }

    /// Like `client`, for any tenant of the spec. Waits until the tenant's token exists.
    pub async fn tenant_client(&self, tenant: &str, index: usize, timeout: Duration) -> Result<Client> {
        self.client_with(tenant, &self.wait_for_token(tenant).await?, index, timeout)
    }
}

impl Deref for FaultCluster {
    type Target = Cluster;

    fn deref(&self) -> &Self::Target {
        &self.cluster
    }
}

impl DerefMut for FaultCluster {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.cluster
    }
}

impl Drop for FaultCluster {
    fn drop(&mut self) {
        for volume in &self.volumes {
            // A process that is blocked on a frozen file system cannot be killed. Thawing fails harmlessly if it is not frozen.
            let _ = volume.thaw();
        }
        for member in self.cluster.members.drain(..) {
            // During a panic, a process prints its own log.
            let prints_itself = std::thread::panicking() && member.process.is_some();
            if !self.finished && !prints_itself {
                eprintln!("--- tail of {}.log\n{}", member.name, member.log_tail());
            }
        }
        // The volumes are mounted inside the directory.
        self.volumes.clear();
        let keep_logs = !self.finished || std::env::var_os("KVFLEET_KEEP_LOGS").is_some();
        self.directory.disable_cleanup(keep_logs);
    }
}

/// Creates an empty cgroup with a limit of `bytes`. Requires root.
fn memory_cgroup(bytes: u64) -> Result<MemoryCgroup> {
    static CREATED: AtomicU32 = AtomicU32::new(0);
    cleanup::remove_orphan_cgroups();
    let number = CREATED.fetch_add(1, Ordering::Relaxed);
    MemoryCgroup::new(&format!("{}{:x}-{number}", cleanup::PREFIX, std::process::id()), bytes)
}

/// Limits a member of a plain cluster to `bytes` of memory and optionally one CPU, as a container does. Drop the cgroup after the
/// process. Requires root.
pub fn confine(member: &mut Member, bytes: u64, cpu: Option<usize>) -> Result<MemoryCgroup> {
    let cgroup = memory_cgroup(bytes)?;
    member.wrapper = [&tool::kill_with_parent()[..], &cgroup.wrapper()].concat();
    if let Some(cpu) = cpu {
        member
            .wrapper
            .extend(["taskset", "--cpu-list", &cpu.to_string()].map(str::to_owned));
    }
    Ok(cgroup)
}
