//! A real S3 server on loopback, with TLS and signature checks, and the `age` commands.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use kvfleet_harness::{ports, process::Process};
use tokio::net::TcpStream;

use super::{Cluster, Kvbackup, eventually};

pub const ACCESS_KEY: &str = "backup-test";
pub const SECRET_KEY: &str = "not-a-real-secret";

/// Returns the path of versitygw, age or age-keygen, and builds it if necessary.
pub fn tool(name: &str) -> PathBuf {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../dev/tool");
    let output = Command::new(script).arg(name).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim().into()
}

/// Writes a new identity with `age-keygen`, and returns its recipient.
pub fn age_keygen(file: &Path, arguments: &[&str]) -> String {
    let keygen = tool("age-keygen");
    let output = Command::new(&keygen).args(arguments).arg("-o").arg(file).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let recipient = Command::new(&keygen).arg("-y").arg(file).output().unwrap().stdout;
    String::from_utf8(recipient).unwrap().trim().to_owned()
}

/// The bucket `backups`. Its server uses the data port's certificate of a cluster.
pub struct Bucket {
    /// Has the bucket's objects as files.
    pub directory: PathBuf,
    pub endpoint: String,
    pub ca_file: PathBuf,
    port: u16,
    certs: PathBuf,
    server: Option<Process>,
}

impl Bucket {
    pub async fn start(cluster: &Cluster) -> Self {
        let port = ports::find_free(1).unwrap();
        let mut bucket = Bucket {
            directory: cluster.path("s3/backups"),
            endpoint: format!("https://127.0.0.1:{port}"),
            ca_file: cluster.path("certs/data-ca.crt"),
            port,
            certs: cluster.path("certs"),
            server: None,
        };
        fs::create_dir_all(&bucket.directory).unwrap();
        bucket.resume().await;
        bucket
    }

    pub fn stop(&mut self) {
        self.server = None;
    }

    pub async fn resume(&mut self) {
        let root = self.directory.parent().unwrap();
        let sidecar = root.with_file_name("attributes");
        fs::create_dir_all(&sidecar).unwrap();
        let mut command = Command::new(tool("versitygw"));
        command
            .env_clear()
            .args(["--access", ACCESS_KEY, "--secret", SECRET_KEY, "--keep-alive"]);
        command.arg(format!("--port=127.0.0.1:{}", self.port));
        command.arg("--cert").arg(self.certs.join("data.crt"));
        command.arg("--key").arg(self.certs.join("data.key"));
        // Not every file system has extended attributes.
        command.args(["posix", "--sidecar"]).arg(sidecar).arg(root);
        let mut server = Process::start(&mut command, &root.with_file_name("s3.log")).unwrap();
        eventually(async || {
            server.ensure_running().unwrap();
            Ok(TcpStream::connect(("127.0.0.1", self.port)).await?)
        })
        .await;
        self.server = Some(server);
    }

    /// Returns a command for `s3://backups/prod`, with valid credentials.
    pub fn kvbackup(&self, subcommand: &str) -> Kvbackup {
        self.kvbackup_at(subcommand, "s3://backups/prod")
            .arg("--s3-ca-file")
            .arg(&self.ca_file)
    }

    /// Like [`Self::kvbackup`], for any location and without the CA.
    pub fn kvbackup_at(&self, subcommand: &str, location: &str) -> Kvbackup {
        Kvbackup::new(subcommand)
            .repository(location)
            .args(["--s3-endpoint", &self.endpoint])
            .env("AWS_ACCESS_KEY_ID", ACCESS_KEY)
            // As in a Secret that was created from a file.
            .env("AWS_SECRET_ACCESS_KEY", format!("{SECRET_KEY}\n"))
    }
}
