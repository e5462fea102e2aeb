//! The resources of an open member, shared by the Blank, Running and Draining states.

use std::sync::Arc;

use kvfleet_api::admin::MemberAddress;
use kvfleet_node_core::{admin::AdminContext, changefeed::Feeds, data_dir::DataDir, http::Server, ingress::relay::Relay, peer::Transport};
use kvfleet_node_state::storage::{FlushMonitorGuard, MaintenanceGuard};
use tokio::{
    sync::{Mutex, mpsc},
    task::JoinSet,
};

use super::{admin_port::AdminPort, disk_monitor::DiskMonitor, error::LifecycleError, process::Process, provisioning::Provisioning};
use crate::redis::RedisServer;

/// A member whose stores are open and whose ports are served.
pub(super) struct OpenMember<'a> {
    pub(super) process: &'a Process,
    pub(super) member: AdminContext,
    pub(super) transport: Transport,
    pub(super) data_dir: DataDir,
    /// The address advertised to peers.
    pub(super) self_address: MemberAddress,
    pub(super) data_port: Server,
    pub(super) redis_port: Option<RedisServer>,
    /// Closed before the data port, which open feeds would keep from draining.
    pub(super) feeds: Feeds,
    /// Closed together with `feeds`, because it forwards feeds too.
    pub(super) relay: Arc<Relay>,
    /// Background tasks, aborted at shutdown.
    pub(super) tasks: JoinSet<()>,
    pub(super) _admin_port: AdminPort,
    pub(super) provisioning: Provisioning,
    pub(super) failures: Mutex<mpsc::UnboundedReceiver<String>>,
    /// Runs until dropped, so it also covers shutdown.
    pub(super) _disk_monitor: DiskMonitor,
    pub(super) _flush_monitor: FlushMonitorGuard,
    pub(super) _maintenance: MaintenanceGuard,
    // Declared last, so that it is removed after everything that uses it is dropped.
    pub(super) temp_dir: Option<tempfile::TempDir>,
}

impl OpenMember<'_> {
    /// Resolves with the error when storage or Raft fails.
    pub(super) async fn failed(&self) -> LifecycleError {
        let group = &self.member.group;
        let mut failures = self.failures.lock().await;
        let reason = tokio::select! {
            Some(reason) = failures.recv() => reason,
            reason = group.failed() => reason,
        };
        if let Some(error) = group.level_error() {
            return LifecycleError::NewerLevel(error);
        }
        if let Some(damage) = group.damage()
            && let Err(error) = self.data_dir.quarantine(&damage)
        {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "failed to record the damage for the next start"
            );
        }
        LifecycleError::Failed(reason)
    }
}
