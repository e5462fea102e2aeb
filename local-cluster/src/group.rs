//! Configuration that the `kvnode` processes of one group share in a directory: certificates, keys, tenants and tokens.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};

#[derive(Debug)]
pub struct GroupConfig {
    /// Cluster id.
    pub id: String,
    directory: PathBuf,
}

impl GroupConfig {
    /// Generates certificates and keys with `kvnode certs`, and writes the `--tenants` file with the YAML items in `tenants`.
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

    /// Returns the command-line arguments of a member. The first of `members` (`name=host:port,…`) bootstraps the group.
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

    /// Reads a tenant's token. Fails until the group has formed and created the tenant.
    pub fn token(&self, tenant: &str) -> Result<String> {
        let token = fs::read_to_string(self.directory.join("tokens").join(format!("{tenant}.token")));
        let token = token.context("no group has formed")?.trim().to_owned();
        ensure!(!token.is_empty(), "the token of {tenant} is being written");
        Ok(token)
    }

    /// Reads a file that `kvnode certs` generated.
    pub fn certificate(&self, name: &str) -> Result<Vec<u8>> {
        fs::read(self.directory.join("certs").join(name)).with_context(|| name.to_owned())
    }
}
