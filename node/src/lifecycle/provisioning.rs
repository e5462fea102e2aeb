//! Loads the tenants and the signing key that a member provisions itself when there is no operator.

use std::path::PathBuf;

use kvfleet_api::tenant::TenantLimits;
use kvfleet_identity::Signer;
use kvfleet_node_core::{
    config::{Addresses, Mode},
    data_dir::DataDir,
    standalone::{
        banner, certificates, signing,
        tenants::{self, TenantSpec},
    },
};

use super::error::LifecycleError;

/// Tenants to configure, and the means to issue their tokens.
pub(super) struct Provisioning {
    pub(super) tenants: Vec<TenantSpec>,
    /// The signing key and the directory for tokens. Without a directory, the tokens are printed in the welcome message.
    pub(super) credentials: Option<(Signer, Option<PathBuf>)>,
}

/// Returns the TLS directory, the path of the token keys, and the provisioning input. Reads the files here so that an invalid one fails
/// startup.
pub(super) fn load(mode: &Mode, addresses: &Addresses, data_dir: &DataDir) -> Result<(PathBuf, PathBuf, Provisioning), LifecycleError> {
    let defaults = match addresses.redis {
        Some(_) => TenantLimits::default_with_redis(),
        None => TenantLimits::default(),
    };
    match mode {
        Mode::Cluster {
            tls_dir,
            token_keys,
            standalone,
            ..
        } => {
            let tenants = standalone.tenants.as_deref().map(|path| tenants::read(path, &defaults));
            let tenants = tenants.transpose()?.unwrap_or_default();
            let credentials = match &standalone.credentials {
                Some((path, directory)) => Some((signing::read(path)?, Some(directory.clone()))),
                None => None,
            };
            Ok((tls_dir.clone(), token_keys.clone(), Provisioning { tenants, credentials }))
        }
        Mode::SingleNode { tls, .. } => {
            let certificates = certificates::ensure_in_data_dir(data_dir.path(), data_dir.identity().cluster)?;
            if let Some(mode) = tls {
                certificates::set_tls_mode(&certificates, *mode)?;
            }
            let provisioning = Provisioning {
                tenants: vec![banner::demo_tenant(defaults)],
                credentials: Some((signing::read(&certificates.join("jwt.pem"))?, None)),
            };
            Ok((certificates.clone(), certificates.join("jwks.json"), provisioning))
        }
    }
}
