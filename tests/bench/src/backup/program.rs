//! Runs `kvbackup` against a cluster, and measures its duration and peak memory.

use std::{
    fmt,
    path::PathBuf,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use kvfleet_harness::{cluster::Port, group::GroupConfig, process::Process};

use super::options::BackupOptions;
use crate::cluster::Cluster;

pub(super) struct Kvbackup {
    options: BackupOptions,
    binary: PathBuf,
    directory: PathBuf,
    cluster_id: String,
    admin_ports: Vec<u16>,
}

pub(super) struct Run {
    pub(super) process: Process,
    started: Instant,
}

pub(super) struct Cost {
    pub(super) seconds: f64,
    peak_kib: u64,
}

impl fmt::Display for Cost {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:.1} s, at most {} MiB", self.seconds, self.peak_kib >> 10)
    }
}

impl Kvbackup {
    pub(super) fn new(options: &BackupOptions, cluster: &Cluster, group: &GroupConfig) -> Result<Self> {
        let default = std::env::current_exe()?.with_file_name("kvbackup");
        Ok(Kvbackup {
            options: options.clone(),
            binary: options.kvbackup.clone().unwrap_or(default),
            directory: group.directory.clone(),
            cluster_id: group.id.clone(),
            admin_ports: cluster.data_ports.iter().map(|port| port + Port::Admin as u16).collect(),
        })
    }

    fn command(&self, name: &str, role: Option<&str>) -> Command {
        let mut command = Command::new(&self.binary);
        let local = self.directory.join("repository").display().to_string();
        command.args([name, "--repository", self.options.repository.as_ref().unwrap_or(&local)]);
        if let Some(role) = role {
            command.args(self.admin_ports.iter().map(|port| format!("--member=127.0.0.1:{port}")));
            command.arg("--certs").arg(self.directory.join("certs").join(role));
        }
        command
    }

    fn reader(&self, name: &str, role: Option<&str>) -> Command {
        let mut command = self.command(name, role);
        command.args(["--tenant=acme", "--cluster-id", &self.cluster_id]);
        command.args(self.options.identity.iter().map(|file| format!("--identity={}", file.display())));
        command.env("TMPDIR", &self.directory);
        command
    }

    fn start(&self, mut command: Command) -> Result<Run> {
        let process = Process::start(&mut command, &self.directory.join("kvbackup.log"))?;
        let started = Instant::now();
        Ok(Run { process, started })
    }

    pub(super) fn agent(&self, arguments: &[&str]) -> Result<Run> {
        let mut command = self.command("run", Some("backup"));
        command.args(arguments);
        command.args(self.options.recipient.iter().map(|key| format!("--recipient={key}")));
        self.start(command)
    }

    /// Restores `acme` in place.
    pub(super) fn restore(&self) -> Result<Run> {
        let mut command = self.reader("restore", Some("transfer"));
        command.args(["--overwrite", &self.cluster_id]);
        self.start(command)
    }

    /// Returns the lines of `acme` at its newest recovery point.
    pub(super) fn export(&self) -> Result<String> {
        let output = self.reader("export", None).output()?;
        ensure!(
            output.status.success(),
            "kvbackup export: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(String::from_utf8(output.stdout)?)
    }
}

impl Run {
    /// Whether the process is still running. Fails if it has failed.
    pub(super) fn is_running(&mut self) -> Result<bool> {
        let status = self.process.try_wait()?;
        ensure!(
            status.is_none_or(|status| status.success()),
            "kvbackup failed:\n{}",
            self.process.log_tail()
        );
        Ok(status.is_none())
    }

    pub(super) fn wait(mut self) -> Result<Cost> {
        let mut peak_kib = None;
        while self.is_running()? {
            peak_kib = self.process.usage().ok().map(|usage| usage.peak_resident >> 10).or(peak_kib);
            thread::sleep(Duration::from_millis(20));
        }
        Ok(Cost {
            seconds: self.started.elapsed().as_secs_f64(),
            peak_kib: peak_kib.context("kvbackup exited before its memory was read")?,
        })
    }
}
