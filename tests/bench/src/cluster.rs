//! The testbed of the benchmarks, a running system: its processes, its leader and the address that receives the load.

use std::{
    fs,
    io::{self, Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    path::Path,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use kvfleet_harness::{
    cluster::Port,
    process::{Process, ResourceUsage},
    wait,
};
use tempfile::TempDir;

use super::{
    load,
    request::{Operation, Template, TenantAuth},
    response,
};

/// A system counts as idle when it uses less than this share of one CPU.
const IDLE_CPU_SHARE: f64 = 0.08;

/// A system that can be benchmarked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum System {
    /// kvfleet.
    Kvfleet,
    /// etcd, 3.6 or newer, over gRPC.
    Etcd,
    /// Redis, with `appendfsync always` and a `WAIT` for one replica after each put.
    Redis,
    /// An HTTP server that only responds with 256 bytes: an upper bound for the other systems.
    Bare,
}

impl System {
    /// Returns the name used in `target/bench.json`.
    pub fn name(self) -> &'static str {
        match self {
            System::Kvfleet => "kvfleet",
            System::Etcd => "etcd",
            System::Redis => "redis",
            System::Bare => "bare",
        }
    }

    pub fn supports(self, operation: Operation) -> bool {
        match self {
            System::Kvfleet => true,
            System::Etcd => matches!(operation, Operation::Puts | Operation::Gets | Operation::Any | Operation::Batches),
            // A Redis primary does not confirm its role before a read, so it has no linearizable get.
            System::Redis => matches!(operation, Operation::Puts | Operation::Any),
            System::Bare => !operation.is_write(),
        }
    }
}

/// A running system. Dropping it kills its processes and removes its files.
pub struct Cluster {
    pub system: System,
    /// Version that etcd or Redis reports.
    pub version: Option<String>,
    pub members: Vec<Process>,
    /// Index of the leader in `members`.
    pub leader: usize,
    /// Address of the leader's data port.
    pub address: SocketAddr,
    /// Data port of each member. Empty except for kvfleet and etcd.
    pub data_ports: Vec<u16>,
    /// Returns the data port of the member with the given index, if that member is the leader.
    leader_port: Box<dyn Fn(usize) -> Option<u16>>,
    /// Bearer token of the tenant. Empty except for kvfleet.
    pub token: String,
    /// Data and logs of all members. Declared last, so that it is dropped last.
    pub directory: TempDir,
}

impl Cluster {
    /// Wraps members that were just started, and waits until their leader serves a request.
    pub fn from_members(
        system: System,
        members: Vec<Process>,
        directory: TempDir,
        token: String,
        leader_port: impl Fn(usize) -> Option<u16> + 'static,
    ) -> Result<Cluster> {
        let mut cluster = Cluster {
            system,
            version: None,
            members,
            leader: 0,
            data_ports: Vec::new(),
            address: (Ipv4Addr::LOCALHOST, 0).into(),
            leader_port: Box::new(leader_port),
            token,
            directory,
        };
        // The bare handler supports only reads.
        let operation = if system == System::Bare { Operation::Gets } else { Operation::Puts };
        let request = cluster.template(operation, 1);
        cluster.wait_for_leader("serves a request", |port| {
            load::probe((Ipv4Addr::LOCALHOST, port).into(), request.clone())
        })?;
        Ok(cluster)
    }

    /// Builds the request template of `operation` for this system.
    pub fn template(&self, operation: Operation, keys: usize) -> Template {
        match self.system {
            System::Kvfleet | System::Bare => {
                let name = "acme";
                let token = self.token.as_str();
                Template::kvfleet(operation, &TenantAuth { name, token }, keys)
            }
            System::Etcd => Template::etcd(operation, keys),
            System::Redis => Template::redis(operation, keys),
        }
    }

    /// Returns the address of each member's `port`. For etcd, only [`Port::Data`] is valid.
    pub fn member_addresses(&self, port: Port) -> impl Iterator<Item = SocketAddr> {
        self.data_ports
            .iter()
            .map(move |data| (self.address.ip(), data + port as u16).into())
    }

