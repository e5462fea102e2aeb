//! Transfers bytes to and from a child, and enforces its limits while the member waits for it.

use std::{
    io::{self, ErrorKind, PipeReader, PipeWriter, Read, Write},
    os::fd::AsFd,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use rustix::event::{PollFd, PollFlags, poll};

use super::{affinity, memory::ChildMemory, process::ChildProcess};

/// CPU time after which a script is killed.
const CPU_LIMIT: Duration = Duration::from_secs(1);
/// Added to the limit for each command, because passing it to the member takes CPU time that the script would not use in Redis.
const CPU_PER_COMMAND: Duration = Duration::from_micros(100);
/// CPU time after which a script runs at a lower priority. Each command adds a fifth of its credit.
const SLOW_SCRIPT: Duration = Duration::from_millis(5);
/// Time between two readings of a child's CPU time. A script that ends sooner causes none.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// Waits for a pipe, for [`CHECK_INTERVAL`] at most. A closed pipe is ready.
fn is_ready(pipe: &impl AsFd, events: PollFlags) -> bool {
    let timeout = CHECK_INTERVAL.try_into().unwrap_or_default();
    poll(&mut [PollFd::new(pipe, events)], Some(&timeout)) == Ok(1)
}

/// Ends the idle children that no longer fit.
pub(super) type MakeRoom = Box<dyn Fn() + Send>;

/// The pipes to and from a child. Reads and writes fail with `TimedOut` once the script exceeds a time limit.
pub(super) struct Channel {
    pub(super) process: ChildProcess,
    pub(super) memory: ChildMemory,
    make_room: MakeRoom,
    /// The bytes written to the child, since the caller has last reset this.
    pub(super) sent: usize,
    requests: PipeWriter,
    responses: PipeReader,
    pub(super) deadline: Instant,
    pub(super) is_killed: Option<Arc<AtomicBool>>,
    checked: Instant,
    /// The child's CPU time at the first check of this script.
    cpu_baseline: Option<Duration>,
    /// The credited commands of this script.
    pub(super) commands: u32,
    pub(super) low_priority: bool,
}

impl Channel {
    pub(super) fn open(deadline: Instant, make_room: MakeRoom) -> io::Result<Self> {
        let (input, requests) = io::pipe()?;
        let (responses, output) = io::pipe()?;
        rustix::io::ioctl_fionbio(&requests, true)?;
        rustix::io::ioctl_fionbio(&responses, true)?;
        Ok(Self {
            process: ChildProcess::start(input, output)?,
            memory: ChildMemory::default(),
            make_room,
            sent: 0,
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

    /// Resets the limits for the next script.
    pub(super) fn begin(&mut self, deadline: Instant) {
        self.deadline = deadline;
        self.checked = Instant::now();
        self.cpu_baseline = None;
        self.commands = 0;
        self.is_killed = None;
    }

    /// Returns `false` if the child sends nothing within [`CHECK_INTERVAL`].
    pub(super) fn wait_for_input(&self) -> bool {
        is_ready(&self.responses, PollFlags::IN)
    }

    pub(super) fn enforce_limits(&mut self) -> io::Result<()> {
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
        self.memory.check(&self.process, &self.make_room);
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

    fn transfer<P: AsFd>(
        &mut self,
        pipe: impl Fn(&Self) -> &P,
        events: PollFlags,
        mut attempt: impl FnMut(&P) -> io::Result<usize>,
    ) -> io::Result<usize> {
        loop {
            self.enforce_limits()?;
            match attempt(pipe(self)) {
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => is_ready(pipe(self), events),
                result => return result,
            };
        }
    }
}

impl Read for Channel {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.transfer(|channel| &channel.responses, PollFlags::IN, |mut pipe| pipe.read(buffer))
    }
}

impl Write for Channel {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.transfer(|channel| &channel.requests, PollFlags::OUT, |mut pipe| pipe.write(bytes))?;
        self.sent += written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
