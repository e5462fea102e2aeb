//! What the members of a group of `kvnode` processes share, in one directory: certificates, keys, tenants and their tokens.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};

/// A group, whether its members run or not.
#[derive(Debug)]
pub struct GroupConfig {
    /// The cluster's id.
    pub id: String,
    directory: PathBuf,
}

impl GroupConfig {
    /// Has the program make certificates and keys, and writes down the tenants: items of the file of `--tenants`.
    ///
    /// # Errors
    /// When the program fails, or a file cannot be written.
    pub fn new(binary: &Path, directory: &Path, tenants: &str) -> Result<Self> {
        let output = Command::new(binary).args(["certs", "--out"]).arg(directory.join("certs")).output();
        let output = output.with_context(|| binary.display().to_string())?;
        ensure!(output.status.success(), "kvnode certs: {}", String::from_utf8_lossy(&output.stderr));
        fs::write(directory.join("tenants.yaml"), format!("tenants:\n{tenants}"))?;
        Ok(GroupConfig {
            id: String::from_utf8(output.stdout)?.trim().to_owned(),
            directory: directory.to_owned(),
        })
    }

    /// What a member is told that keeps its data there. The first of `members` (`name=host:port,…`) forms the group.
    pub fn arguments(&self, name: &str, data: &Path, members: &str) -> Vec<String> {
        let shared = |name: &str| self.directory.join(name).display().to_string();
        let settings = [
            ("cluster-id", self.id.clone()),
            ("name", name.to_owned()),
            ("data-dir", data.display().to_string()),
            ("members", members.to_owned()),
            ("bootstrap", members.starts_with(&format!("{name}=")).to_string()),
            ("tls-dir", shared("certs")),
            ("token-keys", shared("certs/jwks.json")),
            ("signing-key", shared("certs/jwt.pem")),
            ("tenants", shared("tenants.yaml")),
            ("credentials-dir", shared("tokens")),
            ("drain-delay", "0s".to_owned()),
            ("log-format", "text".to_owned()),
        ];
        settings.map(|(name, value)| format!("--{name}={value}")).into()
    }

    /// The token of a tenant, once the group has formed and taken it.
    ///
    /// # Errors
    /// Until then.
    pub fn token(&self, tenant: &str) -> Result<String> {
        let token = fs::read_to_string(self.directory.join("tokens").join(format!("{tenant}.token")));
        let token = token.context("no group has formed")?.trim().to_owned();
        ensure!(!token.is_empty(), "the token of {tenant} is being written");
        Ok(token)
    }

    /// One of the files that `kvnode certs` has made.
    ///
    /// # Errors
    /// When it cannot be read.
    pub fn certificate(&self, name: &str) -> Result<Vec<u8>> {
        fs::read(self.directory.join("certs").join(name)).with_context(|| name.to_owned())
    }
}
