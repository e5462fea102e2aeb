//! What a member runs in: its network, its limits, its clock.

use std::process::Command;

use super::{Fleet, Member, clocks};

impl Fleet {
    /// The program of the member of this number in it, deaf to the variables of the shell that runs the tests.
    pub(super) fn command(&self, index: usize, member: &Member) -> Command {
        // `setpriv`, `nsenter` and `prlimit` (all of util-linux) become the program: the process id stays. The first sees to it that it
        // does not outlive the test, however that ends.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL"]);
        if let Some(cgroup) = &member.cgroup {
            // So does the shell, once its own id is written.
            command
                .args(["sh", "-c", r#"echo $$ > "$0" && exec "$@""#])
                .arg(cgroup.procs_file());
        }
        command.args(["nsenter", &format!("--net={}", self.network.namespace_path(index))]);
        if let Some(count) = self.spec.max_open_files {
            command.args(["prlimit", &format!("--nofile={count}:{count}")]);
        }
        command.arg(&member.binary.path);
        if self.spec.fake_clocks {
            command.envs(clocks::environment(&self.directory, index));
        }
        for (variable, _) in std::env::vars().filter(|(variable, _)| variable.starts_with("KVNODE_")) {
            command.env_remove(variable);
        }
        command
    }
}
