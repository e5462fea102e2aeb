//! Runs `kvnode` with a command line of the test's own, such as `--dev`, and gives access to its output, ports and exit status.

use std::{
    ffi::OsStr,
    fs::File,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Output, Stdio},
    time::{Duration, Instant},
};

pub use kvfleet_harness::wait::TIMEOUT;
use kvfleet_harness::{
    process::{Process, command},
    wait,
};

use crate::http::Tenant;

/// Path of the binary under test.
pub const KVNODE: &str = env!("CARGO_BIN_EXE_kvnode");

/// Default arguments of a single member.
pub const DEV_ARGS: &[&str] = &["--dev", "--data-dir", "data", "--listen", "127.0.0.1:0"];

/// Polls `condition` until it returns a value, and panics on timeout.
#[track_caller]
pub fn eventually<T>(what: &str, condition: impl FnMut() -> Option<T>) -> T {
    wait::blocking(TIMEOUT, condition).expect(what)
}

/// Runs `kvnode` to completion.
pub fn kvnode(arguments: &[&str]) -> Output {
    command(KVNODE).args(arguments).output().expect("kvnode starts")
}

/// A running `kvnode` that is killed on drop.
pub struct Member {
    pub process: Process,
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
        command.stdout(File::create(&stdout).expect("a file")).stderr(log);
        let process = Process::spawn(command, &stderr).unwrap();
        Member { process, stdout, stderr }
    }

    /// Starts `kvnode` in the directory `logs`.
    pub fn kvnode(logs: &Path, name: &str, arguments: &[impl AsRef<OsStr>]) -> Member {
        Member::start(logs, name, command(KVNODE).args(arguments).current_dir(logs))
    }

    /// Starts a single member with its data in `data`.
    pub fn dev(logs: &Path, name: &str, extra_args: &[&str]) -> Member {
        Member::kvnode(logs, name, &[DEV_ARGS, extra_args].concat())
    }

    pub fn stdout(&self) -> String {
        std::fs::read_to_string(&self.stdout).expect("its output")
    }

    pub fn stderr(&self) -> String {
        std::fs::read_to_string(&self.stderr).expect("its log")
    }

    /// Starts a single member with a limit on open file descriptors.
    pub fn with_fd_limit(logs: &Path, name: &str, descriptors: &str, extra_args: &[&str]) -> Member {
        let mut command = command("bash");
        let script = format!("ulimit -n {descriptors} && exec \"$0\" \"$@\"");
        command.args(["-c", &script, KVNODE]).args(DEV_ARGS).args(extra_args);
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
        self.process.ensure_running().unwrap();
    }

    /// Sends this signal (`TERM`, `KILL`, …).
    pub fn signal(&self, signal: &str) {
        self.process.signal(signal).unwrap();
    }

    /// Sends SIGKILL and waits for the exit.
    pub fn kill(mut self) -> ExitStatus {
        self.signal("KILL");
        self.wait()
    }

    pub fn wait(&mut self) -> ExitStatus {
        self.process.wait().unwrap()
    }

    /// Sends SIGTERM, and returns the exit status and the shutdown time.
    pub fn terminate(mut self) -> (ExitStatus, Duration) {
        let started = Instant::now();
        (self.process.terminate().unwrap(), started.elapsed())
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
