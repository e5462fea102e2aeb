//! A fleet of real `kvnode` processes on this machine, for fault injection without Kubernetes. Members can be killed, stopped and
//! partitioned, and can lose power.
//!
//! Every member runs in its own network namespace, and with [`Disks::Volumes`] on its own file system. This requires root, `ip`, `nft` and
//! loop devices, and fails without them. All resources are removed on drop. The logs are kept unless the test calls [`Fleet::finish`].

mod binary;
mod cgroup;
mod cleanup;
mod clocks;
mod container;
mod environment;
mod membership;
mod metrics;
mod network;
mod observe;
mod tool;
mod volume;

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Once,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
pub use binary::Binary;
pub use cgroup::MemoryCgroup;
pub use container::Container;
pub use kvfleet_api::record::Consistency;
use kvfleet_client::{data::Client, without_trust};
pub use metrics::MemberMetrics;
pub use network::Network;
pub use volume::Volume;

use crate::{group::GroupConfig, process::Process, wait};

/// Timeout for a group to form or a member to catch up, with a margin for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// A member that does not respond within this time counts as unavailable.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// The tenant that every fleet has.
pub const TENANT: &str = "acme";
/// Rate limit in the `--tenants` file for tenants that are written to at full speed.
pub const HIGH_RATE_LIMIT: &str = "rateLimit: {requestsPerSecond: 1000000}";

/// Storage of the members' data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// Subdirectories of the fleet's directory.
    Shared,
    /// One ext4 file system per member, which supports simulated power cuts.
    Volumes,
}

#[derive(Clone, Debug)]
pub struct FleetSpec {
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
    /// Enables [`Fleet::set_clock`].
    pub fake_clocks: bool,
}

