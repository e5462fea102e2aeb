//! The member that the admin port is of.

use std::{path::PathBuf, sync::Arc, time::Duration};

use kvfleet_api::admin::LevelRange;
use prometheus_client::registry::Registry;
use tokio::{sync::Notify, time::Instant};

use crate::{
    data_dir::{DataDir, MemberIdentity},
    log::Wal,
    net::tls::TlsDirectory,
    raft::Group,
    state::Views,
    telemetry::health::Health,
};

/// What the admin port speaks of. Cheap to clone.
#[derive(Clone)]
pub struct AdminContext {
    /// The group that it takes part in.
    pub group: Group,
    /// The state machine.
    pub views: Views,
    /// The log.
    pub log: Wal,
    /// Its certificates.
    pub tls: TlsDirectory,
    /// Notified when a rebuild is on disk: the process ends, and the next start carries it out.
    pub rebuild_requested: Arc<Notify>,
    /// Who it is.
    pub identity: MemberIdentity,
    /// Its name.
    pub name: Arc<str>,
    /// Its data directory.
    pub data_dir: Arc<PathBuf>,
    /// What `/readyz` says.
    pub health: Health,
    /// The metrics.
    pub registry: Arc<Registry>,
}

impl AdminContext {
    /// When an answer to a request that comes now is too late.
    pub(super) fn deadline(&self) -> Instant {
        let milliseconds = self.views.latest().settings().request_timeout_ms;
        Instant::now() + Duration::from_millis(milliseconds)
    }

    /// The feature levels that its program knows.
    pub(super) fn supported_levels(&self) -> LevelRange {
        let (lowest, highest) = self.group.supported_levels();
        LevelRange {
            lowest: lowest.0,
            highest: highest.0,
        }
    }
}

/// Bytes of a data directory. Walks it, off the async threads.
pub(super) async fn storage_used(path: &Arc<PathBuf>) -> u64 {
    let path = Arc::clone(path);
    tokio::task::spawn_blocking(move || DataDir::used_bytes(&path)).await.unwrap_or(0)
}
