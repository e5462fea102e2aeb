//! The member's side of one child: sends it scripts, serves their commands and enforces the time limits.

use std::{
    io::{self, BufReader, ErrorKind, Read, Write},
    os::unix::net::UnixStream,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use kvfleet_redis::reply::Reply;

use super::{
    affinity,
    frame::{self, Kind},
    memory::ChildMemory,
    process::ChildProcess,
    script::{Cancellation, Script, ScriptError},
    size,
};

/// CPU time after which a script is killed.
const CPU_LIMIT: Duration = Duration::from_secs(1);
/// Added to the limit for each command, because passing it to the member takes CPU time that the script would not use in Redis.
const CPU_PER_COMMAND: Duration = Duration::from_micros(100);
/// Further commands get that credit only if the script reads new rows, which also postpones its deadline.
const CREDITED_COMMANDS: u32 = 20_000;
/// CPU time after which a script runs at a lower priority. Each command adds a fifth of its credit.
const SLOW_SCRIPT: Duration = Duration::from_millis(5);
/// Time between two readings of a child's CPU time. A script that ends sooner causes none.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// Runs one command of a script. `None` aborts the script.
pub(super) type Call<'a> = &'a mut dyn FnMut(Vec<Bytes>) -> Option<Reply>;

pub(super) struct Sandbox {
    channel: BufReader<Channel>,
    disconnected: bool,
}

impl Sandbox {
    /// Starts a child, and waits until it is confined.
    pub(super) fn start(deadline: Instant) -> Result<Self, ScriptError> {
        if !cfg!(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64"))) {
            return Err(ScriptError::Failed(
                "scripts need a member that runs on Linux, on amd64 or arm64".to_owned(),
            ));
        }
        let channel =
            Channel::open(deadline).map_err(|error| ScriptError::Failed(format!("cannot start the process for scripts: {error}")))?;
        let mut sandbox = Self {
            channel: BufReader::new(channel),
            disconnected: false,
        };
        sandbox.exchange(Kind::Ping, &Reply::Array(Vec::new()))?;
        Ok(sandbox)
    }

    /// Resets the limits for the next script.
    pub(super) fn begin(&mut self, deadline: Instant) {
        let channel = self.channel.get_mut();
        channel.deadline = deadline;
        channel.checked = Instant::now();
        channel.cpu_baseline = None;
        channel.commands = 0;
        channel.is_killed = None;
    }

    /// A child can regain neither its priority nor its memory.
    pub(super) fn is_reusable(&self) -> bool {
        let channel = self.channel.get_ref();
        !channel.low_priority && matches!(channel.memory, ChildMemory::Small)
    }

    /// Whether the child ended with no sign of having begun the script, so that another child can run it.
    pub(super) fn ended_while_idle(&self) -> bool {
        self.disconnected && self.channel.get_ref().commands == 0 && self.is_reusable()
    }

    pub(super) fn compile(&mut self, script: &Script) -> Result<(), ScriptError> {
        let request = Reply::Array(vec![Reply::bulk(script.sha.clone()), Reply::Bulk(script.source.clone())]);
        match self.exchange(Kind::Compile, &request)? {
            (Kind::Result, Reply::Nil) => Ok(()),
            (Kind::Result, error @ Reply::Error(_)) => Err(ScriptError::Compile(error)),
            _ => Err(unexpected_frame()),
        }
    }

    pub(super) fn run(
        &mut self,
        script: &Script,
        keys: &[Bytes],
        arguments: &[Bytes],
        cancellation: &Cancellation,
        call: Call,
    ) -> Result<Reply, ScriptError> {
        let channel = self.channel.get_mut();
        channel.is_killed = Some(Arc::clone(&cancellation.is_killed));
        affinity::share_cpu(channel.process.pid);
        let list = |items: &[Bytes]| Reply::Array(items.iter().cloned().map(Reply::Bulk).collect());
        let request = Reply::Array(vec![Reply::bulk(script.sha.clone()), list(keys), list(arguments)]);
        let mut response = self.exchange(Kind::Run, &request)?;
        if response.0 == Kind::NotCompiled {
            self.compile(script)?;
            response = self.exchange(Kind::Run, &request)?;
        }
        let first_deadline = self.channel.get_ref().deadline;
        loop {
            let command = match response {
                (Kind::Result, reply) => return Ok(reply),
                (Kind::Call, Reply::Array(words)) if !words.is_empty() => words.into_iter().map(|word| match word {
                    Reply::Bulk(word) => Ok(word),
                    _ => Err(unexpected_frame()),
                }),
                _ => return Err(unexpected_frame()),
            };
            let channel = self.channel.get_mut();
            let postponed_ms = channel.deadline.saturating_duration_since(first_deadline).as_millis() as u32;
            channel.commands = (channel.commands + 1).min(CREDITED_COMMANDS + 10 * postponed_ms);
            let reply = call(command.collect::<Result<_, _>>()?).ok_or(ScriptError::Aborted)?;
            channel.deadline = (cancellation.deadline)();
            response = self.exchange(Kind::Result, &reply)?;
        }
    }

    fn exchange(&mut self, kind: Kind, value: &Reply) -> Result<(Kind, Reply), ScriptError> {
        let response = match frame::write(self.channel.get_mut(), kind, value) {
            Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error),
            // A child that has exited may have sent the reason.
            _ => frame::read(&mut self.channel),
        };
        Err(ScriptError::Failed(match response {
            Ok((Kind::Failure, Reply::Error(reason))) => String::from_utf8_lossy(reason.get(..512).unwrap_or(&reason)).into_owned(),
            Ok(response) => return Ok(response),
            Err(error) if error.kind() == ErrorKind::TimedOut => error.to_string(),
            Err(error) if error.kind() == ErrorKind::InvalidData => size::frame_exceeded(),
            Err(_) => {
                self.disconnected = true;
                "the script's process crashed or was killed".to_owned()
            }
        }))
    }
}

