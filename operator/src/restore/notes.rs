//! Stores the operator's notes of a restore on shard 0: the claim of its consent, and the approval of each pod (docs/internals/adr/0052).

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kvfleet_api::backup::{CONSENT_NOTE, NoteRequest, approval_note};
use kvfleet_crds::{KvCluster, KvRestore};
use serde_json::{Value, json};

use super::{
    consent,
    job::transfer_id,
    observe::{Claim, Observed},
    validate::is_acknowledged,
};
use crate::{
    error::{Error, chain},
    runtime::{context::Context, key::key},
    tenant::observe::members::ShardMembers,
};

/// The notes that are stored for one KvRestore object, so that a reconcile without a change writes nothing.
#[derive(Default)]
pub struct ConsentNotes {
    /// The result of a claim that shard 0 has answered. Status may not have it yet.
    claim: Option<Claim>,
    /// The uid of the last pod that has its note.
    decided_pod: Option<String>,
}

impl ConsentNotes {
    /// Records on shard 0 that this object has the consent of its manifest, unless an earlier object has it.
    ///
    /// It needs only shard 0, whatever the conditions of the cluster and the rest of the spec are. So it also runs during a pause.
    pub async fn claim(&mut self, context: &Context, restore: &KvRestore) -> Claim {
        let uid = restore.uid().unwrap_or_default();
        let stored = restore.status.as_ref().and_then(|status| status.consent.as_ref());
        if stored.is_some_and(|stored| stored.recorded && stored.id.starts_with(&uid)) {
            return Claim::Recorded;
        }
        if let Some(claim) = &self.claim {
            return claim.clone();
        }
        if restore.spec.acknowledge_data_loss.is_none() || restore.is_completed() {
            return Claim::Unneeded;
        }

        let cluster = context.caches.cluster(&(key(restore).0, restore.spec.cluster_ref.name.clone()));
        let Some(cluster) = cluster.filter(|cluster| is_acknowledged(restore, cluster)) else {
            return Claim::Failed("the KvCluster does not have that id".to_owned());
        };

        let own = json!(uid);
        match store(context, &cluster, restore, CONSENT_NOTE.to_owned(), &own).await {
            Ok(first) if first == own => self.claim.insert(Claim::Recorded).clone(),
            Ok(_) => self.claim.insert(Claim::Taken).clone(),
            Err(error) => Claim::Failed(chain(&error)),
        }
    }

    /// Records whether a running pod of the current Job may replace records. `kvbackup` waits for that note.
    ///
    /// A Job or pod that comes back from a backup runs with another pod uid and is never the current Job, so it gets no approval.
    pub async fn decide(&mut self, context: &Context, observed: &Observed, pod: &Pod) -> Result<(), Error> {
        let Some(cluster) = observed.cluster.as_deref() else {
            return Ok(());
        };
        if self.decided_pod == pod.metadata.uid {
            return Ok(());
        }
        if let Claim::Failed(cause) = &observed.claim {
            return Err(Error::Pending(cause.clone()));
        }

        let is_valid = consent::of_job(observed).is_some_and(|consent| consent.expires_ms > 0);
        let name = approval_note(&pod.uid().unwrap_or_default());
        store(context, cluster, &observed.restore, name, &json!(is_valid)).await?;
        self.decided_pod = pod.uid();
        Ok(())
    }
}

/// Stores a note unless it exists, and returns the stored value.
async fn store(context: &Context, cluster: &KvCluster, restore: &KvRestore, name: String, value: &Value) -> Result<Value, Error> {
    let request = NoteRequest::new(transfer_id(restore), name, Some(value.to_string()));
    let stored = ShardMembers::of(context, cluster, 0).await?.restore_note(&request).await?;
    // A text that is not JSON differs from every value.
    Ok(stored.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default())
}
