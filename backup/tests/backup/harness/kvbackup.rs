//! Runs `kvbackup`.

use std::{
    ffi::OsStr,
    fs,
    process::{Command, Stdio},
};

use anyhow::ensure;
use kvfleet_api::backup::STATUS_PATH;
use kvfleet_harness::{http, ports, process::Process};
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use super::{TIMEOUT, eventually};

/// A command line. It inherits no variable, so that no real credential or endpoint can reach it.
pub struct Kvbackup(Command);

/// The result of a command that has exited.
#[derive(Debug)]
pub struct Outcome {
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

impl Kvbackup {
    pub fn new(subcommand: &str) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kvbackup"));
        command.env_clear().arg(subcommand).stdin(Stdio::null());
        Kvbackup(command)
    }

    pub fn repository(self, location: impl AsRef<OsStr>) -> Self {
        self.arg("--repository").arg(location)
    }

    pub fn arg(self, argument: impl AsRef<OsStr>) -> Self {
        self.args([argument])
    }

    pub fn args(mut self, arguments: impl IntoIterator<Item = impl AsRef<OsStr>>) -> Self {
        self.0.args(arguments);
        self
    }

    pub fn env(mut self, name: &str, value: impl AsRef<OsStr>) -> Self {
        self.0.env(name, value);
        self
    }

    pub async fn output(self) -> Outcome {
        let mut command = tokio::process::Command::from(self.0);
        let output = tokio::time::timeout(TIMEOUT, command.kill_on_drop(true).output()).await;
        let output = output.unwrap_or_else(|_| panic!("{command:?} did not exit")).unwrap();
        Outcome {
            code: output.status.code(),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: String::from_utf8(output.stderr).unwrap(),
        }
    }

    /// Asserts that the command succeeds, and returns its stdout.
    pub async fn succeed(self) -> String {
        let outcome = self.output().await;
        assert_eq!(outcome.code, Some(0), "{}{}", outcome.stdout, outcome.stderr);
        outcome.stdout
    }

    /// Asserts the exit code, and returns the command's stderr.
    pub async fn fail(self, code: u8) -> String {
        let outcome = self.output().await;
        assert_eq!(outcome.code, Some(code.into()), "{}{}", outcome.stdout, outcome.stderr);
        outcome.stderr
    }

    /// Starts the command in the background, with a status server.
    pub fn spawn(mut self) -> Running {
        let directory = TempDir::with_prefix("kvbackup-log-").unwrap();
        let port = ports::find_free(1).unwrap();
        self.0.arg(format!("--status-address=127.0.0.1:{port}"));
        Running {
            process: Process::start(&mut self.0, &directory.path().join("log")).unwrap(),
            port,
            directory,
        }
    }
}

/// A command in the background. Dropping it sends SIGKILL.
pub struct Running {
    pub process: Process,
    port: u16,
    directory: TempDir,
}

impl Running {
    /// Returns the status, which is an `AgentStatus` or a `RestoreReport`.
    pub fn status<T: DeserializeOwned>(&self) -> anyhow::Result<T> {
        let body = http::get(([127, 0, 0, 1], self.port).into(), STATUS_PATH)?;
        Ok(serde_json::from_str(&body)?)
    }

    /// Returns the first status that satisfies `condition`.
    pub async fn wait_for<T: DeserializeOwned + std::fmt::Debug>(&self, condition: impl Fn(&T) -> bool) -> T {
        eventually(async || {
            let status = self.status()?;
            ensure!(condition(&status), "the status is {status:?}");
            Ok(status)
        })
        .await
    }

    /// Returns stdout and stderr so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }

    /// Sends SIGTERM, and returns the exit code.
    pub fn terminate(&mut self) -> Option<i32> {
        self.process.terminate().unwrap().code()
    }
}
