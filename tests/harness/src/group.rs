//! Configuration that the `kvnode` processes of one group share in a directory: certificates, keys, tenants and tokens.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
pub use kvfleet_api::access::TlsMode;
use kvfleet_api::access::{AccessSettings, file};

#[derive(Debug)]
pub struct GroupConfig {
    /// Cluster id.
    pub id: String,
    /// Contains `certs/`, `tokens/` and `tenants.yaml`.
    pub directory: PathBuf,
}

impl GroupConfig {
    /// Generates certificates and keys with `kvnode certs`, and writes the `--tenants` file with the YAML items in `tenants`.
    pub fn new(binary: &Path, directory: &Path, tenants: &str) -> Result<Self> {
        let id = run_certs(binary, directory)?;
        fs::write(directory.join("tenants.yaml"), format!("tenants:\n{tenants}"))?;
        Ok(GroupConfig {
            id,
            directory: directory.to_owned(),
        })
    }

    /// Adds `token.key` and the data port's files with `binary`, if an older release generated the directory without them.
    pub fn add_access_files(&self, binary: &Path) -> Result<()> {
        if !self.directory.join("certs").join(file::TOKEN_KEY).exists() {
            run_certs(binary, &self.directory)?;
        }
        Ok(())
    }

    /// Changes `access.json`. Running members load it within seconds, or when they respond to `GET /admin/access`.
    pub fn edit_access(&self, edit: impl FnOnce(&mut AccessSettings)) -> Result<()> {
        let mut settings = serde_json::from_slice(&self.certificate(file::SETTINGS)?)?;
        edit(&mut settings);
        self.replace_file(file::SETTINGS, &serde_json::to_vec(&settings)?)
    }

    /// Sets the TLS mode of the data port, with [`GroupConfig::edit_access`].
    pub fn set_tls_mode(&self, mode: TlsMode) -> Result<()> {
        self.edit_access(|settings| settings.tls = mode)
    }

    /// Replaces a file in `certs/` atomically.
    pub fn replace_file(&self, name: &str, content: &[u8]) -> Result<()> {
        let temporary = self.directory.join("certs").join(format!(".{name}.tmp"));
        fs::write(&temporary, content)?;
        fs::rename(temporary, self.directory.join("certs").join(name)).with_context(|| name.to_owned())
    }

    /// Reads the CA certificate (PEM) that verifies the data port under the name `localhost` or a loopback address.
    pub fn data_ca(&self) -> Result<Vec<u8>> {
        self.certificate("data-ca.crt")
    }

    /// Returns the command-line arguments of a founding member. The first of `members` (`name=host:port,…`) bootstraps the group.
    pub fn arguments(&self, name: &str, data: &Path, members: &str) -> Vec<String> {
        [self.member_arguments(name, data), self.founder_arguments(name, members)].concat()
    }

    /// Returns the arguments that every member needs, including one that joins later.
    pub fn member_arguments(&self, name: &str, data: &Path) -> Vec<String> {
        vec![
            format!("--cluster-id={}", self.id),
            format!("--name={name}"),
            format!("--data-dir={}", data.display()),
            self.path_argument("tls-dir", "certs"),
            self.path_argument("token-keys", "certs/jwks.json"),
            "--drain-delay=0s".to_owned(),
            "--log-format=text".to_owned(),
        ]
    }

    /// Returns the additional arguments with which a member forms the group and creates its tenants.
    pub fn founder_arguments(&self, name: &str, members: &str) -> Vec<String> {
        vec![
            format!("--members={members}"),
            format!("--bootstrap={}", members.starts_with(&format!("{name}="))),
            self.path_argument("signing-key", "certs/jwt.pem"),
            self.path_argument("tenants", "tenants.yaml"),
            self.path_argument("credentials-dir", "tokens"),
        ]
    }

    fn path_argument(&self, flag: &str, path: &str) -> String {
        format!("--{flag}={}", self.directory.join(path).display())
    }

    /// Reads a tenant's token. Fails until the group has formed and created the tenant.
    pub fn token(&self, tenant: &str) -> Result<String> {
        let token = fs::read_to_string(self.directory.join("tokens").join(format!("{tenant}.token")));
        let token = token.context("no group has formed")?.trim().to_owned();
        ensure!(!token.is_empty(), "the token of {tenant} is being written");
        Ok(token)
    }

    /// Reads the token of a tenant's grant. Fails until the grant is in effect.
    pub fn grant_token(&self, tenant: &str, grant: &str) -> Result<String> {
        self.token(&format!("{tenant}.{grant}"))
    }

    /// Reads a file that `kvnode certs` generated.
    pub fn certificate(&self, name: &str) -> Result<Vec<u8>> {
        fs::read(self.directory.join("certs").join(name)).with_context(|| name.to_owned())
    }
}

/// Runs `kvnode certs`, and returns the cluster id.
fn run_certs(binary: &Path, directory: &Path) -> Result<String> {
    let output = Command::new(binary).args(["certs", "--out"]).arg(directory.join("certs")).output();
    let output = output.with_context(|| binary.display().to_string())?;
    ensure!(output.status.success(), "kvnode certs: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
