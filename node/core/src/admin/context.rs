//! State shared by the admin port's handlers.

use std::{path::PathBuf, sync::Arc, time::Duration};

use kvfleet_api::admin::LevelRange;
use prometheus_client::registry::Registry;
use tokio::{sync::Notify, time::Instant};

use super::copier::Copier;
use crate::{
    activity::routes::ActivityEndpoint,
    auth::Authenticator,
    data_dir::{DataDir, MemberIdentity},
    log::Wal,
    net::{data_tls::DataTls, tls::TlsDirectory},
    raft::Group,
    state::Views,
    telemetry::health::Health,
};

/// Handles to the parts of a running member. Cheap to clone.
#[derive(Clone)]
pub struct AdminContext {
    pub group: Group,
    pub views: Views,
    pub log: Wal,
    pub copier: Arc<Copier>,
    pub tls: TlsDirectory,
    pub auth: Authenticator,
    pub data_tls: Arc<DataTls>,
    /// Notified when a rebuild request is on disk. The process then exits, and the next start performs the rebuild.
    pub rebuild_requested: Arc<Notify>,
    pub identity: MemberIdentity,
    pub name: Arc<str>,
    pub data_dir: Arc<PathBuf>,
    pub health: Health,
    pub registry: Arc<Registry>,
    pub activity: ActivityEndpoint,
}

impl AdminContext {
    /// Returns the deadline for a request that arrives now.
    pub(super) fn deadline(&self) -> Instant {
        let milliseconds = self.views.latest().settings().request_timeout_ms;
        Instant::now() + Duration::from_millis(milliseconds)
    }

    /// Returns the feature levels that this binary supports.
    pub(super) fn supported_levels(&self) -> LevelRange {
        let (lowest, highest) = self.group.supported_levels();
        LevelRange {
            lowest: lowest.0,
            highest: highest.0,
        }
    }
}

/// Returns the size of the data directory in bytes. Walks it on a blocking thread.
pub(super) async fn storage_used(path: &Arc<PathBuf>) -> u64 {
    let path = Arc::clone(path);
    tokio::task::spawn_blocking(move || DataDir::used_bytes(&path)).await.unwrap_or(0)
}
