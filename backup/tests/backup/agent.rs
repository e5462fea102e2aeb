//! `kvbackup run`.

mod history;
mod resume;
mod status;
mod tenants;

use std::path::PathBuf;

use kvfleet_api::backup::AgentStatus;
use kvfleet_client::data::Client;
use kvfleet_identity::Role;

use crate::harness::{Backup, Cluster, Kvbackup, Running, put};

pub fn repository(cluster: &Cluster) -> PathBuf {
    cluster.path("repository")
}

pub fn run(cluster: &Cluster) -> Kvbackup {
    Kvbackup::new("run")
        .repository(repository(cluster))
        .args(cluster.flags(Role::Backup))
}

pub async fn run_once(cluster: &Cluster) -> Backup {
    run(cluster).arg("--once").succeed().await;
    Backup::load(&repository(cluster)).await.unwrap()
}

fn start(cluster: &Cluster) -> Running {
    run(cluster).arg("--interval=1s").spawn()
}

async fn wait_for_records(cluster: &Cluster, tenant: &str, expected: &[(&str, &str)]) -> Backup {
    Backup::wait_for(&repository(cluster), tenant, expected).await
}

/// Waits until each of `tenants` tenants has a recovery point, and nothing fails.
async fn wait_until_current(agent: &Running, tenants: u64) -> AgentStatus {
    let is_current = |status: &AgentStatus| {
        status.lag_ms.is_some() && status.problem.is_none() && (status.tenants, status.tenants_without_point) == (tenants, 0)
    };
    agent.wait_for(is_current).await
}

/// Waits until the lag counts from a request that was sent after this call.
async fn wait_for_confirmation(agent: &Running) -> AgentStatus {
    let called = std::time::Instant::now();
    crate::harness::eventually(async || {
        let elapsed = called.elapsed();
        let status = agent.status::<AgentStatus>()?;
        anyhow::ensure!(status.lag_ms.is_some_and(|lag| u128::from(lag) < elapsed.as_millis()), "{status:?}");
        Ok(status)
    })
    .await
}