fn unexpected_frame() -> ScriptError {
    ScriptError::Failed("the script's process sent an unexpected message".to_owned())
}

/// The byte streams to and from a child. Reads and writes fail with `TimedOut` once the script exceeds a time limit.
///
/// Unlike pipes, sockets have timeouts, which saves a `poll` per message. On a single pair, each read would wake the peer.
struct Channel {
    process: ChildProcess,
    memory: ChildMemory,
    requests: UnixStream,
    responses: UnixStream,
    deadline: Instant,
    is_killed: Option<Arc<AtomicBool>>,
    checked: Instant,
    /// The child's CPU time at the first check of this script.
    cpu_baseline: Option<Duration>,
    /// The credited commands of this script.
    commands: u32,
    low_priority: bool,
}

impl Channel {
    fn open(deadline: Instant) -> io::Result<Self> {
        let (requests, input) = UnixStream::pair()?;
        let (responses, output) = UnixStream::pair()?;
        requests.set_write_timeout(Some(CHECK_INTERVAL))?;
        responses.set_read_timeout(Some(CHECK_INTERVAL))?;
        Ok(Self {
            process: ChildProcess::start(input, output)?,
            memory: ChildMemory::default(),
            requests,
            responses,
            deadline,
            is_killed: None,
            // The CPU time of the start does not count, or a slow processor would replace every new child.
            checked: deadline,
            cpu_baseline: None,
            commands: 0,
            low_priority: false,
        })
    }

    fn enforce_limits(&mut self) -> io::Result<()> {
        let exceeded = |limit| {
            Err(io::Error::new(
                ErrorKind::TimedOut,
                format!("the script exceeded {limit}: do less work in one script, for example with the library's batch size"),
            ))
        };
        if self.is_killed.as_ref().is_some_and(|is_killed| is_killed.load(Relaxed)) {
            return Err(io::Error::new(ErrorKind::TimedOut, "the script was killed"));
        }
        let now = Instant::now();
        if now >= self.deadline && matches!(self.memory, ChildMemory::Waiting) {
            return exceeded("the request timeout while other tenants' scripts held the memory");
        }
        if now >= self.deadline {
            return exceeded("the request timeout");
        }
        if now < self.checked + CHECK_INTERVAL {
            return Ok(());
        }
        self.checked = now;
        self.memory.check(&self.process);
        let Some(total) = self.process.cpu_time() else { return Ok(()) };
        let used = total.saturating_sub(*self.cpu_baseline.get_or_insert(total));
        if used >= SLOW_SCRIPT + self.commands * CPU_PER_COMMAND / 5 && !self.low_priority {
            self.low_priority = true;
            // On a busy CPU, a child with a lower priority would hardly run.
            affinity::release_both(self.process.pid);
            self.process.lower_priority();
        }
        if used >= CPU_LIMIT + self.commands * CPU_PER_COMMAND {
            exceeded("1 s of CPU time")
        } else {
            Ok(())
        }
    }

    fn transfer(&mut self, mut attempt: impl FnMut(&mut Self) -> io::Result<usize>) -> io::Result<usize> {
        loop {
            self.enforce_limits()?;
            match attempt(self) {
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                result => return result,
            }
        }
    }
}

impl Read for Channel {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.transfer(|channel| channel.responses.read(buffer))
    }
}

impl Write for Channel {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.transfer(|channel| channel.requests.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
