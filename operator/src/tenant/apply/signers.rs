//! Caches each cluster's token [`Signer`], loaded from the Secret `<cluster>-jwt`, until that Secret changes. All Tenants of a cluster
//! share it.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt};
use kvfleet_crds::{KvCluster, names::ClusterNames};
use kvfleet_identity::{KeySet, Signer};

use crate::{
    error::Error,
    runtime::{
        context::Context,
        key::{Key, key},
        locked::Locked,
    },
};

/// Cache lifetime of a signing key while its Secret is not watched.
const KEY_TTL: Duration = Duration::from_secs(10);
/// Cache lifetime of such a key while no token is being signed.
const IDLE_KEY_TTL: Duration = Duration::from_secs(300);

/// The KvCluster's uid, the time of the read, and the signer, by cluster.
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

    /// Returns a hash that identifies the signing key. Reloads the key first if it may have changed.
    pub async fn fingerprint(&self, cluster: &KvCluster) -> Option<String> {
        let cached = self.entries.lock().get(&key(cluster)).cloned();
        let signer = match cached {
            Some((_, read_at, signer)) if self.context.secrets.is_current(&key(cluster), read_at, IDLE_KEY_TTL) => signer,
            _ => self.get(cluster).await.ok()?,
        };
        Some(crate::hash::short(&serde_json::to_vec(&signer.published()).ok()?))
    }

    /// Returns the signer for a cluster's tokens. Fails with [`Error::Pending`] while the Secret or its key is missing.
    pub async fn get(&self, cluster: &KvCluster) -> Result<Arc<Signer>, Error> {
        let key = key(cluster);
        if let Some((uid, read_at, signer)) = self.entries.lock().get(&key)
            && *uid == cluster.uid()
            && self.context.secrets.is_current(&key, *read_at, KEY_TTL)
        {
            return Ok(signer.clone());
        }
        let now = Instant::now();
        let signer = Arc::new(Signer::from_pem(&String::from_utf8_lossy(
            &self.read(&key, "signing-key.pem").await?,
        ))?);
        self.entries.lock().insert(key, (cluster.uid(), now, signer.clone()));
        Ok(signer)
    }

    /// Reads the keys that members accept. During a rotation, they include the previous signing key.
    pub async fn published(&self, cluster: &KvCluster) -> Result<KeySet, Error> {
        let jwks = self.read(&key(cluster), "jwks.json").await?;
        KeySet::from_json(&jwks).map_err(|error| Error::Pending(format!("the cluster's jwks.json is not repaired yet: {error}")))
    }

    async fn read(&self, (namespace, cluster): &Key, file: &str) -> Result<Vec<u8>, Error> {
        let name = ClusterNames::new(cluster).jwt_secret();
        let api: Api<Secret> = Api::namespaced(self.context.client.clone(), namespace);
        let secret = api
            .get_opt(&name)
            .await
            .map_err(Error::kubernetes(format!("read Secret {namespace}/{name}")))?
            .ok_or_else(|| Error::Pending(format!("the Secret {name} does not exist yet")))?;
        let content = secret.data.and_then(|mut data| data.remove(file));
        Ok(content
            .ok_or_else(|| Error::Pending(format!("the Secret {name} has no {file} yet")))?
            .0)
    }
}
