//! A fleet of real `kvnode` processes on this machine, without Kubernetes, to do harm to.
//!
//! In: how many members, and what kind of disks. Out: members that can be killed, stopped, cut off and deprived of power, and clients for each.
//! Every member runs in a network namespace of its own; with [`Disks::Volumes`] each has a file system of its own. All of it needs root, `ip`,
//! `nft` and loop devices, and fails where they are missing. Whatever is made is taken away on drop; the logs stay unless the test says that
//! it has passed ([`Fleet::finish`]).

mod binary;
mod cgroup;
mod cleanup;
mod clocks;
mod environment;
mod membership;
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
use kvfleet_client::data::Client;
pub use network::Network;
pub use observe::{Consistency, MemberMetrics};
pub use volume::Volume;

use crate::{group::GroupConfig, process::Process, wait};

/// How long a group may take to form, and a member to catch up, on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The tenant that every fleet has.
pub const TENANT: &str = "acme";
/// For tenants of the file of `--tenants` that are written as fast as it goes.
pub const HIGH_RATE_LIMIT: &str = "rateLimit: {requestsPerSecond: 1000000}";

/// Where members keep their data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// In directories of the fleet's own directory.
    Shared,
    /// Each on an ext4 file system of its own, whose power can be cut.
    Volumes,
}

/// How a fleet is to be.
#[derive(Clone, Debug)]
pub struct FleetSpec {
    /// How many members.
    pub members: usize,
    /// Their disks.
    pub disks: Disks,
    /// Size of each volume with [`Disks::Volumes`], bytes.
    pub volume_bytes: u64,
    /// What they run at first; none: the program under test.
    pub binary: Option<Binary>,
    /// More arguments for every member.
    pub arguments: Vec<String>,
    /// How many files each may open; none: as many as the test itself.
    pub max_open_files: Option<u32>,
    /// How much memory each member may have, bytes; none = all of the machine's.
    pub memory_limit: Option<u64>,
    /// The fields of [`TENANT`] in the file of `--tenants`, other than its name.
    pub tenant: &'static str,
    /// More tenants than [`TENANT`]: items of the file of `--tenants`.
    pub tenants: String,
    /// Whether the members' clocks can be set ([`Fleet::set_clock`]).
    pub fake_clocks: bool,
}

impl FleetSpec {
    /// Three members.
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

/// One member: its place, and its process while it runs.
#[derive(Debug)]
pub struct Member {
    /// `a`, `b`, `c`, …
    pub name: String,
    /// Its data directory.
    pub data: PathBuf,
    /// Its process; dropped before the file system under it.
    process: Option<Process>,
    /// Its own file system.
    volume: Option<Volume>,
    /// The limit of its memory.
    pub cgroup: Option<MemoryCgroup>,
    /// What it runs from its next start on.
    pub binary: Binary,
    log: PathBuf,
}

/// A fleet; its processes, namespaces and mounts are gone when it is dropped.
#[derive(Debug)]
pub struct Fleet {
    /// The members. Dropped first: processes before what they run on.
    pub members: Vec<Member>,
    /// What is between them.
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
    ///
    /// # Errors
    /// When something that it needs is missing, or the group does not form.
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
            http: observe::client()?,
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
                // A volume is mounted there.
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

    /// The test has passed: everything goes, the logs too.
    pub fn finish(mut self) {
        self.finished = true;
    }

    /// How many members it has, running or not.
    pub fn size(&self) -> usize {
        self.members.len()
    }

    /// Where its logs are.
    pub fn log_dir(&self) -> String {
        self.directory.display().to_string()
    }

    /// A member.
    ///
    /// # Panics
    /// When there is none of that number.
    pub fn member(&mut self, index: usize) -> &mut Member {
        self.members.get_mut(index).expect("a member of the fleet")
    }

    /// That no member has ended by itself.
    ///
    /// # Errors
    /// When one has, or was taken down.
    pub fn ensure_all_running(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::ensure_running)
    }

