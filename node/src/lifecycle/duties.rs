//! What a member does itself where there is no operator: it forms its group, puts tenants in force, writes their tokens.

use std::path::PathBuf;

use kvfleet_identity::Signer;

use super::error::LifecycleError;
use crate::{
    config::Mode,
    data_dir::DataDir,
    standalone::{
        certificates, signing,
        tenants::{self, Wanted},
        welcome,
    },
};

/// What the member does beside serving.
pub(super) struct Duties {
    pub(super) tenants: Vec<Wanted>,
    /// The signing key, and where tokens go (none: shown in the welcome).
    pub(super) credentials: Option<(Signer, Option<PathBuf>)>,
}

/// Where certificates and keys are, and what the member does beside serving. Files are read here, so that a bad one stops the start.
pub(super) fn read(mode: &Mode, data_dir: &DataDir) -> Result<(PathBuf, PathBuf, Duties), LifecycleError> {
    match mode {
        Mode::Cluster {
            tls_dir,
            token_keys,
            standalone,
            ..
        } => {
            let tenants = standalone.tenants.as_deref().map(tenants::read).transpose()?.unwrap_or_default();
            let credentials = match &standalone.credentials {
                Some((path, directory)) => Some((signing::read(path)?, Some(directory.clone()))),
                None => None,
            };
            Ok((tls_dir.clone(), token_keys.clone(), Duties { tenants, credentials }))
        }
        Mode::Alone { .. } => {
            let certificates = certificates::beside_data(data_dir.path(), data_dir.identity().cluster)?;
            let duties = Duties {
                tenants: vec![Wanted::with_defaults(welcome::TENANT)],
                credentials: Some((signing::read(&certificates.join("jwt.pem"))?, None)),
            };
            Ok((certificates.clone(), certificates.join("jwks.json"), duties))
        }
    }
}
