//! The member's side of one child: sends it scripts, and serves their commands.

use std::{
    io::{self, BufReader, ErrorKind},
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use kvfleet_redis::reply::Reply;

use super::{
    affinity,
    channel::{CHECK_INTERVAL, Channel, MakeRoom},
    frame::{self, Kind},
    memory::{ChildMemory, SMALL_BYTES},
    script::{CHUNK_NAME, Cancellation, Script, ScriptError, error_reply},
    size,
};

/// Further commands extend the CPU limit only if the script reads new rows, which also postpones its deadline.
const CREDITED_COMMANDS: u32 = 20_000;
/// A child's memory is measured again after its scripts have taken this long, or it has received this much.
const MEASURE_INTERVAL: Duration = Duration::from_millis(1);
const MEASURE_BYTES: usize = 32 << 10;
/// Queued statements run once they have this size, or after [`CHECK_INTERVAL`].
const QUEUE_BYTES: usize = 64 << 10;

/// Runs one command of a script. `None` aborts the script.
pub(super) type Call<'a> = &'a mut dyn FnMut(Vec<Bytes>) -> Option<Reply>;

pub(super) struct Sandbox {
    channel: BufReader<Channel>,
    disconnected: bool,
    /// Set while the child runs a script whose reply is known already.
    is_unwinding: bool,
    began: Instant,
    private_bytes: u64,
    /// The duration of the scripts since `private_bytes` was measured.
    unmeasured: Duration,
}

/// A command that the script does not wait for.
struct Statement {
    words: Vec<Bytes>,
    line: i64,
}

/// What a script does after the statements that it has sent.
enum Progress {
    Running,
    Calling(Vec<Bytes>),
    Ended(Reply),
    NotCompiled,
}

impl Sandbox {
    /// Starts a child, and waits until it is confined.
    pub(super) fn start(deadline: Instant, make_room: MakeRoom) -> Result<Self, ScriptError> {
        if !cfg!(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64"))) {
            return Err(ScriptError::Failed(
                "scripts need a member that runs on Linux, on amd64 or arm64".to_owned(),
            ));
        }
        let channel = Channel::open(deadline, make_room)
            .map_err(|error| ScriptError::Failed(format!("cannot start the process for scripts: {error}")))?;
        let mut sandbox = Self {
            channel: BufReader::new(channel),
            disconnected: false,
            is_unwinding: false,
            began: Instant::now(),
            private_bytes: SMALL_BYTES,
            unmeasured: MEASURE_INTERVAL,
        };
        sandbox.exchange(Kind::Ping, &Reply::Array(Vec::new()))?;
        Ok(sandbox)
    }

    /// Resets the limits for the next script.
    pub(super) fn begin(&mut self, deadline: Instant) {
        self.began = Instant::now();
        self.channel.get_mut().begin(deadline);
    }

    /// Updates [`Self::private_bytes`] after a script.
    pub(super) fn end(&mut self) {
        self.unmeasured += self.began.elapsed();
        let channel = self.channel.get_mut();
        if self.unmeasured >= MEASURE_INTERVAL || channel.sent >= MEASURE_BYTES {
            self.unmeasured = Duration::ZERO;
            channel.sent = 0;
            self.private_bytes = channel.process.private_bytes().unwrap_or(SMALL_BYTES);
        }
    }

    pub(super) fn private_bytes(&self) -> u64 {
        self.private_bytes
    }

    /// A child can regain neither its priority nor its memory.
    pub(super) fn is_reusable(&self) -> bool {
        let channel = self.channel.get_ref();
        !self.is_unwinding && !channel.low_priority && matches!(channel.memory, ChildMemory::Small)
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
        let first_deadline = channel.deadline;
        self.send(Kind::Run, &request)?;
        loop {
            let mut queue = Vec::new();
            let progress = self.advance(&mut queue);

            let channel = self.channel.get_mut();
            let commands = queue.len() as u32 + u32::from(matches!(progress, Ok(Progress::Calling(_))));
            let postponed_ms = channel.deadline.saturating_duration_since(first_deadline).as_millis() as u32;
            channel.commands = (channel.commands + commands).min(CREDITED_COMMANDS + 10 * postponed_ms);

            // The error of a statement precedes whatever the child has done since, even a crash.
            if let Some(error) = self.run_statements(script, queue, &progress, call)? {
                self.is_unwinding = !self.unwind(progress, &error).unwrap_or(false);
                return Ok(error);
            }
            let reply = match progress? {
                Progress::Ended(reply) => return Ok(reply),
                Progress::Calling(words) => Some(call(words).ok_or(ScriptError::Aborted)?),
                Progress::Running => None,
                Progress::NotCompiled => {
                    self.compile(script)?;
                    self.send(Kind::Run, &request)?;
                    None
                }
            };
            self.channel.get_mut().deadline = (cancellation.deadline)();
            if let Some(reply) = reply {
                self.send(Kind::Result, &reply)?;
            }
        }
    }

    /// Queues statements until the child waits for the member, or until they must run.
    fn advance(&mut self, queue: &mut Vec<Statement>) -> Result<Progress, ScriptError> {
        let until = Instant::now() + CHECK_INTERVAL;
        let mut bytes = 0;
        while bytes < QUEUE_BYTES && Instant::now() < until {
            if self.channel.buffer().is_empty() && !self.channel.get_ref().wait_for_input() {
                break;
            }
            let (kind, value) = self.receive()?;
            bytes += value.size();
            match (kind, value) {
                (Kind::Statement, Reply::Array(mut fields)) => match fields.pop() {
                    Some(Reply::Integer(line)) => queue.push(Statement {
                        words: words(fields)?,
                        line,
                    }),
                    _ => return Err(unexpected_frame()),
                },
                (Kind::Call, Reply::Array(fields)) => return words(fields).map(Progress::Calling),
                (Kind::Result, reply) => return Ok(Progress::Ended(reply)),
                (Kind::NotCompiled, _) => return Ok(Progress::NotCompiled),
                _ => return Err(unexpected_frame()),
            }
        }
        self.channel.get_mut().enforce_limits().map_err(|error| self.failure(&error))?;
        Ok(Progress::Running)
    }

    /// Runs statements until one fails, and returns the script's reply in that case.
    fn run_statements(
        &self,
        script: &Script,
        queue: Vec<Statement>,
        progress: &Result<Progress, ScriptError>,
        call: Call,
    ) -> Result<Option<Reply>, ScriptError> {
        // No limit is checked during a command, so the child must not run meanwhile.
        let Channel { process, memory, .. } = self.channel.get_ref();
        let is_waiting = matches!(progress, Ok(Progress::Calling(_) | Progress::Ended(_))) || matches!(memory, ChildMemory::Waiting);
        let must_stop = !queue.is_empty() && !is_waiting;
        if must_stop {
            process.set_stopped(true);
        }
        let mut error = None;
        for Statement { words, line } in queue {
            if let Reply::Error(message) = call(words).ok_or(ScriptError::Aborted)? {
                let location = format!("{CHUNK_NAME}:{line}");
                error = Some(error_reply(&message, script.sha.as_bytes(), location.as_bytes()));
                break;
            }
        }
        if must_stop {
            process.set_stopped(false);
        }
        Ok(error)
    }

    /// Lets a failed script end without running its commands, which saves the child. Returns whether it ended before it became slow.
    fn unwind(&mut self, mut progress: Result<Progress, ScriptError>, error: &Reply) -> Result<bool, ScriptError> {
        while self.is_reusable() {
            match progress? {
                Progress::Ended(_) | Progress::NotCompiled => return Ok(true),
                Progress::Calling(_) => self.send(Kind::Result, error)?,
                Progress::Running => {}
            }
            progress = self.advance(&mut Vec::new());
        }
        Ok(false)
    }

    fn exchange(&mut self, kind: Kind, value: &Reply) -> Result<(Kind, Reply), ScriptError> {
        self.send(kind, value)?;
        self.receive()
    }

    fn send(&mut self, kind: Kind, value: &Reply) -> Result<(), ScriptError> {
        match frame::write(self.channel.get_mut(), kind, value) {
            Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(self.failure(&error)),
            // A child that has exited may have sent the reason.
            _ => Ok(()),
        }
    }

    fn receive(&mut self) -> Result<(Kind, Reply), ScriptError> {
        match frame::read(&mut self.channel).map_err(|error| self.failure(&error))? {
            (Kind::Failure, Reply::Error(reason)) => {
                let reason = String::from_utf8_lossy(reason.get(..512).unwrap_or(&reason));
                Err(ScriptError::Failed(reason.into_owned()))
            }
            response => Ok(response),
        }
    }

    fn failure(&mut self, error: &io::Error) -> ScriptError {
        ScriptError::Failed(match error.kind() {
            ErrorKind::TimedOut => error.to_string(),
            ErrorKind::InvalidData => size::frame_exceeded(),
            _ => {
                self.disconnected = true;
                "the script's process crashed or was killed".to_owned()
            }
        })
    }
}

fn words(fields: Vec<Reply>) -> Result<Vec<Bytes>, ScriptError> {
    let words = fields.into_iter().map(|field| match field {
        Reply::Bulk(word) => Some(word),
        _ => None,
    });
    let words: Option<Vec<_>> = words.collect();
    words.filter(|words| !words.is_empty()).ok_or_else(unexpected_frame)
}

fn unexpected_frame() -> ScriptError {
    ScriptError::Failed("the script's process sent an unexpected message".to_owned())
}
