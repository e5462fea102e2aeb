//! Builds the command that runs a member with its network namespace, resource limits and clock.

use std::process::Command;

use super::{Fleet, Member, clocks};
use crate::process;

impl Fleet {
    /// Builds the member's command.
    pub(super) fn command(&self, index: usize, member: &Member) -> Command {
        // `setpriv`, `nsenter` and `prlimit` (all from util-linux) exec the next command, so the PID stays the same. `setpriv` ensures that
        // the member does not outlive the test, however the test ends.
        let mut command = process::command("setpriv");
        command.args(["--pdeathsig", "KILL"]);
        if let Some(cgroup) = &member.cgroup {
            cgroup.join(&mut command);
        }
        command.args(["nsenter", &format!("--net={}", self.network.namespace_path(index))]);
        if let Some(count) = self.spec.max_open_files {
            command.args(["prlimit", &format!("--nofile={count}:{count}")]);
        }
        command.arg(&member.binary.path);
        if self.spec.fake_clocks {
            command.envs(clocks::environment(&self.directory, index));
        }
        command
    }
}
