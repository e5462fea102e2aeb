//! Applies the tenants of `--tenants` and writes their tokens, as the operator does for Tenant resources.

use std::{
    fs::{self, OpenOptions},
    io::Write,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use kvfleet_api::{tenant::TenantStatus, token::Claims};
use kvfleet_identity::{ClusterId, Signer};

use super::tenants::TenantSpec;
use crate::{
    raft::{Group, ProposeError},
    state::{Command, Level, Response, Views, first_level_limits},
};

/// Timeout of one proposal. It is retried while the group has no leader.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
pub enum ProvisionError {
    #[error("tenant `{name}`: the cluster refused its configuration: {reason}")]
    Refused { name: String, reason: String },
    /// The member is shutting down or has failed.
    #[error("tenant `{name}`: this member cannot propose it any more: {source}")]
    Stopped {
        name: String,
        #[source]
        source: ProposeError,
    },
    #[error("tenant `{name}`: cannot write {}", path.display())]
    Token {
        name: String,
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
}

/// Proposes the tenant until the group responds. A configuration that is already in effect changes nothing. If the group's feature level
/// does not support all limits yet, those keep their defaults; see [`put_with_all_limits`].
///
/// # Errors
/// Fails if the group rejects the tenant or this member stops.
pub async fn put(group: &Group, spec: &TenantSpec) -> Result<TenantStatus, ProvisionError> {
    let TenantSpec { name, config } = spec;
    let mut config = config.clone();
    loop {
        let command = Command::PutTenant {
            name: name.clone(),
            config: config.clone(),
        };
        match group.propose(command, tokio::time::Instant::now() + ATTEMPT_TIMEOUT).await {
            Ok(Response::Tenant(status)) => return Ok(*status),
            Ok(other) => {
                return Err(ProvisionError::Refused {
                    name: name.clone(),
                    reason: format!("{other:?}"),
                });
            }
            Err(ProposeError::NotYetSupported { .. }) if config.limits != first_level_limits(&config.limits) => {
                config.limits = first_level_limits(&config.limits);
            }
            // Retrying is safe, because the command is idempotent. `propose` has already waited for a leader.
            Err(error @ (ProposeError::NoLeader { .. } | ProposeError::Deadline { .. })) => {
                tracing::info!(tenant = name, %error, "the tenant's configuration has not been accepted yet; trying again");
                // Avoid a busy loop when a group that is shutting down rejects proposals immediately.
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            Err(source) => {
                return Err(ProvisionError::Stopped {
                    name: name.clone(),
                    source,
                });
            }
        }
    }
}

/// Waits until the feature level supports all limits, then applies the tenant. Rate limits are not enforced before that. Fails like
/// [`put`].
pub async fn put_with_all_limits(group: &Group, views: &Views, spec: &TenantSpec) -> Result<(), ProvisionError> {
    let mut applied = views.subscribe();
    while views.peek().level() < Level::FULL_API {
        // The state machine has stopped, so the member is shutting down.
        if applied.changed().await.is_err() {
            return Ok(());
        }
    }
    put(group, spec).await.map(drop)
}

/// Signs a read-write token for a provisioned tenant.
pub fn token(signer: &Signer, cluster: ClusterId, shard: u32, status: &TenantStatus) -> String {
    signer.sign(&Claims {
        iss: cluster.to_string(),
        sub: status.name.clone(),
        tid: status.id,
        scope: "read write".to_owned(),
        r#gen: status.config.credential_generation,
        iat: status.credential_issued_at,
        exp: None,
        shard,
    })
}

/// Writes `<tenant>.token` atomically, readable by the owner only.
pub fn write_token(directory: &Path, name: &str, token: &str) -> Result<(), ProvisionError> {
    let path = directory.join(format!("{name}.token"));
    let temporary = directory.join(format!(".{name}.token.{}.tmp", std::process::id()));
    let write = || -> std::io::Result<()> {
        fs::create_dir_all(directory)?;
        let mut file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(&temporary)?;
        writeln!(file, "{token}")?;
        fs::rename(&temporary, &path)
    };
    write().map_err(|source| ProvisionError::Token {
        name: name.to_owned(),
        path,
        source,
    })
}
