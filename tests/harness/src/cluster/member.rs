//! One member of a cluster: its binary, settings and log, and its process and metrics while it runs.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::ExitStatus,
};

use anyhow::{Context, Result, ensure};

use crate::{
    http, ports,
    process::{self, Process},
    wait,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Data,
    Health,
    Metrics,
    Admin,
    Peer,
    /// Closed unless a test passes `--redis-listen`, which older releases reject.
    Redis,
}

impl Port {
    const ALWAYS_OPEN: [Port; 5] = [Port::Data, Port::Health, Port::Metrics, Port::Admin, Port::Peer];

    fn flag_and_default(self) -> (&'static str, u16) {
        match self {
            Port::Data => ("--listen", 8080),
            Port::Health => ("--health-listen", 8081),
            Port::Metrics => ("--metrics-listen", 9090),
            Port::Admin => ("--admin-listen", 9443),
            Port::Peer => ("--peer-listen", 7400),
            Port::Redis => ("--redis-listen", 6379),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub enum Listen {
    /// Consecutive loopback ports from this one, in the order of [`Port`].
    Loopback(u16),
    /// Like a pod: an own loopback address with a host name, and the same ports as all other members.
    Pod { ordinal: u8, first_port: u16 },
    /// The default ports, in a network namespace with this address.
    Namespace(Ipv4Addr),
}

/// A change of a setting takes effect at the next start.
#[derive(Debug)]
pub struct Member {
    pub name: String,
    pub shard: u32,
    pub data: PathBuf,
    pub binary: Binary,
    pub flags: Vec<String>,
    pub env: Vec<(String, String)>,
    /// A command line that execs the arguments after it, so that the PID stays the same.
    pub wrapper: Vec<String>,
    pub listen: Listen,
    /// Whether the member is one of those that form the group. Any other stays blank until it is added.
    pub is_founder: bool,
    pub process: Option<Process>,
    log: PathBuf,
    /// Length of the log before the last start.
    log_offset: usize,
}

impl Member {
    pub(super) fn new(name: String, shard: u32, directory: &Path, binary: Binary) -> Result<Self> {
        Ok(Member {
            data: directory.join(&name),
            log: directory.join(format!("{name}.log")),
            name,
            shard,
            binary,
            flags: Vec::new(),
            env: Vec::new(),
            wrapper: Vec::new(),
            listen: Listen::Loopback(ports::find_free(6)?),
            is_founder: true,
            process: None,
            log_offset: 0,
        })
    }

    pub(super) fn start(&mut self, arguments: &[String]) -> Result<()> {
        ensure!(self.process.is_none(), "member {} is already running", self.name);
        let mut words = self.wrapper.iter().map(Path::new).chain([self.binary.path.as_path()]);
        let mut command = process::command(words.next().context("no program")?);
        command.args(words).envs(self.env.iter().cloned());
        command.args(["--name", &self.name, "--data-dir"]).arg(&self.data);
        command.args((self.shard > 0).then(|| format!("--shard={}", self.shard)));
        if let Listen::Loopback(_) | Listen::Pod { .. } = self.listen {
            command.args(Port::ALWAYS_OPEN.map(|port| format!("{}={}", port.flag_and_default().0, self.address(port))));
        }
        command.args(arguments).args(&self.flags).args(&self.binary.arguments);
        self.log_offset = self.full_log().len();
        self.process = Some(Process::start(&mut command, &self.log)?);
        Ok(())
    }

    pub fn address(&self, port: Port) -> SocketAddr {
        match self.listen {
            Listen::Loopback(first) => (Ipv4Addr::LOCALHOST, first + port as u16).into(),
            Listen::Pod { ordinal, first_port } => ([127, 1, self.shard as u8, ordinal + 1], first_port + port as u16).into(),
            Listen::Namespace(host) => (host, port.flag_and_default().1).into(),
        }
    }

    /// Returns the peer address in `--members`. From the host name of a pod, a member derives those of other shards.
    pub(super) fn advertised_address(&self) -> String {
        let address = self.address(Port::Peer);
        match self.listen {
            Listen::Pod { ordinal, .. } => format!("shards-s{}-{ordinal}.localhost:{}", self.shard, address.port()),
            Listen::Loopback(_) | Listen::Namespace(_) => address.to_string(),
        }
    }

    pub fn is_ready(&self) -> bool {
        http::get(self.address(Port::Health), "/readyz").is_ok()
    }

    /// Blocks until the member is ready. Fails at once if it exits.
    pub fn wait_ready(&mut self) -> Result<()> {
        let ready = wait::blocking(wait::TIMEOUT, || {
            self.ensure_running().map(|()| self.is_ready().then_some(())).transpose()
        });
        ready.with_context(|| format!("member {} is not ready:\n{}", self.name, self.log_tail()))?
    }

    /// Fails if the process has exited or was stopped.
    pub fn ensure_running(&mut self) -> Result<()> {
        self.process()?.ensure_running()
    }

    /// Returns the process. Fails if the member is not running.
    pub fn process(&mut self) -> Result<&mut Process> {
        self.process
            .as_mut()
            .with_context(|| format!("member {} is not running", self.name))
    }

    /// Like [`Member::process`], and transfers its ownership.
    pub fn take_process(&mut self) -> Result<Process> {
        self.process.take().with_context(|| format!("member {} is not running", self.name))
    }

    pub fn signal(&mut self, signal: &str) -> Result<()> {
        self.process()?.signal(signal)
    }

    pub fn wait_for_exit(&mut self) -> Result<ExitStatus> {
        self.take_process()?.wait()
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(&mut self) -> Result<()> {
        self.take_process()?.kill()
    }

    /// Sends SIGTERM and waits for the exit. Fails unless the exit status is 0.
    pub fn terminate(&mut self) -> Result<()> {
        let status = self.take_process()?.terminate()?;
        ensure!(status.success(), "member {} exited with {status} after SIGTERM", self.name);
        Ok(())
    }

    /// Returns the member's output since its last start.
    pub fn log(&self) -> String {
        self.full_log().get(self.log_offset..).unwrap_or_default().to_owned()
    }

    /// Returns the member's output since its first start.
    pub fn full_log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    pub fn log_tail(&self) -> String {
        process::tail(&self.log)
    }
}

/// A `kvnode` binary, with arguments in addition to those that all members get.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binary {
    pub path: PathBuf,
    pub arguments: Vec<String>,
}

impl Binary {
    /// Returns the `kvnode` under test: `KVNODE_BIN`, or the one that cargo built with this test.
    pub fn under_test() -> Result<Self> {
        Self::built("kvnode")
    }

    /// Like [`Binary::under_test`], for any program of the workspace.
    pub fn built(name: &str) -> Result<Self> {
        let variable = format!("{}_BIN", name.to_uppercase());
        if let Some(configured) = std::env::var_os(&variable) {
            return Self::from_path(&PathBuf::from(configured)).context(variable);
        }
        let exe = std::env::current_exe()?;
        // Programs are in the profile's directory, and tests in its `build/PACKAGE/HASH/out`.
        let mut candidates = exe.ancestors().skip(1).take(5).map(|directory| directory.join(name));
        let path = candidates
            .find(|path| path.is_file())
            .with_context(|| format!("{name} is not built: run `dev/cargo build --bin {name}`, or set {variable}"))?;
        Self::from_path(&path)
    }

    /// Returns the binary at `path`, which must exist.
    pub fn from_path(path: &Path) -> Result<Self> {
        ensure!(path.is_file(), "{} is not a file", path.display());
        Ok(Binary {
            path: path.canonicalize()?,
            arguments: Vec::new(),
        })
    }

    /// Appends arguments.
    #[must_use]
    pub fn with_args<S: AsRef<str>>(mut self, arguments: impl IntoIterator<Item = S>) -> Self {
        let extra = arguments.into_iter().map(|argument| argument.as_ref().to_owned());
        self.arguments.extend(extra);
        self
    }
}

/// Selected values from a member's `/metrics`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberMetrics {
    pub term: u64,
    /// Whether the member considers itself the leader.
    pub is_leader: bool,
    pub ready: bool,
    /// Whether the member has stopped serving because its data may be damaged.
    pub quarantined: bool,
    /// Last log index on the member's disk.
    pub last_log_index: u64,
    pub applied_index: u64,
    pub purged_index: u64,
    /// Number of snapshots sent to other members.
    pub snapshots_sent: u64,
    /// A log index, and the low 53 bits of the state digest after that entry.
    pub digest: (u64, u64),
}

impl MemberMetrics {
    /// Scrapes a metrics port, and blocks meanwhile.
    pub fn scrape(address: SocketAddr) -> Result<Self> {
        Ok(Self::parse(&http::get(address, "/metrics")?))
    }

    pub(crate) fn parse(text: &str) -> Self {
        let metric = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            line.and_then(|value| value.trim().parse::<u64>().ok()).unwrap_or(0)
        };
        MemberMetrics {
            term: metric("kvfleet_raft_term"),
            is_leader: metric("kvfleet_raft_is_leader") == 1,
            ready: metric("kvfleet_ready") == 1,
            quarantined: metric("kvfleet_quarantined") == 1,
            last_log_index: metric("kvfleet_raft_last_log_index"),
            applied_index: metric("kvfleet_raft_applied_index"),
            purged_index: metric("kvfleet_raft_purged_index"),
            snapshots_sent: metric("kvfleet_snapshots_sent_total"),
            digest: (metric("kvfleet_state_digest_index"), metric("kvfleet_state_digest")),
        }
    }
}
