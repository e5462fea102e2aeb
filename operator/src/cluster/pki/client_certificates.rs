//! Maintains `<cluster>-backup-tls` and `<cluster>-transfer-tls`, the certificates of `kvbackup`.
//!
//! They can read all records, so each exists only while the cluster has a KvBackup, or an unfinished KvRestore or move, respectively.

use k8s_openapi::api::core::v1::Secret;
use kube::{
    Api,
    api::{DeleteParams, ObjectMeta, Preconditions},
};
use kvfleet_crds::names::{LABEL_CLUSTER_ID, with_label};
use kvfleet_identity::{Authority, Pair, Role};

use super::store::{SecretManager, StoredSecret, bytes};
use crate::{
    cluster::{
        execute::trust::ClientDemand,
        plan::trust::{LEAF_VALIDITY, Leaf, TrustInput, next_for_client},
    },
    error::Error,
    runtime::apply::adoption::{controller, is_orphan_of},
};

/// The client Secrets during one check of the certificates.
#[derive(Default)]
pub struct ClientSecrets {
    /// The name and content of each Secret that is in use.
    pub leaves: Vec<(String, Leaf)>,
    /// The first error. It is returned last, so that it does not stop the renewal of the members' certificates.
    pub error: Option<Error>,
}

impl ClientSecrets {
    pub fn is_empty(&self) -> bool {
        self.leaves.is_empty()
    }
}

impl SecretManager<'_> {
    /// Reads the Secrets that are in use, and deletes the others.
    pub async fn read_clients(&self, demand: ClientDemand) -> ClientSecrets {
        let names = &self.validated.names;
        let mut clients = ClientSecrets::default();
        for (name, role, is_needed) in [
            (names.backup_tls_secret(), Role::Backup, demand.backup),
            (names.transfer_tls_secret(), Role::Transfer, demand.transfer),
        ] {
            match self.read_client(&name, is_needed).await {
                Ok(stored) => clients.leaves.extend(stored.map(|stored| (name, self.leaf(&stored, role)))),
                Err(error) => _ = clients.error.get_or_insert(error),
            }
        }
        clients
    }

    /// Returns `None` if the Secret is not in use. While that is unknown, it is neither created nor deleted.
    async fn read_client(&self, name: &str, is_needed: Option<bool>) -> Result<Option<StoredSecret>, Error> {
        if is_needed == Some(true) {
            return Ok(Some(self.read(name).await?.unwrap_or_default()));
        }
        let namespace = &self.validated.namespace;
        let api: Api<Secret> = Api::namespaced(self.context.client.clone(), namespace);
        let live = api.get_metadata_opt(name).await;
        let live = live.map_err(Error::kubernetes(format!("read Secret {namespace}/{name}")))?;
        let labels = with_label(self.validated.names.labels(), LABEL_CLUSTER_ID, &self.validated.cluster_id);
        let is_owned = |live: &ObjectMeta| controller(live).is_some_and(|owner| owner.uid == self.validated.owner.uid);
        let Some(own) = live.filter(|live| is_owned(&live.metadata) || is_orphan_of(&live.metadata, &labels)) else {
            return Ok(None);
        };
        if is_needed.is_none() {
            return self.read(name).await;
        }
        let same = DeleteParams::default().preconditions(Preconditions {
            uid: own.metadata.uid,
            resource_version: None,
        });
        let deleted = api.delete(name, &same).await;
        deleted.map_err(Error::kubernetes(format!("delete Secret {namespace}/{name}")))?;
        Ok(None)
    }

    /// Brings the Secrets to the members' step of a rotation, and renews them. Returns whether one was out of date.
    pub async fn update_clients(&self, clients: &mut ClientSecrets, authority: &Authority, input: &TrustInput) -> bool {
        let mut was_outdated = false;
        for (name, leaf) in &mut clients.leaves {
            let Some((bundle, reissue)) = next_for_client(input, leaf) else {
                continue;
            };
            was_outdated = true;
            let write = async {
                let pair = if reissue {
                    authority.issue(&leaf.identity, &[], Some(LEAF_VALIDITY))?
                } else {
                    leaf.pair.clone()
                };
                let Pair { certificate, key } = pair.clone();
                let data = bytes([("ca.crt", bundle.clone()), ("tls.crt", certificate), ("tls.key", key)]);
                self.write_data(name.clone(), data, vec![self.validated.owner.clone()]).await?;
                Ok(pair)
            };
            match write.await {
                Ok(pair) => {
                    leaf.bundle = bundle;
                    leaf.pair = pair;
                }
                Err(error) => _ = clients.error.get_or_insert(error),
            }
        }
        was_outdated
    }
}
