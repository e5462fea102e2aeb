//! Runs a blank `kvnode` on loopback, with its own certificates and a temporary data directory.

use std::{
    fs::{self, File, Permissions},
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener},
    os::unix::fs::PermissionsExt,
    path::Path,
    process::Stdio,
};

use kvfleet_identity::Role;
use tempfile::TempDir;
use tokio::{
    process::{Child, Command},
    time::{Instant, sleep},
};

use super::scratch::{POLL_INTERVAL, START_TIMEOUT};
use crate::{
    error::{Error, Reason, Result},
    members::{MemberOptions, Members},
};

/// Another process may take a port before the member binds it.
const START_ATTEMPTS: u32 = 3;
const DIRECTORY_PREFIX: &str = "kvbackup-drill-";
const LOCK_FILE: &str = "lock";
const PORT_FLAGS: [&str; 5] = ["admin-listen", "listen", "health-listen", "metrics-listen", "peer-listen"];
/// The files of `kvnode certs`, with the names that `--certs` expects.
const CLIENT_FILES: [(&str, &str); 3] = [("ca.crt", "ca.crt"), ("operator.crt", "tls.crt"), ("operator.key", "tls.key")];

pub(super) struct ScratchProcess {
    child: Option<Child>,
    directory: TempDir,
    /// Tells other drills that the directory is in use.
    _lock: File,
}

impl ScratchProcess {
    /// Waits until the member responds. `slot` owns the process from its start, so that the caller can stop it after any outcome.
    pub(super) async fn start(program: &Path, parent: &Path, slot: &mut Option<Self>) -> Result<Members> {
        remove_abandoned(parent);
        let mut builder = tempfile::Builder::new();
        let directory = builder.prefix(DIRECTORY_PREFIX).permissions(Permissions::from_mode(0o700));
        let directory = directory.tempdir_in(parent).map_err(local_error)?;
        let process = slot.insert(ScratchProcess {
            child: None,
            _lock: lock(directory.path()).map_err(local_error)?,
            directory,
        });
        let cluster = process.create_certificates(program).await?;
        for _ in 0..START_ATTEMPTS {
            let options = MemberOptions {
                member: vec![process.spawn(program, &cluster)?.to_string()],
                certs: Some(process.directory.path().join("client")),
                shards: Some(1),
            };
            let members = Members::new(&options, Role::Operator)?;
            if process.responds(&members).await {
                return Ok(members);
            }
        }
        let log = fs::read_to_string(process.directory.path().join("log")).unwrap_or_default();
        let cause = log.lines().last().unwrap_or("its log is empty");
        let message = format!("the scratch member of --kvnode {} did not start: {cause}", program.display());
        Err(Error::new(Reason::ClusterUnavailable, message))
    }

    /// Kills the member, and removes its directory.
    pub(super) async fn stop(mut self) {
        self.kill().await;
        if let Err(error) = self.directory.close() {
            tracing::warn!("cannot remove the directory of the scratch member: {error}");
        }
    }

    async fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // An error means that it has already exited.
            let _ = child.kill().await;
        }
    }

    /// Returns the new cluster id.
    async fn create_certificates(&self, program: &Path) -> Result<String> {
        let certs = self.directory.path().join("certs");
        let client = self.directory.path().join("client");
        let output = command(program).args(["certs", "--out"]).arg(&certs).output().await;
        let output = output.map_err(|error| unusable(program, error))?;
        if !output.status.success() || !certs.exists() {
            let stderr = String::from_utf8_lossy(&output.stderr);
            return Err(unusable(program, stderr.lines().next().unwrap_or("`certs` wrote no certificates")));
        }
        fs::create_dir(&client).map_err(local_error)?;
        for (source, target) in CLIENT_FILES {
            fs::copy(certs.join(source), client.join(target)).map_err(local_error)?;
        }
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    /// Returns the address of the admin port.
    fn spawn(&mut self, program: &Path, cluster: &str) -> Result<SocketAddr> {
        let directory = self.directory.path();
        let mut command = command(&std::env::current_exe().map_err(local_error)?);
        command.args(["child", &std::process::id().to_string()]).arg(program).arg("--");
        let addresses = free_addresses().map_err(local_error)?;
        for (flag, address) in PORT_FLAGS.iter().zip(addresses) {
            command.arg(format!("--{flag}={address}"));
        }
        for (flag, name) in [("--data-dir", "data"), ("--tls-dir", "certs"), ("--token-keys", "certs/jwks.json")] {
            command.arg(flag).arg(directory.join(name));
        }
        let [admin, .., peer] = addresses;
        command.args([format!("--cluster-id={cluster}"), format!("--peer-advertise={peer}")]);
        command.args(["--name=drill", "--history-bytes=0", "--log-format=text"]);
        let log = File::create(directory.join("log")).map_err(local_error)?;
        command.stdout(log.try_clone().map_err(local_error)?).stderr(log);
        self.child = Some(command.spawn().map_err(|error| unusable(program, error))?);
        Ok(admin)
    }

    /// Returns `false` if the member exits or does not respond in time.
    async fn responds(&mut self, members: &Members) -> bool {
        let deadline = Instant::now() + START_TIMEOUT / START_ATTEMPTS;
        while Instant::now() < deadline && self.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None))) {
            if !members.discover().await.members.is_empty() {
                return true;
            }
            sleep(POLL_INTERVAL).await;
        }
        self.kill().await;
        false
    }
}

/// The file gets its name only when it is locked.
fn lock(directory: &Path) -> io::Result<File> {
    let file = tempfile::NamedTempFile::new_in(directory)?;
    file.as_file().lock()?;
    Ok(file.persist(directory.join(LOCK_FILE))?)
}

/// Removes the directories of drills that were killed, which hold unencrypted records.
fn remove_abandoned(parent: &Path) {
    for entry in fs::read_dir(parent).into_iter().flatten().flatten() {
        let is_abandoned = entry.file_name().to_string_lossy().starts_with(DIRECTORY_PREFIX)
            && File::options()
                .read(true)
                .write(true)
                .open(entry.path().join(LOCK_FILE))
                .is_ok_and(|file| file.try_lock().is_ok());
        if is_abandoned && let Err(error) = fs::remove_dir_all(entry.path()) {
            tracing::warn!("cannot remove {}, which a killed drill has left: {error}", entry.path().display());
        }
    }
}

/// The member inherits neither the `KVNODE_*` settings of a real member nor the repository's credentials.
fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
    command.stdin(Stdio::null()).kill_on_drop(true);
    command
}

fn free_addresses() -> io::Result<[SocketAddr; PORT_FLAGS.len()]> {
    let mut addresses = [SocketAddr::from((Ipv4Addr::LOCALHOST, 0)); PORT_FLAGS.len()];
    let mut listeners = Vec::new();
    for address in &mut addresses {
        let listener = TcpListener::bind(*address)?;
        *address = listener.local_addr()?;
        listeners.push(listener);
    }
    Ok(addresses)
}

fn unusable(program: &Path, cause: impl std::fmt::Display) -> Error {
    let program = program.display();
    Error::invalid(format!(
        "cannot run --kvnode {program}: {cause}; give the path of the kvnode program"
    ))
}

fn local_error(error: io::Error) -> Error {
    Error::internal(format!("cannot prepare the scratch member: {error}; check --temp-dir"))
}