    /// Returns the address of the leader's `port`. For etcd and Redis, only [`Port::Data`] is valid.
    pub fn leader_address(&self, port: Port) -> SocketAddr {
        (self.address.ip(), self.address.port() + port as u16).into()
    }

    /// Points `address` at the current leader. On a busy machine leadership may have moved, and a follower would forward each request.
    pub fn refresh_leader(&mut self) -> Result<()> {
        self.wait_for_leader("has a leader", |_| true)
    }

    fn wait_for_leader(&mut self, what: &str, serves: impl Fn(u16) -> bool) -> Result<()> {
        let what = format!("{} {what}", self.system.name());
        let indices = 0..self.members.len();
        (self.leader, self.address) = poll_until(&what, &mut self.members, || {
            let (leader, port) = indices.clone().find_map(|member| Some((member, (self.leader_port)(member)?)))?;
            serves(port).then(|| (leader, SocketAddr::from((Ipv4Addr::LOCALHOST, port))))
        })?;
        Ok(())
    }

    /// Returns the resource usage of each member, in the order of `members`. Fails if a member has exited.
    pub fn usage(&self) -> Result<Vec<ResourceUsage>> {
        self.members.iter().map(Process::usage).collect()
    }

    /// Waits up to 20 seconds for the system to finish its background work. Returns whether it became idle.
    pub fn wait_idle(&self) -> Result<bool> {
        self.wait_idle_for(Duration::from_secs(20))
    }

    pub fn wait_idle_for(&self, timeout: Duration) -> Result<bool> {
        wait_idle(&self.members.iter().collect::<Vec<_>>(), timeout)
    }
}

/// Waits for `members` to finish their background work. Returns whether they became idle.
pub fn wait_idle(members: &[&Process], timeout: Duration) -> Result<bool> {
    let cpu = || -> Result<f64> { members.iter().map(|member| Ok(member.usage()?.cpu)).sum() };
    let deadline = Instant::now() + timeout;
    let window = Duration::from_millis(500);
    while Instant::now() < deadline {
        let before = cpu()?;
        thread::sleep(window);
        if cpu()? - before < IDLE_CPU_SHARE * window.as_secs_f64() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Creates an empty directory under `parent`, which is removed on drop.
pub fn temp_dir(parent: &Path, name: &str) -> Result<TempDir> {
    fs::create_dir_all(parent).with_context(|| format!("cannot create {}", parent.display()))?;
    Ok(TempDir::with_prefix_in(format!("kvbench-{name}-"), parent)?)
}

/// Calls `poll` until it returns a value.
///
/// # Errors
/// Fails on timeout, or if a member exits. In that case the error includes the tail of the member's log.
pub fn poll_until<T>(what: &str, members: &mut [Process], poll: impl Fn() -> Option<T>) -> Result<T> {
    let mut exit = || members.iter_mut().find_map(|member| member.ensure_running().err());
    let result = wait::blocking(wait::TIMEOUT, || poll().map(Ok).or_else(|| exit().map(Err)));
    result.flatten().with_context(|| what.to_owned())
}

/// Sends a raw HTTP request on a new connection and returns the response body. Fails unless the status is 2xx.
pub fn send_request(port: u16, request: &[u8]) -> Result<Vec<u8>> {
    round_trip(port, request, |bytes| {
        let Some(parsed) = response::parse(bytes)? else {
            return Ok(None);
        };
        let body = bytes.get(parsed.length - parsed.body..parsed.length).unwrap_or_default();
        if !(200..300).contains(&parsed.status) {
            bail!("{}: {}", parsed.status, String::from_utf8_lossy(body));
        }
        Ok(Some(body.to_vec()))
    })
}

/// Sends `request` on a new connection, and reads until `parse` returns a value for the bytes received so far.
pub fn round_trip<T>(port: u16, request: &[u8], parse: impl Fn(&[u8]) -> Result<Option<T>>) -> Result<T> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(1))?;
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    stream.write_all(request)?;
    let mut bytes = Vec::new();
    let mut chunk = [0; 4096];
    loop {
        if let Some(parsed) = parse(&bytes)? {
            return Ok(parsed);
        }
        match stream.read(&mut chunk)? {
            0 => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            read => bytes.extend_from_slice(chunk.get(..read).unwrap_or_default()),
        }
    }
}
