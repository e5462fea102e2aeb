//! A system under load: its processes, who leads, and where it is asked.

use std::{
    fs, io,
    io::{Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    path::{Path, PathBuf},
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use kvfleet_local_cluster::process::{Process, ResourceUsage};

use super::{
    request::{Operation, Template, TenantAuth},
    response,
};

/// A new group of members answers within seconds; this is for a machine that is busy with something else.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two questions whether it is there.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A system is at rest when it uses less than this share of one processor.
const IDLE_CPU_SHARE: f64 = 0.08;

/// Which system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum System {
    /// Ours.
    Kvfleet,
    /// etcd, 3.6 or newer.
    Etcd,
    /// An HTTP server that answers with 256 bytes and does nothing else: the most that any could reach.
    Bare,
}

impl System {
    /// As in `target/bench.json`.
    pub fn name(self) -> &'static str {
        match self {
            System::Kvfleet => "kvfleet",
            System::Etcd => "etcd",
            System::Bare => "bare",
        }
    }
}

/// A running system. Its processes end and its files go with this value.
pub struct Cluster {
    /// Which one.
    pub system: System,
    /// The members; the leader is one of them.
    pub members: Vec<Process>,
    /// Which of the members leads.
    pub leader: usize,
    /// The leader's data port.
    pub address: SocketAddr,
    /// The data port of the member of that number, if it leads.
    leader_port: Box<dyn Fn(usize) -> Option<u16>>,
    /// What a client shows; only kvfleet asks for one.
    pub token: String,
    /// Everything that it keeps. Dropped last.
    pub directory: TempDir,
}

impl Cluster {
    /// Members that were just started, as soon as their leader takes a request. `leads` gives the data port of the member of that number, if
    /// it leads; only kvfleet has a token.
    ///
    /// # Errors
    /// When they do not come up.
    pub fn from_members(
        system: System,
        members: Vec<Process>,
        directory: TempDir,
        token: String,
        leader_port: impl Fn(usize) -> Option<u16> + 'static,
    ) -> Result<Cluster> {
        let mut cluster = Cluster {
            system,
            members,
            leader: 0,
            address: (Ipv4Addr::LOCALHOST, 0).into(),
            leader_port: Box::new(leader_port),
            token,
            directory,
        };
        // The bare handler knows only reads.
        let operation = if system == System::Bare { Operation::Gets } else { Operation::Puts };
        let request = cluster.template(operation, 1);
        cluster.wait_for_leader("takes a request", |port| {
            send_request(port, request.clone().fill(0, &mut fastrand::Rng::new())).is_ok()
        })?;
        Ok(cluster)
    }

    /// Requests of this kind.
    pub fn template(&self, operation: Operation, keys: usize) -> Template {
        match self.system {
            System::Kvfleet | System::Bare => {
                let (name, token) = ("acme", self.token.as_str());
                Template::kvfleet(operation, &TenantAuth { name, token }, keys)
            }
            System::Etcd => Template::etcd(operation, keys),
        }
    }

    /// Turns to the member that leads now: on a busy machine leadership may have moved, and a follower would forward each request.
    ///
    /// # Errors
    /// When no leader is found in time.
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

    /// What each member has used so far, in their order.
    ///
    /// # Errors
    /// When one has ended.
    pub fn usage(&self) -> Result<Vec<ResourceUsage>> {
        self.members.iter().map(Process::usage).collect()
    }

    /// Waits until the system does next to nothing (what it has put off is done), 20 seconds at most. Returns whether it came to rest.
    ///
    /// # Errors
    /// When a member has ended.
    pub fn wait_idle(&self) -> Result<bool> {
        let cpu = || -> Result<f64> { Ok(self.usage()?.iter().map(|usage| usage.cpu).sum()) };
        let deadline = Instant::now() + Duration::from_secs(20);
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
}

/// A directory that goes with this value.
pub struct TempDir(PathBuf);

impl TempDir {
    /// A new one below `parent`.
    ///
    /// # Errors
    /// When it cannot be made.
    pub fn new(parent: &Path, name: &str) -> Result<TempDir> {
        // Several clusters of one system may run at once.
        static NEXT_ID: AtomicUsize = AtomicUsize::new(0);
        let number = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let path = parent.join(format!("kvbench-{}-{number}-{name}", std::process::id()));
        if path.exists() {
            fs::remove_dir_all(&path)?;
        }
        fs::create_dir_all(&path).with_context(|| format!("cannot make {}", path.display()))?;
        Ok(TempDir(path))
    }

    /// Where it is.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        // What cannot be removed is below target/, where `cargo clean` finds it.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Asks until there is an answer.
///
/// # Errors
/// When there is none in time or a member has ended; it names the end of the members' output.
pub fn poll_until<T>(what: &str, members: &mut [Process], poll: impl Fn() -> Option<T>) -> Result<T> {
    let started = Instant::now();
    loop {
        if let Some(value) = poll() {
            return Ok(value);
        }
        for member in members.iter_mut() {
            if let Some(status) = member.try_wait()? {
                bail!("{what}: a member has ended with {status}; its output is\n{}", member.log_tail());
            }
        }
        if started.elapsed() > STARTUP_TIMEOUT {
            bail!("{what}: not within {STARTUP_TIMEOUT:?}");
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// One request, as a whole, and the body of its answer.
///
/// # Errors
/// When no one is there, or the status is not 2xx.
pub fn send_request(port: u16, request: &[u8]) -> Result<Vec<u8>> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(1))?;
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    stream.write_all(request)?;
    let mut bytes = Vec::new();
    let mut chunk = [0; 4096];
    let parsed = loop {
        if let Some(parsed) = response::parse(&bytes)? {
            break parsed;
        }
        match stream.read(&mut chunk)? {
            0 => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            read => bytes.extend_from_slice(chunk.get(..read).unwrap_or_default()),
        }
    };
    let body = bytes.get(parsed.length - parsed.body..parsed.length).unwrap_or_default().to_vec();
    if !(200..300).contains(&parsed.status) {
        bail!("{}: {}", parsed.status, String::from_utf8_lossy(&body));
    }
    Ok(body)
}
