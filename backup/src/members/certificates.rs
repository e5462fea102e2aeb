//! Loads `--certs`, and builds the HTTP client that presents the certificate.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use kvfleet_client::admin::AdminTls;
use kvfleet_identity::{Certificate, Identity, Role, TlsMaterial};
use kvfleet_units::encoding;

use crate::{
    clock,
    error::{Error, Result, describe},
};

pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Shorter than the time after which a member closes an idle connection.
const POOL_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Clone)]
pub(super) struct Certificates {
    directory: PathBuf,
    needed: Role,
    pub(super) identity: Identity,
    /// Unix milliseconds.
    expires_ms: u64,
    pub(super) files: AdminTls,
    pub(super) http: reqwest::Client,
}

fn invalid(directory: &Path, problem: impl std::fmt::Display) -> Error {
    Error::invalid(format!("--certs {}: {problem}", directory.display()))
}

fn read(directory: &Path) -> Result<AdminTls> {
    let read = |name: &str| {
        let unreadable = |error: &dyn std::fmt::Display| {
            let remedy = "name a directory with ca.crt, tls.crt and tls.key";
            invalid(directory, format_args!("cannot read {name}: {error}; {remedy}"))
        };
        let bytes = std::fs::read(directory.join(name)).map_err(|error| unreadable(&error))?;
        encoding::decode(&bytes).map(String::into_bytes).map_err(|error| unreadable(&error))
    };
    Ok(AdminTls {
        ca_pem: read("ca.crt")?,
        cert_pem: read("tls.crt")?,
        key_pem: read("tls.key")?,
    })
}

fn permits(role: Role, needed: Role) -> bool {
    role == needed || role == Role::Operator || (role, needed) == (Role::Transfer, Role::Backup)
}

impl Certificates {
    /// Fails unless the certificate's role may do everything that `needed` may.
    pub(super) fn load(directory: &Path, needed: Role) -> Result<Self> {
        Certificates::new(directory, needed, read(directory)?)
    }

    fn new(directory: &Path, needed: Role, files: AdminTls) -> Result<Self> {
        let material = TlsMaterial::from_pem(&files.ca_pem, &files.cert_pem, &files.key_pem).map_err(|error| invalid(directory, error))?;
        let own = Certificate::all_in(&String::from_utf8_lossy(&files.cert_pem)).next();
        let named = own.and_then(|own| Some((own.identity?.parse::<Identity>().ok()?, own.expires)));
        let problem = "tls.crt does not name a cluster and a role; use a certificate that `kvnode certs` issued";
        let (identity, expires) = named.ok_or_else(|| invalid(directory, problem))?;
        if !permits(identity.role, needed) {
            let wanted = needed.identity(identity.cluster);
            let problem = format_args!("tls.crt is for {identity}, but this command needs {wanted}; `kvnode certs` issues it");
            return Err(invalid(directory, problem));
        }
        let tls = material.client(identity.cluster).map_err(|error| invalid(directory, error))?;
        let builder = reqwest::Client::builder().tls_backend_preconfigured(tls).no_proxy();
        let builder = builder.redirect(reqwest::redirect::Policy::none()).connect_timeout(CONNECT_TIMEOUT);
        let http = builder.pool_idle_timeout(POOL_TIMEOUT).pool_max_idle_per_host(32).build();
        Ok(Certificates {
            directory: directory.to_owned(),
            needed,
            identity,
            expires_ms: u64::try_from(expires).unwrap_or_default().saturating_mul(1_000),
            files,
            http: http.map_err(|error| invalid(directory, describe(&error)))?,
        })
    }

    /// Returns the new certificates if the files have changed. Blocks.
    pub(super) fn reload(&self) -> Result<Option<Self>> {
        let old = &self.files;
        let new = read(&self.directory)?;
        if (&old.ca_pem, &old.cert_pem, &old.key_pem) == (&new.ca_pem, &new.cert_pem, &new.key_pem) {
            return Ok(None);
        }
        let reloaded = Certificates::new(&self.directory, self.needed, new)?;
        let old = self.identity.cluster;
        let new = reloaded.identity.cluster;
        if old != new {
            let problem = format_args!("tls.crt is now for the cluster {new} instead of {old}; restart kvbackup to use it");
            return Err(invalid(&self.directory, problem));
        }
        Ok(Some(reloaded))
    }

    /// Returns the remedy for a failed TLS handshake.
    pub(super) fn remedy(&self) -> String {
        let directory = self.directory.display();
        let cluster = self.identity.cluster;
        if self.expires_ms < clock::now_ms() {
            return format!(
                "tls.crt in --certs {directory} expired at {}: renew it",
                clock::format(self.expires_ms)
            );
        }
        format!(
            "--certs {directory} is for the cluster {cluster}: check that the member belongs to it, and that --member names the \
             admin port"
        )
    }
}