    /// Starts a member that does not run.
    ///
    /// # Errors
    /// When the program cannot be started.
    pub fn start_member(&mut self, index: usize) -> Result<()> {
        let members = (0..self.size()).map(|other| format!("{}={}:7400", member_name(other), self.network.address(other)));
        let members = members.collect::<Vec<_>>().join(",");
        let member = self.members.get(index).context("a member of the fleet")?;
        ensure!(member.process.is_none(), "member {} runs already", member.name);
        let mut command = self.command(index, member);
        command.args(self.group.arguments(&member.name, &member.data, &members));
        if member.volume.is_none() {
            // How full this machine's disk is has no part in it.
            command.arg("--disk-reserve=16Mi");
        }
        command.args(&self.spec.arguments).args(&member.binary.arguments);
        let process = Process::start(&mut command, &member.log)?;
        self.member(index).process = Some(process);
        Ok(())
    }

    /// The address of a member's data port.
    pub fn data_port(&self, index: usize) -> SocketAddr {
        (self.network.address(index), 8080).into()
    }

    /// A client with one connection to a member, which gives up after `timeout`.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn client(&self, index: usize, timeout: Duration) -> Result<Client> {
        self.client_with(TENANT, &self.token, index, timeout)
    }

    /// The same for another tenant of the shape.
    ///
    /// # Errors
    /// When it cannot be made, or the group has not taken the tenant.
    pub async fn tenant_client(&self, tenant: &str, index: usize, timeout: Duration) -> Result<Client> {
        self.client_with(tenant, &self.wait_for_token(tenant).await?, index, timeout)
    }

    fn client_with(&self, tenant: &str, token: &str, index: usize, timeout: Duration) -> Result<Client> {
        let http = observe::client_builder()?.timeout(timeout).pool_max_idle_per_host(1).build()?;
        let endpoint = format!("http://{}/api/v1/tenants/{tenant}", self.data_port(index));
        Ok(Client::with_http(&endpoint, token, http)?)
    }
}

impl Member {
    /// That its process has not ended by itself.
    ///
    /// # Errors
    /// When it has, or was taken down.
    pub fn ensure_running(&mut self) -> Result<()> {
        match self.process()?.try_wait()? {
            Some(status) => bail!("member {} ended with {status}", self.name),
            None => Ok(()),
        }
    }

    /// Its own file system.
    ///
    /// # Errors
    /// When it has none.
    pub fn disk(&self) -> Result<&Volume> {
        self.volume.as_ref().with_context(|| format!("member {} has no volume", self.name))
    }

    /// Its process.
    ///
    /// # Errors
    /// When it does not run.
    pub fn process(&mut self) -> Result<&mut Process> {
        self.process.as_mut().with_context(|| format!("member {} does not run", self.name))
    }

    /// SIGKILL.
    ///
    /// # Errors
    /// When it does not run.
    pub fn kill(&mut self) -> Result<()> {
        self.take_process()?.kill()
    }

    /// SIGTERM, and waits for its end.
    ///
    /// # Errors
    /// When it does not end, or not with status 0.
    pub fn terminate(&mut self) -> Result<()> {
        let process = self.take_process()?;
        process.signal("TERM")?;
        let status = process.wait()?;
        ensure!(status.success(), "after SIGTERM member {} ended with {status}", self.name);
        Ok(())
    }

    /// Takes the process out, to end it elsewhere.
    ///
    /// # Errors
    /// When it does not run.
    pub fn take_process(&mut self) -> Result<Process> {
        self.process.take().with_context(|| format!("member {} does not run", self.name))
    }

    /// What it has said since it was first started.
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
                eprintln!("--- the end of {}", member.log.display());
                log.lines().skip(from).for_each(|line| eprintln!("{line}"));
            }
            eprintln!("--- the logs are in {}", self.log_dir());
        }
        for member in &mut self.members {
            // A process that waits for a frozen file system cannot be killed. This fails when it is not frozen.
            let _ = member.volume.as_ref().map(Volume::thaw);
            member.process = None;
        }
        self.members.clear();
        if self.finished && std::env::var_os("KVFLEET_KEEP_LOGS").is_none() {
            let _ = std::fs::remove_dir_all(&self.directory);
        }
    }
}

fn member_name(index: usize) -> String {
    char::from(b'a' + u8::try_from(index).unwrap_or(25)).to_string()
}
