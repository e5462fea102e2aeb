//! The Running state: the member serves requests, applies the replicated log level, and provisions tenants if there is no operator.

use std::time::Duration;

use tokio::sync::watch;

use super::{error::LifecycleError, open_member::OpenMember, removed, signals::Signals};
use crate::{
    config::{LogLevel, Mode},
    logging::LevelHandle,
    standalone::{banner::Banner, provision},
    state::Views,
};

/// Maximum wait for this member to apply the tenant configurations that it proposed.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) enum Exit {
    Shutdown,
    Removed,
}

/// Waits until shutdown is requested, a rebuild is ordered, or the member is removed.
pub(super) async fn wait(open: &OpenMember<'_>, level: &LevelHandle, signals: &Signals) -> Result<Exit, LifecycleError> {
    let configured = open.process.config.logging.level;
    tokio::select! {
        () = signals.shutdown_requested() => Ok(Exit::Shutdown),
        () = open.member.rebuild_requested.notified() => Ok(Exit::Shutdown),
        () = removed::wait(open) => Ok(Exit::Removed),
        error = open.failed() => Err(error),
        () = sync_log_level(&open.member.views, level, configured) => Err(LifecycleError::Failed("the state machine has stopped".to_owned())),
        never = provision_tenants(open) => match never {},
    }
}

/// Keeps the log level in sync with the replicated settings. Resolves when the state machine stops.
async fn sync_log_level(views: &Views, level: &LevelHandle, configured: LogLevel) {
    let mut applied: watch::Receiver<Option<u64>> = views.subscribe();
    let mut current = configured;
    loop {
        let desired = {
            let view = views.latest();
            let settings = view.settings();
            // Generation 0 means that no settings have been stored yet, so the configured level applies.
            if settings.generation == 0 {
                configured
            } else {
                settings.log_level.parse().unwrap_or(configured)
            }
        };
        if desired != current {
            level.set(desired);
            tracing::info!(level = ?desired, "the log level has changed");
            current = desired;
        }
        if applied.changed().await.is_err() {
            return;
        }
    }
}

/// Waits for the feature level, configures the tenants, writes their tokens and then allows readiness. Never resolves.
async fn provision_tenants(open: &OpenMember<'_>) -> std::convert::Infallible {
    let (cluster, group) = (open.data_dir.identity().cluster, &open.member.group);
    let may_have_operator = matches!(&open.process.config.mode, Mode::Cluster { standalone, .. } if standalone.members.is_empty());
    if !may_have_operator {
        group.expect_no_settings();
    }
    group.level_settled().await;
    let (mut incomplete, mut revision, mut printed_token) = (Vec::new(), 0, None);
    for tenant in &open.provisioning.tenants {
        let status = match provision::put(group, tenant).await {
            Ok(status) => status,
            Err(error) => {
                tracing::error!(
                    tenant = tenant.name,
                    error = &error as &dyn std::error::Error,
                    "failed to configure the tenant"
                );
                continue;
            }
        };
        tracing::info!(tenant = status.name, revision = status.revision, "configured the tenant");
        revision = status.revision.max(revision);
        if status.config != tenant.config {
            incomplete.push(tenant);
        }
        let Some((key, directory)) = &open.provisioning.credentials else {
            continue;
        };
        let token = provision::token(key, cluster, open.process.config.shard, &status);
        match directory {
            Some(directory) => {
                if let Err(error) = provision::write_token(directory, &status.name, &token) {
                    tracing::error!(
                        tenant = status.name,
                        error = &error as &dyn std::error::Error,
                        "failed to write the tenant's token"
                    );
                }
            }
            None => printed_token = Some(token),
        }
    }
    // A follower applies the entry after the leader has responded. A timeout is harmless: a lagging member is not ready anyway.
    let _ = group.wait_revision(revision, tokio::time::Instant::now() + APPLY_TIMEOUT).await;
    open.process.health.set_provisioned();
    if let Some(token) = printed_token {
        print_welcome(open, &token);
    }
    // These tenants have limits that need a higher feature level than the group is held at.
    for tenant in incomplete {
        if let Err(error) = provision::put_with_all_limits(group, &open.member.views, tenant).await {
            tracing::error!(
                tenant = tenant.name,
                error = &error as &dyn std::error::Error,
                "failed to apply all limits of the tenant"
            );
        }
    }
    std::future::pending().await
}

fn print_welcome(open: &OpenMember<'_>, token: &str) {
    use std::io::Write;
    let ports = &open.process.ports;
    let welcome = Banner {
        data: ports.data.local,
        health: ports.health.local,
        metrics: ports.metrics.local,
        token,
        data_dir: open.data_dir.path(),
        temporary: open.temp_dir.is_some(),
    };
    let mut out = std::io::stdout().lock();
    // Ignore the error of a closed stdout.
    let _ = out.write_all(welcome.text().as_bytes()).and_then(|()| out.flush());
}
