//! Applies the tenants of `--tenants` and writes their tokens, as the operator does for Tenant resources.

use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
    time::Duration,
};

use kvfleet_api::tenant::{Access, TenantReport, TenantRequest, TenantState};
use kvfleet_identity::{ClusterId, Signer};

use super::tenants::{TenantSpec, is_from_file};
use crate::{
    raft::{Group, ProposeError},
    state::{Command, Refusal, Response, Views},
};

/// Timeout of one proposal. It is retried while the group has no leader.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// Avoids a busy loop when a group that is shutting down rejects requests immediately.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The interval of the attempts, and of their warnings, while the feature level is too low.
const LEVEL_RETRY_DELAY: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
pub enum ProvisionError {
    #[error("tenant `{name}`: the cluster refused its configuration: {reason}")]
    Refused { name: String, reason: String },
    #[error("tenant `{name}` is on another shard or is being moved; list it only in --tenants of the shard that serves it")]
    Moved { name: String },
    #[error(
        "tenant `{name}` is not created, because the cluster is a standby, or its forced promotion may have missed tenants; promote or \
         restore the tenant, or run `kvbackup abort standby` to let it start empty, and then restart the member"
    )]
    AwaitsPromotion { name: String },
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

/// Whether the tenant is missing while the shard has a standby's sealed stage. Its records may then be in the primary's backup.
async fn awaits_promotion(group: &Group, views: &Views, name: &str) -> bool {
    while views.latest().tenant(name).is_none() {
        match group.read_barrier(tokio::time::Instant::now() + ATTEMPT_TIMEOUT).await {
            Ok(point) => return point.view.tenant(name).is_none() && !point.view.standby().stages.is_empty(),
            Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
    false
}

/// Proposes the tenant until the group responds, and has the feature level that the tenant needs.
///
/// A configuration that is already in effect changes nothing.
///
/// # Errors
/// Fails if the group rejects the tenant, another shard has it, or this member stops.
pub async fn put(group: &Group, views: &Views, spec: &TenantSpec) -> Result<TenantReport, ProvisionError> {
    let name = &spec.name;
    if awaits_promotion(group, views, name).await {
        return Err(ProvisionError::AwaitsPromotion { name: name.clone() });
    }

    let request = TenantRequest {
        config: spec.config.clone(),
        access: spec.access.clone(),
        weight: spec.weight,
        options: spec.options,
    };
    loop {
        let command = Command::put_tenant(name.clone(), request.clone());
        match group.propose(command, tokio::time::Instant::now() + ATTEMPT_TIMEOUT).await {
            Ok(Response::Refused(Refusal::TenantMoving)) => {
                let barrier = group.read_barrier(tokio::time::Instant::now() + ATTEMPT_TIMEOUT).await;
                if barrier.is_ok_and(|point| point.view.tenant(name).is_none_or(|tenant| tenant.left_for().is_some())) {
                    return Err(ProvisionError::Moved { name: name.clone() });
                }
                // A freeze ends by itself.
                tokio::time::sleep(RETRY_DELAY).await;
            }
            Ok(response) => {
                let reason = format!("{response:?}");
                let name = name.clone();
                return response.tenant_report().ok_or(ProvisionError::Refused { name, reason });
            }
            // Retrying is safe, because the command is idempotent. `propose` has already waited for a leader.
            Err(error @ (ProposeError::NoLeader { .. } | ProposeError::Deadline { .. })) => {
                tracing::info!(tenant = name, %error, "the tenant's configuration has not been accepted yet; trying again");
                tokio::time::sleep(RETRY_DELAY).await;
            }
            // The leader raises the level once every member supports it, whether or not they are ready.
            Err(ProposeError::NotYetSupported { needs, .. }) => {
                let remedy = "upgrade every member and remove --hold-level, or remove the new limit from --tenants and restart";
                tracing::warn!(tenant = name, %needs, remedy, "a limit of the tenant needs a higher feature level; trying again");
                tokio::time::sleep(LEVEL_RETRY_DELAY).await;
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

/// Suspends the tenants that an earlier file declared and `declared` lacks. Their data and their credentials stay, so declaring one again
/// resumes it. Returns the revision of the last change, or 0.
pub async fn suspend_undeclared(group: &Group, views: &Views, declared: &[TenantSpec]) -> u64 {
    let reports = loop {
        match group.read_barrier(tokio::time::Instant::now() + ATTEMPT_TIMEOUT).await {
            Ok(point) => break point.view.tenant_reports(),
            Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    };

    let mut revision = 0;
    for report in reports {
        let tenant = report.name.as_str();
        let is_declared = declared.iter().any(|spec| spec.name == tenant);
        let is_served = report.state == TenantState::Active && report.config.limits.access != Access::Suspended;
        if is_declared || !is_served || !is_from_file(&report) || report.departure.is_some() {
            continue;
        }
        // Its entry may still be in the file of the shard that it came from.
        if report.origin.is_some() {
            tracing::warn!(
                tenant,
                "the tenant came by a move, and stays in service although --tenants lacks it; add it to the file"
            );
            continue;
        }

        let mut spec = TenantSpec {
            name: tenant.to_owned(),
            config: report.config,
            access: report.access,
            weight: report.weight,
            options: report.options,
        };
        spec.config.limits.access = Access::Suspended;
        match put(group, views, &spec).await {
            Ok(suspended) => {
                revision = suspended.revision;
                tracing::warn!(
                    tenant,
                    "suspended the tenant, because --tenants lacks it; its data stays, and adding it again resumes it"
                );
            }
            Err(error) => tracing::error!(tenant, error = &error as &dyn std::error::Error, "failed to suspend the tenant"),
        }
    }
    revision
}

/// A signed token of a provisioned tenant.
pub struct Credential {
    /// The name of the grant, or `None` for the tenant's own token.
    pub grant: Option<String>,
    pub token: String,
}

/// Signs the tokens that `spec` declares and that are in effect according to `report`.
pub fn credentials(signer: &Signer, cluster: ClusterId, shard: u32, spec: &TenantSpec, report: &TenantReport) -> Vec<Credential> {
    let cluster = cluster.to_string();
    let own = if spec.access.own_token {
        report.own_claims(&cluster, shard)
    } else {
        None
    };
    let own = own.map(|claims| Credential {
        grant: None,
        token: signer.sign(&claims),
    });
    let grants = spec.access.grants.iter().filter_map(|grant| {
        Some(Credential {
            token: signer.sign(&report.grant_claims(&cluster, shard, &grant.name)?),
            grant: Some(grant.name.clone()),
        })
    });
    own.into_iter().chain(grants).collect()
}

/// Writes `<tenant>.token` or `<tenant>.<grant>.token` atomically, readable by the owner only. A tenant's name has no dot, so the names
/// cannot collide.
pub fn write_token(directory: &Path, name: &str, Credential { grant, token }: &Credential) -> Result<(), ProvisionError> {
    let file = match grant {
        Some(grant) => format!("{name}.{grant}.token"),
        None => format!("{name}.token"),
    };
    let path = directory.join(file);
    let write = || -> std::io::Result<()> {
        fs::create_dir_all(directory)?;
        let mut temporary = tempfile::NamedTempFile::new_in(directory)?;
        writeln!(temporary, "{token}")?;
        temporary.persist(&path)?;
        Ok(())
    };
    write().map_err(|source| ProvisionError::Token {
        name: name.to_owned(),
        path,
        source,
    })
}
