//! Configuration that the `kvnode` processes of one group share in a directory: certificates, keys, tenants and tokens.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result, ensure};
pub use kvfleet_api::access::TlsMode;
use kvfleet_api::access::{AccessSettings, file};
use kvfleet_client::admin::{AdminClient, AdminTls};

#[derive(Debug)]
pub struct GroupConfig {
    /// Cluster id.
    pub id: String,
    /// Contains `certs/`, `tokens/` and `tenants.yaml`.
    pub directory: PathBuf,
}

impl GroupConfig {
    /// Generates certificates and keys with `kvnode certs`, and writes the `--tenants` file with the YAML items in `tenants`.
    pub(crate) fn new(binary: &Path, directory: &Path, id: Option<&str>, tenants: Option<&str>) -> Result<Self> {
        let mut command = Command::new(binary);
        command.args(["certs", "--out"]).arg(directory.join("certs"));
        command.args(id.map(|id| format!("--cluster-id={id}")));
        let output = command.output().with_context(|| binary.display().to_string())?;
        ensure!(output.status.success(), "kvnode certs: {}", String::from_utf8_lossy(&output.stderr));
        if let Some(tenants) = tenants {
            fs::write(directory.join("tenants.yaml"), format!("tenants:\n{tenants}"))?;
        }
        Ok(GroupConfig {
            id: String::from_utf8(output.stdout)?.trim().to_owned(),
            directory: directory.to_owned(),
        })
    }

    /// Returns an admin client that uses the operator's certificate.
    pub fn admin(&self) -> Result<AdminClient> {
        let tls = AdminTls {
            ca_pem: self.certificate("ca.crt")?,
            cert_pem: self.certificate("operator.crt")?,
            key_pem: self.certificate("operator.key")?,
        };
        Ok(AdminClient::new(&tls, &self.id)?)
    }

    /// Sets the TLS mode of the data port. Running members load it within seconds, or when they respond to `GET /admin/access`.
    pub fn set_tls_mode(&self, mode: TlsMode) -> Result<()> {
        self.edit_access(|settings| settings.tls = mode)
    }

    pub(crate) fn edit_access(&self, edit: impl FnOnce(&mut AccessSettings)) -> Result<()> {
        let mut settings: AccessSettings = serde_json::from_slice(&self.certificate(file::SETTINGS)?)?;
        edit(&mut settings);
        self.replace_file(file::SETTINGS, &serde_json::to_vec(&settings)?)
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

    /// Returns the arguments that every member needs, including one that joins later.
    pub(crate) fn member_arguments(&self) -> Vec<String> {
        vec![
            format!("--cluster-id={}", self.id),
            self.path_argument("tls-dir", "certs"),
            self.path_argument("token-keys", "certs/jwks.json"),
            "--log-format=text".to_owned(),
        ]
    }

    /// Returns the additional arguments with which a member forms the group and creates its tenants.
    /// The first of `members` (`name=host:port,…`) bootstraps the group.
    pub(crate) fn founder_arguments(&self, name: &str, members: &str) -> Vec<String> {
        let is_first = members.starts_with(&format!("{name}="));
        let mut arguments = vec![format!("--members={members}"), format!("--bootstrap={is_first}")];
        if self.directory.join("tenants.yaml").exists() {
            arguments.extend(self.tenant_arguments("tenants.yaml"));
        }
        arguments
    }

    /// Returns the arguments with which a member creates the tenants of `file`, and writes their tokens.
    pub(crate) fn tenant_arguments(&self, file: &str) -> [String; 3] {
        [("signing-key", "certs/jwt.pem"), ("tenants", file), ("credentials-dir", "tokens")]
            .map(|(flag, path)| self.path_argument(flag, path))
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