impl FleetSpec {
    /// Returns the default spec, with three members.
    pub fn three(disks: Disks) -> Self {
        FleetSpec {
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

/// A member's resources, and its process while it runs.
#[derive(Debug)]
pub struct Member {
    /// `a`, `b`, `c`, …
    pub name: String,
    pub data: PathBuf,
    /// Declared before `volume`, so that the process is killed before its file system is unmounted.
    process: Option<Process>,
    volume: Option<Volume>,
    /// Enforces the memory limit, if there is one.
    pub cgroup: Option<MemoryCgroup>,
    /// Binary for the next start.
    pub binary: Binary,
    log: PathBuf,
}

/// A running fleet. Dropping it removes its processes, namespaces and mounts.
#[derive(Debug)]
pub struct Fleet {
    /// Declared first, so that the processes are killed before their network is removed.
    pub members: Vec<Member>,
    pub network: Network,
    /// The token of [`TENANT`].
    pub token: String,
    http: reqwest::Client,
    group: GroupConfig,
    spec: FleetSpec,
    directory: PathBuf,
    finished: bool,
}

impl Fleet {
    /// Starts a fleet and waits until every member is ready.
    pub async fn start(spec: FleetSpec) -> Result<Self> {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        static SWEPT: Once = Once::new();
        let parent = std::env::var_os("KVFLEET_FAULTS_DIR").map_or_else(std::env::temp_dir, PathBuf::from);
        SWEPT.call_once(|| cleanup::remove_orphans(&parent));
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let fleet_name = format!("{}{:x}-{count}", cleanup::PREFIX, std::process::id());
        let binary = spec.binary.clone().map_or_else(Binary::under_test, Ok)?;
        let directory = parent.join(&fleet_name);
        std::fs::create_dir_all(&directory).with_context(|| directory.display().to_string())?;
        let mut fleet = Fleet {
            members: Vec::new(),
            network: Network::new(&fleet_name, spec.members)?,
            token: String::new(),
            http: client_builder()?.timeout(REQUEST_TIMEOUT).build()?,
            group: GroupConfig::new(
                &binary.path,
                &directory,
                &format!("- name: {TENANT}\n  {}\n{}", spec.tenant, spec.tenants),
            )?,
            spec,
            directory,
            finished: false,
        };
        if fleet.spec.fake_clocks {
            clocks::prepare(&fleet.directory, fleet.spec.members)?;
        }
        for index in 0..fleet.spec.members {
            let name = member_name(index);
            let cgroup_name = format!("{fleet_name}-{name}");
            let own_disk = fleet.spec.disks == Disks::Volumes;
            fleet.members.push(Member {
                // The volume, if any, is mounted at the parent of this directory.
                data: fleet.directory.join(&name).join("data"),
                log: fleet.directory.join(format!("{name}.log")),
                volume: own_disk
                    .then(|| Volume::new(&fleet.directory, &name, fleet.spec.volume_bytes))
                    .transpose()?,
                cgroup: fleet
                    .spec
                    .memory_limit
                    .map(|bytes| MemoryCgroup::new(&cgroup_name, bytes))
                    .transpose()?,
                name,
                binary: binary.clone(),
                process: None,
            });
        }
        for index in 0..fleet.size() {
            fleet.start_member(index)?;
        }
        fleet.token = fleet.wait_for_token(TENANT).await?;
        fleet.wait_all_ready().await?;
        Ok(fleet)
    }

    async fn wait_for_token(&self, tenant: &str) -> Result<String> {
        let token = wait::until(TIMEOUT, async || self.group.token(tenant)).await;
        token.with_context(|| format!("see {}", self.log_dir()))
    }

    /// Marks the test as passed and removes the fleet, including its logs.
    pub fn finish(mut self) {
        self.finished = true;
    }

    /// Returns the number of members, running or not.
    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// Returns the members' shared certificates, access settings and tokens.
    pub fn group(&self) -> &GroupConfig {
        &self.group
    }

    pub fn log_dir(&self) -> String {
        self.directory.display().to_string()
    }

    /// Returns the member with this index.
    ///
    /// # Panics
    /// If the index is out of range.
    pub fn member(&mut self, index: usize) -> &mut Member {
        self.members.get_mut(index).expect("a member of the fleet")
    }

    /// Fails if any member has exited or was stopped.
    pub fn ensure_all_running(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::ensure_running)
    }

    /// Starts a member that is not running.
    pub fn start_member(&mut self, index: usize) -> Result<()> {
        let members = (0..self.size()).map(|other| format!("{}={}:7400", member_name(other), self.network.address(other)));
        let members = members.collect::<Vec<_>>().join(",");
        let member = self.members.get(index).context("no such member")?;
        ensure!(member.process.is_none(), "member {} is already running", member.name);
        let mut command = self.command(index, member);
        command.args(self.group.arguments(&member.name, &member.data, &members));
        if member.volume.is_none() {
            // A small reserve keeps the test independent of the free space on this machine.
            command.arg("--disk-reserve=16Mi");
        }
        command.args(&self.spec.arguments).args(&member.binary.arguments);
        let process = Process::start(&mut command, &member.log)?;
        self.member(index).process = Some(process);
        Ok(())
    }

    pub fn data_port(&self, index: usize) -> SocketAddr {
        (self.network.address(index), 8080).into()
    }

    /// Returns a client of [`TENANT`] with one connection to the member, and this request timeout.
    pub fn client(&self, index: usize, timeout: Duration) -> Result<Client> {
        self.client_with(TENANT, &self.token, index, timeout)
    }

    /// Like `client`, for any tenant of the spec. Waits until the tenant's token exists.
    pub async fn tenant_client(&self, tenant: &str, index: usize, timeout: Duration) -> Result<Client> {
        self.client_with(tenant, &self.wait_for_token(tenant).await?, index, timeout)
    }

    fn client_with(&self, tenant: &str, token: &str, index: usize, timeout: Duration) -> Result<Client> {
        let http = client_builder()?.timeout(timeout).pool_max_idle_per_host(1).build()?;
        let endpoint = format!("http://{}/api/v1/tenants/{tenant}", self.data_port(index));
        Ok(Client::with_http(&endpoint, token, http)?)
    }
}

impl Member {
    /// Fails if the process has exited or was stopped.
    pub fn ensure_running(&mut self) -> Result<()> {
        match self.process()?.try_wait()? {
            Some(status) => bail!("member {} exited with {status}", self.name),
            None => Ok(()),
        }
    }

    pub fn disk(&self) -> Result<&Volume> {
        self.volume.as_ref().with_context(|| format!("member {} has no volume", self.name))
    }

    /// Returns the process. Fails if the member is not running.
    pub fn process(&mut self) -> Result<&mut Process> {
        self.process
            .as_mut()
            .with_context(|| format!("member {} is not running", self.name))
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self) -> Result<()> {
        self.take_process()?.kill()
    }

    /// Sends SIGTERM and waits for the exit. Fails unless the exit status is 0.
    pub fn terminate(&mut self) -> Result<()> {
        let mut process = self.take_process()?;
        process.signal("TERM")?;
        let status = process.wait()?;
        ensure!(status.success(), "member {} exited with {status} after SIGTERM", self.name);
        Ok(())
    }

    /// Takes ownership of the process, so that the caller can stop it or wait for it.
    pub fn take_process(&mut self) -> Result<Process> {
        self.process.take().with_context(|| format!("member {} is not running", self.name))
    }

    /// Returns the member's output since its first start.
    pub fn read_log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for Fleet {
    fn drop(&mut self) {
        if !self.finished {
            for member in &self.members {
                let log = member.read_log();
                let from = log.lines().count().saturating_sub(15);
                eprintln!("--- tail of {}", member.log.display());
                log.lines().skip(from).for_each(|line| eprintln!("{line}"));
            }
            eprintln!("--- the logs are in {}", self.log_dir());
        }
        for member in &mut self.members {
            // A process that is blocked on a frozen file system cannot be killed. Thawing fails harmlessly if it is not frozen.
            let _ = member.volume.as_ref().map(Volume::thaw);
            member.process = None;
        }
        self.members.clear();
        if self.finished && std::env::var_os("KVFLEET_KEEP_LOGS").is_none() {
            let _ = std::fs::remove_dir_all(&self.directory);
        }
    }
}

/// Returns an HTTP client builder without a request timeout.
fn client_builder() -> Result<reqwest::ClientBuilder> {
    Ok(reqwest::Client::builder()
        .tls_backend_preconfigured(without_trust()?)
        .no_proxy()
        .tcp_nodelay(true)
        .connect_timeout(Duration::from_secs(1)))
}

fn member_name(index: usize) -> String {
    char::from(b'a' + u8::try_from(index).unwrap_or(25)).to_string()
}
