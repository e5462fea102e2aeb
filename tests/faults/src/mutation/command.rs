//! Runs a command with a timeout.

use std::{
    fs,
    os::unix::process::CommandExt,
    process::{Command, ExitStatus, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub struct Finished {
    /// `None` if the command timed out.
    pub status: Option<ExitStatus>,
    /// Standard output and standard error.
    pub output: String,
}

pub fn run(command: &mut Command, timeout: Duration) -> Result<Finished> {
    // A pipe would stay open as long as any process that a test left behind.
    let (file, path) = tempfile::NamedTempFile::new()?.into_parts();
    // Use a new process group, so that a hung command can be killed with all its children.
    command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).process_group(0);
    let mut child = command
        .spawn()
        .with_context(|| format!("cannot start {}", command.get_program().display()))?;
    let deadline = Instant::now() + timeout;
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break Some(status);
        }
        if Instant::now() > deadline {
            Command::new("sh")
                .args(["-c", &format!("kill -s KILL -- -{}", child.id())])
                .status()?;
            child.wait()?;
            break None;
        }
        thread::sleep(POLL_INTERVAL);
    };

    let output = String::from_utf8_lossy(&fs::read(path)?).into_owned();
    Ok(Finished { status, output })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hung_command_is_killed_with_its_children() {
        let result = run(
            Command::new("sh").args(["-c", "sleep 600 & echo $!; wait"]),
            Duration::from_millis(500),
        )
        .unwrap();
        assert!(result.status.is_none());
        let has_exited = || {
            let state = fs::read_to_string(format!("/proc/{}/stat", result.output.trim())).unwrap_or_default();
            state.is_empty() || state.contains(") Z ")
        };
        let deadline = Instant::now() + Duration::from_secs(20);
        while !has_exited() {
            assert!(Instant::now() < deadline, "the child is still running");
            thread::sleep(POLL_INTERVAL);
        }
    }
}
