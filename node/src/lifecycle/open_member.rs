//! An open member, as blank, running and draining know it.

use std::sync::Arc;

use kvfleet_api::admin::MemberAddress;
use tokio::{
    sync::{Mutex, mpsc},
    task::JoinSet,
};

use super::{
    admin_port::AdminPort, disk_monitor::DiskMonitor, error::LifecycleError, process::Process, provisioning::Provisioning,
    temp_dir::TempDataDir,
};
use crate::{
    admin::AdminContext,
    changefeed::Feeds,
    data_dir::DataDir,
    http::{Server, relay::Relay},
    peer::Transport,
    storage::{FlushMonitorGuard, MaintenanceGuard},
};

/// A member whose stores are open and whose ports serve.
pub(super) struct OpenMember<'a> {
    pub(super) process: &'a Process,
    pub(super) member: AdminContext,
    pub(super) transport: Transport,
    pub(super) data_dir: DataDir,
    /// As the others know it.
    pub(super) self_address: MemberAddress,
    pub(super) data_port: Server,
    /// Ended before the data port is: they would hold it open.
    pub(super) feeds: Feeds,
    /// Closed with them, for the feeds that it forwards.
    pub(super) relay: Arc<Relay>,
    /// What goes on beside serving; ends with the member.
    pub(super) tasks: JoinSet<()>,
    pub(super) _admin_port: AdminPort,
    pub(super) provisioning: Provisioning,
    pub(super) failures: Mutex<mpsc::UnboundedReceiver<String>>,
    /// Watches as long as this is there, so also while the member closes.
    pub(super) _disk_monitor: DiskMonitor,
    pub(super) _flush_monitor: FlushMonitorGuard,
    pub(super) _maintenance: MaintenanceGuard,
    // Last, so that it goes when nothing uses it any more.
    pub(super) temp_dir: Option<TempDataDir>,
}

impl OpenMember<'_> {
    /// Resolves when storage or Raft has failed, with the reason.
    pub(super) async fn failed(&self) -> LifecycleError {
        let (group, mut failures) = (&self.member.group, self.failures.lock().await);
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
                "the damage could not be noted for the next start"
            );
        }
        LifecycleError::Failed(reason)
    }
}
