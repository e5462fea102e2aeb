//! Fatal errors of a member.

use std::{error::Error, path::PathBuf};

use kvfleet_node_core::{
    auth::KeysError,
    data_dir::DataDirError,
    log::OpenError,
    net::tls::TlsError,
    peer::TransportError,
    raft::StartError,
    runtime::descriptors::TooFewDescriptors,
    standalone::{certificates::CertificatesError, signing::SigningKeyError, tenants::TenantsFileError},
};
use kvfleet_node_state::storage::StoreError;

use super::ports::PortError;
use crate::migration::MigrationError;

/// An error that stops a member, at startup or later. It is logged last, followed by its sources.
#[derive(Debug, thiserror::Error)]
pub enum LifecycleError {
    #[error(transparent)]
    Port(#[from] PortError),
    #[error(transparent)]
    Descriptors(#[from] TooFewDescriptors),
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error("cannot create a temporary data directory; specify one with --data-dir")]
    TempDir(#[source] std::io::Error),
    /// The certificates of a single member cannot be generated.
    #[error(transparent)]
    Certificates(#[from] CertificatesError),
    #[error("tlsDir: {0}")]
    Tls(#[source] TlsError),
    #[error(transparent)]
    Tenants(#[from] TenantsFileError),
    #[error("signingKey: {0}")]
    SigningKey(#[from] SigningKeyError),
    #[error("{}: {}", .0.setting(), .0)]
    TokenKeys(#[from] KeysError),
    /// The data of an earlier release cannot be migrated. Never counts as damage: a quarantined member could be replaced, although that
    /// release can still use its data.
    #[error(transparent)]
    Migration(#[from] MigrationError),
    #[error("the write-ahead log cannot be opened")]
    Log(#[from] OpenError),
    #[error("the state machine cannot be opened")]
    Store(#[from] StoreError),
    /// The log requires a feature level that this binary does not support.
    #[error(transparent)]
    NewerLevel(StoreError),
    #[error("the state machine cannot be opened: its files make the storage engine panic ({0})")]
    StorePanic(String),
    /// Data is missing from the log or the state machine.
    #[error("the log and the state machine are inconsistent: {0}")]
    Incomplete(String),
    /// The data of the only voter is damaged.
    #[error(
        "{reason}. No other member has this data, so keep the directory. Restore an intact copy of it, or restore a backup into a new \
         cluster. To accept the loss instead, save each tenant's readable records with `kvnode salvage --data-dir {} --tenant NAME`, and \
         import them into a new cluster",
        directory.display()
    )]
    OnlyCopyDamaged { reason: String, directory: PathBuf },
    /// The fence file shows that the member's group has been rebuilt.
    #[error("its group was rebuilt without it at term {0}, so its data belongs to the old group")]
    Superseded(u64),
    #[error(transparent)]
    Peer(#[from] TransportError),
    #[error("failed to start Raft")]
    Raft(#[from] StartError),
    /// A blocking startup task panicked or was cancelled.
    #[error("startup was interrupted: {0}")]
    Interrupted(#[from] tokio::task::JoinError),
    /// Storage or Raft failed, and continuing could lose acknowledged writes.
    #[error("the member cannot continue: {0}; it recovers when restarted")]
    Failed(String),
}

impl LifecycleError {
    /// Returns an error mapper for the failure to spawn a thread that monitors `subject`.
    pub(super) fn spawn_failed(subject: &str) -> impl FnOnce(std::io::Error) -> LifecycleError {
        move |error| LifecycleError::Failed(format!("failed to spawn a thread to monitor {subject}: {error}"))
    }

    /// Whether the member's own data cannot be trusted. Any other error (another member's data, a newer format, an unresponsive disk, an
    /// invalid configuration) exits the process, and may be resolved by the next start.
    pub(super) fn is_damage(&self) -> bool {
        match self {
            LifecycleError::DataDir(error) => error.is_damage(),
            LifecycleError::Log(error) => matches!(error, OpenError::Damaged { .. }),
            LifecycleError::Store(error) => error.is_damage(),
            LifecycleError::StorePanic(_) | LifecycleError::Incomplete(_) | LifecycleError::Raft(StartError::StateBehindLog { .. }) => true,
            LifecycleError::Superseded(_) | LifecycleError::OnlyCopyDamaged { .. } => true,
            _ => false,
        }
    }
}

/// Formats an error with its chain of sources, as in `cannot open x: no such file`.
pub fn with_sources(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        let reason = error.to_string();
        // Some errors repeat their source in their own text.
        if !text.ends_with(&reason) {
            text.push_str(": ");
            text.push_str(&reason);
        }
        source = error.source();
    }
    text
}
