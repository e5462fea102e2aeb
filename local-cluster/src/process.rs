//! One process under test or under load, and what the kernel says that it has used.

use std::{
    fs::{self, OpenOptions},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};

/// How long the kernel may take to end a killed process, and a terminated one to drain.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Of `/proc/PID/stat`: what Linux has told every program for thirty years, whatever the kernel's own tick is.
const TICKS_PER_SECOND: f64 = 100.0;

/// A process; killed when dropped.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: PathBuf,
}

/// What a process has used since it began.
#[derive(Clone, Copy, Debug, Default)]
pub struct ResourceUsage {
    /// Processor time in seconds.
    pub cpu: f64,
    /// Bytes resident, mapped files among them.
    pub resident: u64,
}

impl Process {
    /// Starts it. Its output is added to the file `log`.
    ///
    /// # Errors
    /// When the program or the file cannot be opened.
    pub fn start(command: &mut Command, log: &Path) -> Result<Self> {
        let output = OpenOptions::new()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| log.display().to_string())?;
        let child = command
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()
            .with_context(|| format!("cannot start {}", command.get_program().display()))?;
        Ok(Process {
            child,
            log: log.to_owned(),
        })
    }

    /// Its id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal (`TERM`, `STOP`, `CONT`, …).
    ///
    /// # Errors
    /// When it is gone.
    pub fn signal(&self, signal: &str) -> Result<()> {
        let output = Command::new("kill").arg(format!("-{signal}")).arg(self.id().to_string()).output()?;
        anyhow::ensure!(
            output.status.success(),
            "kill -{signal}: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(())
    }

    /// SIGKILL, and waits until it is gone.
    ///
    /// # Errors
    /// When it does not go.
    pub fn kill(mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Waits for its end.
    ///
    /// # Errors
    /// When it does not end.
    pub fn wait(mut self) -> Result<ExitStatus> {
        let started = Instant::now();
        while started.elapsed() < EXIT_TIMEOUT {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        bail!("process {} has not ended within {EXIT_TIMEOUT:?}", self.id())
    }

    /// How it ended, if it has.
    ///
    /// # Errors
    /// When it is no child of ours.
    pub fn try_wait(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// The last lines of its output.
    pub fn log_tail(&self) -> String {
        let text = fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        lines.get(lines.len().saturating_sub(10)..).unwrap_or_default().join("\n")
    }

    /// What it has used so far.
    ///
    /// # Errors
    /// When it has ended.
    pub fn usage(&self) -> Result<ResourceUsage> {
        usage(&self.id().to_string()).with_context(|| format!("{} is not there any more", self.log.display()))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail when it has ended, which is what they are for.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// What this process has used.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn own_usage() -> Result<ResourceUsage> {
    usage("self")
}

fn usage(process: &str) -> Result<ResourceUsage> {
    let read = |file: &str| fs::read_to_string(format!("/proc/{process}/{file}"));
    let stat = read("stat")?;
    // The name may hold spaces; what follows it does not. Fields 14 and 15 are user and system time, and the state is field 3.
    let (_, fields) = stat.rsplit_once(')').context("a stat line has a name")?;
    let ticks = fields.split_whitespace().skip(11).take(2);
    let ticks: f64 = ticks.filter_map(|ticks| ticks.parse::<f64>().ok()).sum();
    let status = read("status")?;
    let resident = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib: u64 = resident.and_then(|rest| rest.split_whitespace().next()).context("VmRSS")?.parse()?;
    Ok(ResourceUsage {
        cpu: ticks / TICKS_PER_SECOND,
        resident: kib * 1024,
    })
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;

    use super::*;

    #[test]
    fn usage_reports_cpu_time_and_memory() {
        let before = own_usage().unwrap();
        let deadline = Instant::now() + Duration::from_secs(20);
        let mut work = 0_u64;
        while own_usage().unwrap().cpu - before.cpu < 0.1 {
            assert!(Instant::now() < deadline, "no processor time seen: {before:?}");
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
        let deadline = Instant::now() + EXIT_TIMEOUT;
        while process.log_tail() != "begun" {
            assert!(Instant::now() < deadline, "{}", process.log_tail());
            std::thread::sleep(Duration::from_millis(5));
        }
        assert!(process.try_wait().unwrap().is_none());
        process.usage().unwrap();
        drop(process);
        assert!(!Path::new(&format!("/proc/{id}")).exists());
        fs::remove_file(log).unwrap();
    }
}
