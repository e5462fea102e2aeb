//! Runs a `kvnode` process under test, and gives access to its output, ports and exit status.

use std::{
    ffi::OsStr,
    fs::File,
    net::{SocketAddr, TcpListener},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Output, Stdio},
    sync::atomic::{AtomicU16, Ordering},
    time::{Duration, Instant},
};

use crate::http::Tenant;

/// Default arguments of a single member.
pub const DEV_ARGS: &[&str] = &["--dev", "--data-dir", "data", "--listen", "127.0.0.1:0"];

/// Generous timeout for operations that usually take milliseconds, because the machine may be busy.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// Polls `condition` until it returns a value, and panics on timeout. The panic makes each running member print its log.
pub fn eventually<T>(what: &str, condition: impl FnMut() -> Option<T>) -> T {
    eventually_within(TIMEOUT, what, condition)
}

/// Like [`eventually`], with a custom timeout.
pub fn eventually_within<T>(timeout: Duration, what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(value) = condition() {
            return value;
        }
        assert!(started.elapsed() < timeout, "{what}: not within {timeout:?}");
        // Another process can only be polled.
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Runs `kvnode` to completion.
pub fn kvnode(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvnode"));
    command.args(arguments).output().expect("kvnode starts")
}

/// Generates certificates and keys in `out`, and returns the cluster id.
pub fn generate_certs(out: &Path) -> String {
    let result = kvnode(&["certs", "--out", out.to_str().expect("text")]);
    assert!(result.status.success(), "{result:?}");
    String::from_utf8_lossy(&result.stdout).trim().to_owned()
}

/// Additional arguments for a member that bootstraps a group of one, with the tenants in `tenants.yaml`.
pub fn bootstrap_args(name: &str, base_port: u16) -> Vec<String> {
    let files = ["--signing-key=certs/jwt.pem", "--tenants=tenants.yaml", "--credentials-dir=tokens"];
    let members = format!("--members={name}=127.0.0.1:{}", base_port + 4);
    files
        .map(str::to_owned)
        .into_iter()
        .chain([members, "--bootstrap=true".to_owned()])
        .collect()
}

/// A running `kvnode`; killed when dropped.
pub struct Member {
    child: Child,
    stdout: PathBuf,
    stderr: PathBuf,
}

impl Member {
    /// Starts `command` (`kvnode`, or a script that execs it) with its output in files under `logs`.
    pub fn start(logs: &Path, name: &str, command: &mut Command) -> Member {
        let log = File::create(logs.join(format!("{name}.err"))).expect("a file");
        Member::start_with_log(logs, name, command, log.into())
    }

    /// Like `start`, but sends stderr to `log`.
    pub fn start_with_log(logs: &Path, name: &str, command: &mut Command, log: Stdio) -> Member {
        let [stdout, stderr] = ["out", "err"].map(|kind| logs.join(format!("{name}.{kind}")));
        command
            .stdin(Stdio::null())
            .stdout(File::create(&stdout).expect("a file"))
            .stderr(log);
        let child = command.spawn().expect("kvnode starts");
        Member { child, stdout, stderr }
    }

    /// Starts `kvnode` without the `KVNODE_*` variables of the test's environment.
    pub fn kvnode(logs: &Path, name: &str, arguments: &[impl AsRef<OsStr>]) -> Member {
        let mut command = Command::new(env!("CARGO_BIN_EXE_kvnode"));
        for (variable, _) in std::env::vars().filter(|(variable, _)| variable.starts_with("KVNODE_")) {
            command.env_remove(variable);
        }
        Member::start(logs, name, command.args(arguments).current_dir(logs))
    }

    /// Starts a single member with its data in `data`.
    pub fn dev(logs: &Path, name: &str, extra_args: &[&str]) -> Member {
        Member::kvnode(logs, name, &[DEV_ARGS, extra_args].concat())
    }

    /// Starts a member of the cluster whose certificates are in `certs`. It listens on five consecutive ports from `base_port`.
    pub fn in_cluster(home: &Path, cluster: &str, [name, data]: [&str; 2], base_port: u16, extra_args: &[String]) -> Member {
        let settings = [
            ("cluster-id", cluster),
            ("name", name),
            ("data-dir", data),
            ("tls-dir", "certs"),
            ("token-keys", "certs/jwks.json"),
            ("drain-delay", "0s"),
            ("disk-reserve", "1Mi"),
            ("log-format", "text"),
        ];
        let settings = settings.map(|(name, value)| format!("--{name}={value}"));
        let ports = ["listen", "health-listen", "metrics-listen", "admin-listen", "peer-listen"];
        let ports = ports
            .iter()
            .zip(base_port..)
            .map(|(name, port)| format!("--{name}=127.0.0.1:{port}"));
        let arguments: Vec<String> = settings.into_iter().chain(ports).chain(extra_args.iter().cloned()).collect();
        Member::kvnode(home, data, &arguments)
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn stdout(&self) -> String {
        std::fs::read_to_string(&self.stdout).expect("its output")
    }

    pub fn stderr(&self) -> String {
        std::fs::read_to_string(&self.stderr).expect("its log")
    }

    /// Starts a single member with a limit on open file descriptors.
    pub fn with_fd_limit(logs: &Path, name: &str, descriptors: &str, extra_args: &[&str]) -> Member {
        let mut command = Command::new("bash");
        let script = format!("ulimit -n {descriptors} && exec \"$0\" \"$@\"");
        command
            .args(["-c", &script, env!("CARGO_BIN_EXE_kvnode")])
            .args(DEV_ARGS)
            .args(extra_args);
        Member::start(logs, name, command.current_dir(logs))
    }

    /// Waits for the startup log line, and returns the address of the named port.
    pub fn logged_address(&self, port: &str) -> SocketAddr {
        eventually("the line that names the ports", || {
            let stderr = self.stderr();
            let line = stderr.lines().find(|line| line.contains("the member is open"))?;
            let after = line.split_once(&format!("{port}="))?.1;
            after.split(' ').next()?.parse().ok()
        })
    }

    /// Waits for the welcome message, and returns the data port and the demo tenant.
    pub fn demo(&mut self) -> (SocketAddr, Tenant) {
        parse_curl_line(&self.curl_line())
    }

    /// Waits for the welcome message, and returns its curl command.
    pub fn curl_line(&mut self) -> String {
        eventually("the curl line", || {
            self.assert_running();
            let stdout = self.stdout();
            let complete = stdout.rsplit_once('\n').map(|(lines, _)| lines.to_owned())?;
            complete.contains("Ctrl-C").then_some(())?;
            complete.lines().find(|line| line.starts_with("curl ")).map(str::to_owned)
        })
    }

    pub fn assert_running(&mut self) {
        if let Some(status) = self.child.try_wait().expect("our own child") {
            panic!("the member exited with {status}:\n{}\n{}", self.stdout(), self.stderr());
        }
    }

    /// Sends this signal (`TERM`, `KILL`, …).
    pub fn signal(&self, signal: &str) {
        let sent = Command::new("kill")
            .args([&format!("-{signal}"), &self.child.id().to_string()])
            .status()
            .expect("kill");
        assert!(sent.success(), "kill -{signal}");
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(mut self) -> ExitStatus {
        self.signal("KILL");
        self.wait()
    }

    pub fn wait(&mut self) -> ExitStatus {
        eventually("the process exit", || self.child.try_wait().expect("our own child"))
    }

    /// Sends SIGTERM, and returns the exit status and the shutdown time.
    pub fn terminate(mut self) -> (ExitStatus, Duration) {
        let started = Instant::now();
        self.signal("TERM");
        (self.wait(), started.elapsed())
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        // Both calls may fail if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            let log = std::fs::read_to_string(&self.stderr).unwrap_or_default();
            eprintln!("--- {}\n{log}", self.stderr.display());
        }
    }
}

/// Extracts the data port and the demo tenant from a curl command.
pub fn parse_curl_line(line: &str) -> (SocketAddr, Tenant) {
    let after = |marker: &str| line.split_once(marker).unwrap_or_else(|| panic!("no {marker:?} in {line}")).1;
    let address = after("http://").split('/').next().expect("an address").parse().expect("an address");
    let demo = Tenant {
        name: "demo".to_owned(),
        token: after("Bearer ").split('\'').next().expect("a token").to_owned(),
    };
    (address, demo)
}

/// Returns the first of `count` consecutive ports that are currently free.
pub fn free_ports(count: u16) -> u16 {
    // Start at a different port in each test process, so that processes rarely probe the same ports. Each call also starts at a different
    // port, because a test that has just started has not bound its ports yet.
    static CALLS: AtomicU16 = AtomicU16::new(0);
    let offset = CALLS.fetch_add(1, Ordering::Relaxed) * 40;
    let first = 20_000 + ((std::process::id() % 1_000) as u16 * 30 + offset) % 12_000;
    let bases = (0..300_u16).map(|step| 20_000 + (first - 20_000 + step * 40) % 12_000);
    let free = |base_port: &u16| (*base_port..base_port + count).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok());
    bases.into_iter().find(free).expect("free ports on this machine")
}
