//! Runs a process outside a fleet with the memory and CPU limits of a container.

use std::{path::Path, process::Command};

use anyhow::Result;

use super::{cgroup::MemoryCgroup, cleanup};
use crate::process;

/// A memory limit and a single CPU. Drop it after its processes.
#[derive(Debug)]
pub struct Container {
    cgroup: MemoryCgroup,
    cpu: usize,
}

impl Container {
    /// Creates the cgroup, which requires root. `name` must be unique in this process.
    pub fn new(name: &str, memory_bytes: u64, cpu: usize) -> Result<Self> {
        cleanup::remove_orphan_cgroups();
        let name = format!("{}{:x}-{name}", cleanup::PREFIX, std::process::id());
        let cgroup = MemoryCgroup::new(&name, memory_bytes)?;
        Ok(Container { cgroup, cpu })
    }

    /// Returns a command that applies both limits and then execs `program`. The process is killed when the thread that spawns it exits.
    pub fn command(&self, program: &Path) -> Command {
        let mut command = process::command("setpriv");
        command.args(["--pdeathsig", "KILL"]);
        self.cgroup.join(&mut command);
        command.args(["taskset", "--cpu-list", &self.cpu.to_string()]).arg(program);
        command
    }
}
