//! Part of a group: serves, follows the replicated settings, and where there is no operator does its part.

use std::time::Duration;

use tokio::sync::watch;

use super::{error::LifecycleError, open::Open, removed, signals::Signals};
use crate::{
    config::{LogLevel, Mode},
    logging::Level,
    standalone::{provision, welcome::Welcome},
    state::Views,
};

/// Longest wait for this member to apply the tenants that it has put.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// How the state was left.
pub(super) enum Left {
    /// The process was asked to end.
    Asked,
    /// The group has removed this member.
    Removed,
}

/// Until the process is asked to end, or the member has no group any more.
pub(super) async fn wait(open: &Open<'_>, level: &Level, signals: &Signals) -> Result<Left, LifecycleError> {
    let configured = open.process.config.logging.level;
    tokio::select! {
        () = signals.end() => Ok(Left::Asked),
        () = open.member.rebuild_ordered.notified() => Ok(Left::Asked),
        () = removed::known(open) => Ok(Left::Removed),
        error = open.failed() => Err(error),
        () = follow_settings(&open.member.views, level, configured) => Err(LifecycleError::Failed("the state machine has stopped".to_owned())),
        never = provide(open) => match never {},
    }
}

/// Sets the log level whenever the replicated settings name another one. Resolves when the state machine is gone.
async fn follow_settings(views: &Views, level: &Level, configured: LogLevel) {
    let mut applied: watch::Receiver<Option<u64>> = views.subscribe();
    let mut current = configured;
    loop {
        let wanted = {
            let view = views.latest();
            let settings = view.settings();
            // Generation 0: no settings have been sent yet, so the configuration's level holds.
            if settings.generation == 0 {
                configured
            } else {
                settings.log_level.parse().unwrap_or(configured)
            }
        };
        if wanted != current {
            level.set(wanted);
            tracing::info!(level = ?wanted, "the log level has changed");
            current = wanted;
        }
        if applied.changed().await.is_err() {
            return;
        }
    }
}

/// Waits for the feature level, puts the tenants of the file in force, writes their tokens and allows readiness. Never resolves.
async fn provide(open: &Open<'_>) -> std::convert::Infallible {
    let (cluster, group) = (open.data_dir.identity().cluster, &open.member.group);
    let may_have_operator = matches!(&open.process.config.mode, Mode::Cluster { standalone, .. } if standalone.members.is_empty());
    if !may_have_operator {
        group.expect_no_settings();
    }
    group.level_settled().await;
    let (mut unfinished, mut revision, mut printed_token) = (Vec::new(), 0, None);
    for wanted in &open.duties.tenants {
        let status = match provision::put(group, wanted).await {
            Ok(status) => status,
            Err(error) => {
                tracing::error!(
                    tenant = wanted.name,
                    error = &error as &dyn std::error::Error,
                    "the tenant is not in force"
                );
                continue;
            }
        };
        tracing::info!(tenant = status.name, revision = status.revision, "the tenant is in force");
        revision = status.revision.max(revision);
        if status.config != wanted.config {
            unfinished.push(wanted);
        }
        let Some((key, directory)) = &open.duties.credentials else {
            continue;
        };
        let token = provision::token(key, cluster, open.process.config.shard, &status);
        match directory {
            Some(directory) => {
                if let Err(error) = provision::write_token(directory, &status.name, &token) {
                    tracing::error!(
                        tenant = status.name,
                        error = &error as &dyn std::error::Error,
                        "the tenant's token is not written"
                    );
                }
            }
            None => printed_token = Some(token),
        }
    }
    // The leader has answered; a follower applies the entry later. A member that stays behind is not ready for that reason.
    let _ = group.wait_revision(revision, tokio::time::Instant::now() + APPLY_TIMEOUT).await;
    open.process.health.provisioned();
    if let Some(token) = printed_token {
        welcome(open, &token);
    }
    // The level is held below the one that knows all of their limits.
    for wanted in unfinished {
        if let Err(error) = provision::put_all(group, &open.member.views, wanted).await {
            tracing::error!(
                tenant = wanted.name,
                error = &error as &dyn std::error::Error,
                "not all limits of the tenant are in force"
            );
        }
    }
    std::future::pending().await
}

fn welcome(open: &Open<'_>, token: &str) {
    use std::io::Write;
    let ports = &open.process.ports;
    let welcome = Welcome {
        data: ports.data.local,
        health: ports.health.local,
        metrics: ports.metrics.local,
        token,
        data_dir: open.data_dir.path(),
        temporary: open.temporary.is_some(),
    };
    let mut out = std::io::stdout().lock();
    // It is lost when standard output is closed.
    let _ = out.write_all(welcome.text().as_bytes()).and_then(|()| out.flush());
}
