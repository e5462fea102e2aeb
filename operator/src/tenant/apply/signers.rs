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
const KEY_TTL: Duration = Duration::from_secs(10);
/// The same while no token is signed.
const IDLE_KEY_TTL: Duration = Duration::from_secs(300);

/// By cluster: the KvCluster's uid, when the Secret was read, and what it holds.
type Entries = HashMap<Key, (Option<String>, Instant, Arc<Signer>)>;

pub struct SignerCache {
    context: Arc<Context>,
    entries: Locked<Entries>,
}

impl SignerCache {
    pub fn new(context: Arc<Context>) -> Self {
        SignerCache {
            context,
            entries: Locked::default(),
        }
    }

    pub fn forget(&self, cluster: &Key) {
        self.entries.lock().remove(cluster);
    }

    /// Tells one key from another, by what was read last. A key that may have changed is read first.
    pub async fn fingerprint(&self, cluster: &KvCluster) -> Option<String> {
        let cached = self.entries.lock().get(&key(cluster)).cloned();
        let signer = match cached {
            Some((_, read_at, signer)) if self.context.secrets.is_current(&key(cluster), read_at, IDLE_KEY_TTL) => signer,
            _ => self.get(cluster).await.ok()?,
        };
        Some(crate::hash::short(&serde_json::to_vec(&signer.published()).ok()?))
    }

    /// The key that signs a cluster's tokens.
    ///
    /// # Errors
    /// [`Error::Pending`] while its Secret is not there; [`Error::Certificate`] when it holds no key; [`Error::Kubernetes`].
    pub async fn get(&self, cluster: &KvCluster) -> Result<Arc<Signer>, Error> {
        let key = key(cluster);
        let namespace = &key.0;
        if let Some((uid, read_at, signer)) = self.entries.lock().get(&key)
            && *uid == cluster.uid()
            && self.context.secrets.is_current(&key, *read_at, KEY_TTL)
        {
            return Ok(signer.clone());
        }
        let name = ClusterNames::new(&key.1).jwt_secret();
        let api: Api<Secret> = Api::namespaced(self.context.client.clone(), namespace);
        let now = Instant::now();
        let secret = api
            .get_opt(&name)
            .await
            .map_err(Error::kubernetes(format!("read Secret {namespace}/{name}")))?
            .ok_or_else(|| Error::Pending(format!("the Secret {name} is not there yet")))?;
        let pem = secret
            .data
            .as_ref()
            .and_then(|data| data.get("signing-key.pem"))
            .ok_or_else(|| Error::Pending(format!("the Secret {name} has no signing-key.pem yet")))?;
        let signer = Arc::new(Signer::from_pem(&String::from_utf8_lossy(&pem.0))?);
        self.entries.lock().insert(key, (cluster.uid(), now, signer.clone()));
        Ok(signer)
    }
}
