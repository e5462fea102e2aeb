//! Controls the operator process: `KVFLEET_OPERATOR_BIN`, or the binary that was built with this test.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::{Child, Command},
    sync::Mutex,
    time::Duration,
};

use super::control_plane::{NAMESPACE, RELEASE};

pub struct OperatorProcess {
    kubeconfig: PathBuf,
    log: PathBuf,
    child: Mutex<Option<Child>>,
    /// The flags for the next start.
    pub flags: Mutex<Vec<String>>,
}

/// Returns a command for the operator binary with only `KUBECONFIG` in its environment.
pub fn command(kubeconfig: &Path) -> Command {
    let binary = std::env::var("KVFLEET_OPERATOR_BIN");
    let mut command = Command::new(binary.as_deref().unwrap_or(env!("CARGO_BIN_EXE_kvfleet-operator")));
    command.env_clear().env("KUBECONFIG", kubeconfig);
    command
}

impl OperatorProcess {
    pub fn new(kubeconfig: PathBuf, log: PathBuf) -> Self {
        OperatorProcess {
            kubeconfig,
            log,
            child: Mutex::default(),
            flags: Mutex::default(),
        }
    }

    /// Starts the process. It always has the same pod name, like a restarted container, so it need not wait for its own Lease to expire.
    pub fn start(&self) {
        let log = || File::options().create(true).append(true).open(&self.log).unwrap();
        let mut command = command(&self.kubeconfig);
        let child = command
            .args(self.flags.lock().unwrap().iter())
            .envs(std::env::vars().filter(|(name, _)| name == "KVFLEET_LOG_LEVEL"))
            .envs([
                ("KVFLEET_NODE_IMAGE", "example.org/kvnode:1.0.0"),
                ("KVFLEET_BACKUP_IMAGE", "example.org/kvbackup:1.0.0"),
                ("KVFLEET_NAMESPACE", NAMESPACE),
                ("KVFLEET_SERVICE_ACCOUNT", RELEASE),
                ("POD_NAME", "operator"),
                ("KVFLEET_HEALTH_LISTEN", "127.0.0.1:0"),
                ("KVFLEET_METRICS_LISTEN", "127.0.0.1:0"),
            ])
            .stdout(log())
            .stderr(log())
            .spawn();
        *self.child.lock().unwrap() = Some(child.unwrap_or_else(|error| panic!("{command:?} cannot be started: {error}")));
    }

    /// Kills the process with `SIGKILL`.
    pub fn kill(&self) {
        if let Some(mut child) = self.child.lock().unwrap().take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    pub fn restart(&self) {
        self.kill();
        self.start();
    }

    pub fn pid(&self) -> Option<u32> {
        self.child.lock().unwrap().as_ref().map(Child::id)
    }

    pub fn has_exited(&self) -> bool {
        self.child
            .lock()
            .unwrap()
            .as_mut()
            .is_some_and(|child| child.try_wait().unwrap().is_some())
    }

    pub fn clear_log(&self) {
        File::create(&self.log).unwrap();
    }

    /// Returns the last lines of the log, without those about other namespaces.
    pub fn log_of(&self, namespace: &str) -> String {
        let log = std::fs::read_to_string(&self.log).unwrap_or_default();
        let lines: Vec<_> = log
            .lines()
            .filter(|line| line.contains(namespace) || !line.contains("run-") && !line.contains("kube_client"))
            .collect();
        lines[lines.len().saturating_sub(20)..].join("\n")
    }

    /// Returns `VmRSS` or `VmHWM` in MiB.
    pub fn memory_mib(&self, field: &str) -> f64 {
        let status = self.read_proc("status");
        let line = status.lines().find(|line| line.starts_with(field)).unwrap();
        line.split_whitespace().nth(1).unwrap().parse::<f64>().unwrap() / 1024.0
    }

    /// Returns the sum of `utime` and `stime`, which `proc_pid_stat(5)` counts in hundredths of a second.
    pub fn cpu_time(&self) -> Duration {
        let stat = self.read_proc("stat");
        let fields = stat.rsplit_once(')').unwrap().1.split_whitespace();
        Duration::from_millis(fields.skip(11).take(2).map(|ticks| 10 * ticks.parse::<u64>().unwrap()).sum())
    }

    fn read_proc(&self, file: &str) -> String {
        std::fs::read_to_string(format!("/proc/{}/{file}", self.pid().unwrap())).unwrap()
    }
}
