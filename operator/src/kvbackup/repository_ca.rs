//! Tracks the expiry of a repository's `caBundle`, for a KvBackup or a KvRestore.

use std::time::{Duration, Instant};

use k8s_openapi::{api::core::v1::ConfigMap, jiff::Timestamp};
use kube::Api;
use kvfleet_crds::backup::{CaBundle, Repository};

use super::bucket;
use crate::{
    error::chain,
    expiry::{Expiry, Warning},
    runtime::context::Context,
};

/// Interval between reads of the ConfigMap. It lacks the operator's label, so no watch covers it.
const READ_INTERVAL: Duration = Duration::from_secs(60);

/// The last read of the bundle.
#[derive(Default)]
pub struct RepositoryCa {
    bundle: Option<CaBundle>,
    read_at: Option<Instant>,
    expiry: Option<Expiry>,
}

impl RepositoryCa {
    /// Reads the bundle if that is due. A failed read keeps the last result, because a warning must not stop a backup or a restore.
    pub async fn warning(&mut self, context: &Context, namespace: &str, repository: &Repository, now: Timestamp) -> Option<Warning> {
        let bundle = bucket::of(repository)?.ca_bundle?;
        if self.bundle.as_ref() != Some(bundle) {
            *self = RepositoryCa {
                bundle: Some(bundle.clone()),
                ..RepositoryCa::default()
            };
        }

        let name = &bundle.config_map;
        if self.read_at.is_none_or(|time| time.elapsed() >= READ_INTERVAL) {
            self.read_at = Some(Instant::now());
            match Api::<ConfigMap>::namespaced(context.client.clone(), namespace).get_opt(name).await {
                Ok(found) => self.expiry = found.and_then(|found| Expiry::of_bundle(found.data?.get(&bundle.key)?)),
                Err(error) => tracing::warn!(namespace, name, error = %chain(&error), "cannot read the ConfigMap of caBundle"),
            }
        }

        let subject = format!("the repository's CA in the ConfigMap {name}");
        self.expiry?
            .warning(&subject, &format!("add the new CA to its key {}", bundle.key), now)
    }
}
