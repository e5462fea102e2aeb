//! The Running state: the member serves requests, applies the replicated log level, and provisions tenants if there is no operator.

use std::time::Duration;

use kvfleet_api::access::Holder;
use kvfleet_node_core::{
    config::{LogLevel, Mode},
    logging::LevelHandle,
    standalone::{
        banner::Banner,
        certificates,
        provision::{self, Credential},
        tenants::TenantSpec,
    },
};
use kvfleet_node_state::state::Views;
use tokio::sync::watch;

use super::{error::LifecycleError, open_member::OpenMember, removed, signals::Signals};

/// Maximum wait for this member to apply the tenant configurations that it proposed.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// Minimum interval between checks of the log level. Otherwise every applied batch would wake the main thread.
const LOG_LEVEL_INTERVAL: Duration = Duration::from_millis(50);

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
            tracing::info!(log_level = ?desired, "the log level has changed");
            current = desired;
        }
        tokio::time::sleep(LOG_LEVEL_INTERVAL).await;
        if applied.changed().await.is_err() {
            return;
        }
    }
}

/// Waits for the feature level, configures the tenants, writes their tokens and then allows readiness. Never resolves.
async fn provision_tenants(open: &OpenMember<'_>) -> std::convert::Infallible {
    let group = &open.member.group;
    let views = &open.member.views;
    let may_have_operator = matches!(&open.process.config.mode, Mode::Cluster { standalone, .. } if standalone.members.is_empty());
    if !may_have_operator {
        group.expect_no_settings();
    }
    group.level_settled().await;
    let mut outcome = apply_tenants(open, &open.provisioning.tenants).await;
    if matches!(&open.process.config.mode, Mode::Cluster { standalone, .. } if standalone.tenants.is_some()) {
        let suspended_at = provision::suspend_undeclared(group, views, &open.provisioning.tenants).await;
        outcome.revision = outcome.revision.max(suspended_at);
        // The file may have ended a credential, and this member's readiness acknowledges that.
        group.wait_for_revocation(outcome.revision).await;
    }
    // A follower applies the entry after the leader has responded. A timeout is harmless: a lagging member is not ready anyway.
    let _ = group
        .wait_revision(outcome.revision, tokio::time::Instant::now() + APPLY_TIMEOUT)
        .await;
    open.process.health.set_provisioned();
    print_welcome(open, &outcome.unwritten);
    std::future::pending().await
}

#[derive(Default)]
struct Provisioned {
    /// The newest revision of a configuration.
    revision: u64,
    /// The tokens of a single node, which has no directory for them.
    unwritten: Vec<Credential>,
}

fn warn_of_unknown_issuers(spec: &TenantSpec, known: &[String]) {
    for grant in &spec.access.grants {
        if let Holder::Oidc { issuer, .. } | Holder::OidcClaims { issuer, .. } = &grant.holder
            && !known.contains(issuer)
        {
            let tenant = &spec.name;
            let grant = &grant.name;
            tracing::warn!(
                tenant,
                grant,
                issuer,
                ?known,
                "the grant applies to nobody until its issuer is in access.json"
            );
        }
    }
}

/// Configures the tenants, and writes their tokens.
async fn apply_tenants(open: &OpenMember<'_>, tenants: &[TenantSpec]) -> Provisioned {
    let cluster = open.data_dir.identity().cluster;
    let shard = open.process.config.shard;
    let mut outcome = Provisioned::default();
    for spec in tenants {
        let tenant = spec.name.as_str();
        let report = match provision::put(&open.member.group, &open.member.views, spec).await {
            Ok(report) => report,
            Err(error) => {
                tracing::error!(tenant, error = &error as &dyn std::error::Error, "failed to configure the tenant");
                continue;
            }
        };
        tracing::info!(tenant, revision = report.revision, "configured the tenant");
        outcome.revision = report.revision.max(outcome.revision);
        warn_of_unknown_issuers(spec, &open.member.auth.issuer_names());

        let Some((key, directory)) = &open.provisioning.credentials else {
            continue;
        };
        if !open.member.auth.report().signing_keys.iter().any(|kid| kid == key.key_id()) {
            let remedy = "use the current jwt.pem, or add its key to jwks.json and restart";
            tracing::error!(
                tenant,
                remedy,
                "--signing-key is not one of --token-keys, so the tenant's tokens are not written"
            );
            continue;
        }

        let credentials = provision::credentials(key, cluster, shard, spec, &report);
        let Some(directory) = directory else {
            outcome.unwritten = credentials;
            continue;
        };
        for credential in &credentials {
            if let Err(error) = provision::write_token(directory, tenant, credential) {
                tracing::error!(
                    tenant,
                    error = &error as &dyn std::error::Error,
                    "failed to write the tenant's token"
                );
            }
        }
    }
    outcome
}

/// Prints the banner of a single node. `credentials` are the demo tenant's own token and its admin token.
fn print_welcome(open: &OpenMember<'_>, credentials: &[Credential]) {
    use std::io::Write;
    let [own, admin, ..] = credentials else { return };
    let ports = &open.process.ports;
    let data_ca = open.data_dir.path().join("certs").join(certificates::DATA_CA);
    let welcome = Banner {
        data: ports.data.local,
        redis: ports.redis.as_ref().map(|port| port.local),
        health: ports.health.local,
        metrics: ports.metrics.local,
        admin: ports.admin.local,
        token: &own.token,
        admin_token: &admin.token,
        tls: open.member.auth.tls_mode(),
        data_ca: &std::path::absolute(&data_ca).unwrap_or(data_ca),
        data_dir: open.data_dir.path(),
        temporary: open.temp_dir.is_some(),
    };
    let mut out = std::io::stdout().lock();
    // Ignore the error of a closed stdout.
    let _ = out.write_all(welcome.text().as_bytes()).and_then(|()| out.flush());
}
