//! Starts, measures, kills and reaps child processes.

use std::{
    fs,
    io::{self, PipeReader, PipeWriter},
    os::unix::process::CommandExt,
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Sender},
    thread,
    time::Duration,
};

use kvfleet_sync::locked::Locked;
use rustix::process::{Pid, Signal, getpriority_process, kill_process, setpriority_process};

use super::size;

/// Added to the nice value of a slow script. Beside busy processes, an unoptimized build would miss its deadlines with more than 1.
const NICE: i32 = if cfg!(debug_assertions) { 1 } else { 10 };

type Job = Box<dyn FnOnce() + Send>;

/// Returns the queue of the thread that starts and reaps all children. It holds at most one job per child.
///
/// The kernel sends the parent-death signal when the *thread* that started a child exits, so this thread never does.
fn supervisor() -> io::Result<Sender<Job>> {
    static QUEUE: Locked<Option<Sender<Job>>> = Locked::new(None);
    let mut queue = QUEUE.lock();
    if let Some(sender) = &*queue {
        return Ok(sender.clone());
    }
    let (sender, jobs) = mpsc::channel::<Job>();
    thread::Builder::new()
        .name("lua-supervisor".to_owned())
        .spawn(move || jobs.into_iter().for_each(|job| job()))?;
    Ok(queue.insert(sender).clone())
}

/// A running `kvnode lua`. Dropping it kills the process without blocking.
pub(super) struct ChildProcess {
    pub(super) pid: Pid,
    child: Option<Child>,
    supervisor: Sender<Job>,
}

impl ChildProcess {
    pub(super) fn start(input: PipeReader, output: PipeWriter) -> io::Result<Self> {
        // This path names the running executable even after its file was replaced.
        let mut command = Command::new("/proc/self/exe");
        // In its own process group, the child does not receive the terminal's Ctrl-C while the member drains.
        command.arg0("kvnode").arg("lua").process_group(0).env_clear();
        // By default the allocator maps 1 GiB before `main`, which the child's data limit could not take back.
        command.env("MIMALLOC_ARENA_RESERVE", "64MiB");
        command.env(size::VARIABLE, size::max_bytes().to_string());
        command.stdin(input).stdout(output).stderr(Stdio::null());
        let supervisor = supervisor()?;
        let (sender, started) = mpsc::channel();
        // The receiver outlives the job, and reports a job that was dropped.
        let _ = supervisor.send(Box::new(move || drop(sender.send(command.spawn()))));
        let child = started.recv().map_err(io::Error::other)??;
        Ok(Self {
            pid: Pid::from_child(&child),
            child: Some(child),
            supervisor,
        })
    }

    /// Returns the CPU time used so far, or `None` if `/proc` hides the process.
    pub(super) fn cpu_time(&self) -> Option<Duration> {
        let read = |file| fs::read_to_string(format!("/proc/{}/{file}", self.pid.as_raw_nonzero())).ok();
        let nanoseconds = read("schedstat").and_then(|text| text.split(' ').next()?.parse().ok());
        if let Some(nanoseconds @ 1..) = nanoseconds {
            return Some(Duration::from_nanos(nanoseconds));
        }
        // A kernel without scheduler statistics still reports user and system time, in ticks of 10 ms.
        let stat = read("stat")?;
        let fields = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(2);
        fields.map(|ticks| Some(Duration::from_millis(ticks.parse().ok()?) * 10)).sum()
    }

    /// Returns the resident memory that the child does not share with the member, or `None` if `/proc` hides the process.
    pub(super) fn private_bytes(&self) -> Option<u64> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid.as_raw_nonzero())).ok()?;
        let kibibytes: u64 = status.split_once("RssAnon:")?.1.split_whitespace().next()?.parse().ok()?;
        Some(kibibytes << 10)
    }

    pub(super) fn set_stopped(&self, is_stopped: bool) {
        // This fails only if the process is gone, which the next read reports.
        let _ = kill_process(self.pid, if is_stopped { Signal::STOP } else { Signal::CONT });
    }

    /// Lowers the priority. An unprivileged member cannot raise it again.
    pub(super) fn lower_priority(&self) {
        // On failure the script keeps its priority, and the CPU limit still ends it.
        let _ = getpriority_process(Some(self.pid)).and_then(|nice| setpriority_process(Some(self.pid), nice + NICE));
    }
}

impl Drop for ChildProcess {
    fn drop(&mut self) {
        // Killing and waiting fail only if the process is gone, and the supervisor never exits.
        let _ = kill_process(self.pid, Signal::KILL);
        if let Some(mut child) = self.child.take() {
            let _ = self.supervisor.send(Box::new(move || drop(child.wait())));
        }
    }
}
