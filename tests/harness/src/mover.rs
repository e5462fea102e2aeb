//! A `kvbackup move` process. Its log is read from a socket, so that a caller can act between two steps that are a millisecond apart.

use std::{
    fs::{File, OpenOptions},
    io::{BufRead, BufReader, Write},
    os::{fd::OwnedFd, unix::net::UnixStream},
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};

use crate::process::Process;

/// The steps that the mover logs, in order.
pub const STEPS: [&str; 8] = ["begin", "stage", "copy", "freeze", "seal", "leave", "commit", "finish"];
/// Allows for the copy of a large tenant.
const STEP_TIMEOUT: Duration = Duration::from_secs(600);

/// The process is killed on drop. All methods block.
pub struct Mover {
    process: Process,
    stderr: BufReader<UnixStream>,
    log: File,
    last_line: String,
}

impl Mover {
    /// Starts the command. The lines that are read from it are appended to `log`.
    pub(crate) fn start(mut command: Command, log: &Path) -> Result<Self> {
        let (reader, writer) = UnixStream::pair()?;
        reader.set_read_timeout(Some(STEP_TIMEOUT))?;
        Ok(Mover {
            process: Process::spawn(command.stdout(Stdio::null()).stderr(OwnedFd::from(writer)), log)?,
            stderr: BufReader::new(reader),
            log: OpenOptions::new().create(true).append(true).open(log)?,
            last_line: String::new(),
        })
    }

    /// Waits until the mover next logs `step`. Fails if it exits first.
    pub fn wait_for(&mut self, step: &str) -> Result<()> {
        ensure!(self.read_until(Some(step))?, "the mover exited before {step}: {}", self.last_line);
        Ok(())
    }

    /// Waits for the exit. A failure has the last line of the log.
    pub fn finish(mut self) -> Result<()> {
        self.read_until(None)?;
        let status = self.process.wait()?;
        ensure!(status.success(), "the mover exited with {status}: {}", self.last_line);
        Ok(())
    }

    /// Sends SIGKILL, and returns the last step that the mover has logged since [`Mover::wait_for`].
    pub fn kill(mut self) -> Result<Option<&'static str>> {
        self.process.kill()?;
        let rest = std::io::read_to_string(self.stderr)?;
        writeln!(self.log, "{rest}--- killed")?;
        Ok(rest.lines().rev().find_map(step_of))
    }

    /// Returns false at the end of the log.
    fn read_until(&mut self, step: Option<&str>) -> Result<bool> {
        let started = Instant::now();
        for line in (&mut self.stderr).lines() {
            self.last_line = line.with_context(|| format!("the mover is silent after: {}", self.last_line))?;
            writeln!(self.log, "{}", self.last_line)?;
            if step.is_some() && step_of(&self.last_line) == step {
                return Ok(true);
            }
            ensure!(started.elapsed() < STEP_TIMEOUT, "the mover timed out: {}", self.last_line);
        }
        Ok(false)
    }
}

fn step_of(line: &str) -> Option<&'static str> {
    let name = line.split(' ').find_map(|field| field.strip_prefix("step="))?;
    STEPS.into_iter().find(|step| *step == name)
}
