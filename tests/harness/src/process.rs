//! A child process under test, and its resource usage from `/proc`.

use std::{
    ffi::OsStr,
    fs::{self, OpenOptions},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};

use anyhow::{Context, Result};

use crate::wait;

/// Time for a killed process to exit, or for a terminated one to drain.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Unit of the times in `/proc/PID/stat` (`USER_HZ`), which is independent of the kernel's tick rate.
const TICKS_PER_SECOND: f64 = 100.0;

/// A child process that is killed on drop. If the thread is panicking, it then prints the tail of its log.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: PathBuf,
}

/// Resource usage of a process since its start.
#[derive(Clone, Copy, Debug, Default)]
pub struct ResourceUsage {
    /// CPU time in seconds.
    pub cpu: f64,
    /// Resident bytes, including mapped files.
    pub resident: u64,
    pub peak_resident: u64,
}

impl Process {
    /// Spawns `command` and appends its stdout and stderr to the file `log`.
    pub fn start(command: &mut Command, log: &Path) -> Result<Self> {
        let output = OpenOptions::new()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| log.display().to_string())?;
        Self::spawn(command.stdout(output.try_clone()?).stderr(output), log)
    }

    /// Spawns `command`, whose output the caller has redirected. `log` is the file for [`Process::log_tail`].
    pub fn spawn(command: &mut Command, log: &Path) -> Result<Self> {
        let child = command.stdin(Stdio::null()).spawn();
        let child = child.with_context(|| format!("cannot start {}", command.get_program().display()))?;
        Ok(Process {
            child,
            log: log.to_owned(),
        })
    }

    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal such as `TERM`, `STOP` or `CONT`.
    pub fn signal(&self, signal: &str) -> Result<()> {
        // The shell's builtin, because the program is not installed everywhere.
        let output = Command::new("sh").arg("-c").arg(format!("kill -{signal} {}", self.id())).output()?;
        anyhow::ensure!(
            output.status.success(),
            "kill -{signal}: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(())
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Sends SIGTERM and waits for the exit.
    pub fn terminate(&mut self) -> Result<ExitStatus> {
        self.signal("TERM")?;
        self.wait()
    }

    /// Fails with the tail of the log if the process has exited.
    pub fn ensure_running(&mut self) -> Result<()> {
        let Some(status) = self.try_wait()? else { return Ok(()) };
        anyhow::bail!("exited with {status}; {} ends with\n{}", self.log.display(), self.log_tail())
    }

    /// Waits up to `EXIT_TIMEOUT` for the process to exit.
    pub fn wait(&mut self) -> Result<ExitStatus> {
        let status = wait::blocking(EXIT_TIMEOUT, || self.try_wait().transpose());
        status.with_context(|| format!("process {} did not exit", self.id()))?
    }

    /// Returns the exit status if the process has exited.
    pub fn try_wait(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    pub fn log_tail(&self) -> String {
        tail(&self.log)
    }

    /// Returns the resource usage so far. Fails if the process has exited.
    pub fn usage(&self) -> Result<ResourceUsage> {
        usage(&self.id().to_string()).with_context(|| format!("the process has exited; see {}", self.log.display()))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Errors only mean that the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("--- tail of {}\n{}", self.log.display(), self.log_tail());
        }
    }
}

/// Returns the last 20 lines of a log.
pub(crate) fn tail(log: &Path) -> String {
    let text = fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines.get(lines.len().saturating_sub(20)..).unwrap_or_default().join("\n")
}

/// Returns a command that does not inherit the `KVNODE_*` variables of the current process.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (variable, _) in std::env::vars().filter(|(variable, _)| variable.starts_with("KVNODE_")) {
        command.env_remove(variable);
    }
    command
}

/// Returns the resource usage of the current process.
pub fn own_usage() -> Result<ResourceUsage> {
    usage("self")
}

fn usage(process: &str) -> Result<ResourceUsage> {
    let read = |file: &str| fs::read_to_string(format!("/proc/{process}/{file}"));
    let stat = read("stat")?;
    // Split after the command name, which may contain spaces. The next field is number 3, and fields 14 and 15 are user and system time.
    let (_, fields) = stat.rsplit_once(')').context("the stat line has no command name")?;
    let ticks = fields.split_whitespace().skip(11).take(2);
    let ticks: f64 = ticks.filter_map(|ticks| ticks.parse::<f64>().ok()).sum();
    let status = read("status")?;
    let bytes = |field: &'static str| -> Result<u64> {
        let kib = status.split_once(field).and_then(|(_, rest)| rest.split_whitespace().next());
        Ok(kib.context(field)?.parse::<u64>()? * 1024)
    };
    Ok(ResourceUsage {
        cpu: ticks / TICKS_PER_SECOND,
        resident: bytes("VmRSS:")?,
        peak_resident: bytes("VmHWM:")?,
    })
}

#[cfg(test)]
mod tests {
    use std::{hint::black_box, time::Instant};

    use super::*;

    #[test]
    fn usage_reports_cpu_time_and_memory() {
        let before = own_usage().unwrap();
        let deadline = Instant::now() + Duration::from_secs(20);
        let mut work = 0_u64;
        while own_usage().unwrap().cpu - before.cpu < 0.1 {
            assert!(Instant::now() < deadline, "no CPU time was recorded: {before:?}");
            for number in 0..1_000_000 {
                work = black_box(work.wrapping_add(number));
            }
        }
        assert!(before.resident > 1 << 20, "{before:?}");
    }

    #[test]
    fn process_is_killed_on_drop_and_its_output_is_logged() {
        let log = std::env::temp_dir().join(format!("kvfleet-process-{}", std::process::id()));
        let mut process = Process::start(Command::new("sh").args(["-c", "echo begun; exec sleep 600"]), &log).unwrap();
        let id = process.id();
        wait::blocking(EXIT_TIMEOUT, || (process.log_tail() == "begun").then_some(())).unwrap();
        assert!(process.try_wait().unwrap().is_none());
        process.usage().unwrap();
        drop(process);
        assert!(!Path::new(&format!("/proc/{id}")).exists());
        fs::remove_file(log).unwrap();
    }
}
