//! The keys that sign tokens, one for each cluster.
//!
//! In: the Secret `<cluster>-jwt`. Out: a [`Signer`], kept until the Secret changes: many Tenants want the same one. Absent: the making of keys.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};
use kvfleet_crds::{KvCluster, names::ClusterNames};
use kvfleet_identity::Signer;

use crate::{
    error::Error,
    runtime::{
        context::Context,
        key::{Key, key},
        locked::Locked,
    },
};

/// How long a signing key is taken from memory while its Secret is not watched.
const RECHECK: Duration = Duration::from_secs(10);
/// The same while no token is signed.
const RECHECK_IDLE: Duration = Duration::from_secs(300);

/// By cluster: the KvCluster's uid, when the Secret was read, and what it holds.
type Known = HashMap<Key, (Option<String>, Instant, Arc<Signer>)>;

pub struct Signers {
    context: Arc<Context>,
    known: Locked<Known>,
}

impl Signers {
    pub fn new(context: Arc<Context>) -> Self {
        Signers {
            context,
            known: Locked::default(),
        }
    }

    pub fn forget(&self, cluster: &Key) {
        self.known.lock().remove(cluster);
    }

    /// Tells one key from another, by what was read last. A key that may have changed is read first.
    pub async fn fingerprint(&self, cluster: &KvCluster) -> Option<String> {
        let known = self.known.lock().get(&key(cluster)).cloned();
        let signer = match known {
            Some((_, checked, signer)) if self.context.secrets.is_current(&key(cluster), checked, RECHECK_IDLE) => signer,
            _ => self.of(cluster).await.ok()?,
        };
        Some(crate::hash::short(&serde_json::to_vec(&signer.published()).ok()?))
    }

    /// The key that signs a cluster's tokens.
    ///
    /// # Errors
    /// [`Error::Waits`] while its Secret is not there; [`Error::Certificate`] when it holds no key; [`Error::Kubernetes`].
    pub async fn of(&self, cluster: &KvCluster) -> Result<Arc<Signer>, Error> {
        let key = key(cluster);
        let namespace = &key.0;
        if let Some((uid, checked, signer)) = self.known.lock().get(&key)
            && *uid == cluster.uid()
            && self.context.secrets.is_current(&key, *checked, RECHECK)
        {
            return Ok(signer.clone());
        }
        let name = ClusterNames::new(&key.1).jwt_secret();
        let api: Api<Secret> = Api::namespaced(self.context.client.clone(), namespace);
        let read = Instant::now();
        let secret = api
            .get_opt(&name)
            .await
            .map_err(Error::kubernetes(format!("read Secret {namespace}/{name}")))?
            .ok_or_else(|| Error::Waits(format!("the Secret {name} is not there yet")))?;
        let pem = secret
            .data
            .as_ref()
            .and_then(|data| data.get("signing-key.pem"))
            .ok_or_else(|| Error::Waits(format!("the Secret {name} has no signing-key.pem yet")))?;
        let signer = Arc::new(Signer::from_pem(&String::from_utf8_lossy(&pem.0))?);
        self.known.lock().insert(key, (cluster.uid(), read, signer.clone()));
        Ok(signer)
    }
}
