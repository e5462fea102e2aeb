//! Stores the fence of a rebuild. It is recorded on every PVC of its shard, so it lives as long as the data.
//!
//! Members read a copy in `<cluster>-peer-tls`, which is derived from the PVCs. `plan::rebuild` decides when a fence is needed.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::{
    ByteString,
    api::core::v1::{PersistentVolumeClaim, Secret},
};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use kvfleet_api::admin::Rebuild;
use kvfleet_crds::names::ANNOTATION_FORMED;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::uncached;
use crate::{
    cluster::{
        observe::{
            Claim,
            claims::{cluster_of, shard_of},
            live_claims,
        },
        validate::Validated,
    },
    error::Error,
    runtime::context::Context,
};

const ANNOTATION_FENCE: &str = "kvfleet.dev/fence";

/// Fence files, by key in the members' Secret.
pub type FenceFiles = BTreeMap<String, ByteString>;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct FenceRecord {
    /// If PVCs disagree, the highest serial wins. The term cannot be used for this, because it decreases when a fence is reverted.
    serial: u64,
    order: Rebuild,
}

impl FenceRecord {
    fn from_claim(claim: &Claim) -> Option<Self> {
        serde_json::from_str(claim.annotations().get(ANNOTATION_FENCE)?).ok()
    }

    fn next(last: Option<Self>, order: &Rebuild) -> Self {
        FenceRecord {
            serial: last.map_or(0, |last| last.serial.saturating_add(u64::from(last.order != *order))),
            order: order.clone(),
        }
    }

    fn file(&self, shard: u32) -> (String, ByteString) {
        (Rebuild::fence_file(shard), ByteString(json!(self.order).to_string().into_bytes()))
    }

    /// Includes the `formed` annotation, which prevents the formation of a new group: its term would start below the fence.
    fn annotations(&self) -> Value {
        json!({ ANNOTATION_FENCE: json!(self).to_string(), ANNOTATION_FORMED: "true" })
    }
}

/// Returns `None` for a PVC that does not belong to this cluster.
fn own_shard(validated: &Validated, claim: &Claim) -> Option<u32> {
    if cluster_of(claim) != Some(validated.cluster_id.as_str()) {
        return None;
    }
    shard_of(&validated.names, &claim.name_any())
}

/// Returns the latest record of each shard.
fn latest(validated: &Validated, claims: &[Claim]) -> BTreeMap<u32, FenceRecord> {
    let with_shard = |claim| FenceRecord::from_claim(claim).and_then(|record| Some((own_shard(validated, claim)?, record)));
    let mut records: Vec<(u32, FenceRecord)> = claims.iter().filter_map(with_shard).collect();
    records.sort_by_key(|(_, record)| record.serial);
    records.into_iter().collect()
}

/// Returns the fences that these PVCs record.
pub fn files(validated: &Validated, claims: &[Claim]) -> FenceFiles {
    latest(validated, claims)
        .iter()
        .map(|(shard, record)| record.file(*shard))
        .collect()
}

/// Reads the fences of these PVCs' shards from the API server. A stale cache would restore the previous fence.
pub async fn uncached_files(context: &Context, validated: &Validated, observed: &[Claim]) -> Result<FenceFiles, Error> {
    let shards: BTreeSet<u32> = observed.iter().filter_map(|claim| own_shard(validated, claim)).collect();
    let mut claims = Vec::new();
    for shard in shards {
        let names = validated.names.clone().in_shard(shard);
        claims.extend(Box::pin(live_claims::all(context, &validated.namespace, &names)).await?);
    }
    Ok(files(validated, &claims))
}

/// Sets the fence of the shard. The PVCs are written first, so that no pod reads a fence that could still be lost.
pub async fn write(context: &Context, validated: &Validated, order: &Rebuild) -> Result<(), Error> {
    let claims = uncached::claims(context, validated).await?;
    let record = FenceRecord::next(latest(validated, &claims).remove(&validated.shard), order);
    for claim in outdated_claims(validated, &claims, &record) {
        annotate(context, validated, claim, &record).await.map_err(write_error(claim))?;
    }
    publish(context, validated, &FenceFiles::from([record.file(validated.shard)])).await
}

/// Copies the fence to PVCs that are new or have lost it, because all those that have it may eventually be replaced.
pub async fn propagate(context: &Context, validated: &Validated, claims: &[Claim]) -> Result<(), Error> {
    let Some(record) = latest(validated, claims).remove(&validated.shard) else {
        return Ok(());
    };
    for claim in outdated_claims(validated, claims, &record) {
        match annotate(context, validated, claim, &record).await {
            // The PVC's watch event triggers another reconcile.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => {}
            written => written.map_err(write_error(claim))?,
        }
    }
    Ok(())
}

/// Writes these files to the members' Secret, and keeps its other keys.
pub async fn publish(context: &Context, validated: &Validated, files: &FenceFiles) -> Result<(), Error> {
    let namespace = &validated.namespace;
    let name = validated.names.peer_tls_secret();
    let api: Api<Secret> = Api::namespaced(context.client.clone(), namespace);
    let written = api
        .patch(&name, &PatchParams::default(), &Patch::Merge(json!({ "data": files })))
        .await;
    written
        .map(drop)
        .map_err(Error::kubernetes(format!("write the fence to Secret {namespace}/{name}")))
}

fn outdated_claims<'a>(validated: &Validated, claims: &'a [Claim], record: &FenceRecord) -> Vec<&'a Claim> {
    let own = claims.iter().filter(|claim| own_shard(validated, claim) == Some(validated.shard));
    own.filter(|claim| FenceRecord::from_claim(claim).as_ref() != Some(record))
        .collect()
}

/// The write is conditional on the resource version, because the PVC may have a newer record than the observed one.
async fn annotate(context: &Context, validated: &Validated, claim: &Claim, record: &FenceRecord) -> kube::Result<()> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(context.client.clone(), &validated.namespace);
    let patch = json!({ "metadata": { "resourceVersion": claim.resource_version(), "annotations": record.annotations() } });
    api.patch_metadata(&claim.name_any(), &PatchParams::default(), &Patch::Merge(patch))
        .await
        .map(drop)
}

fn write_error(claim: &Claim) -> impl FnOnce(kube::Error) -> Error {
    Error::kubernetes(format!("record the fence on the volume claim {}", claim.name_any()))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::cluster::{
        fixtures::{config, observed},
        validate::validate,
    };

    fn order(rebuilds: u64) -> Rebuild {
        Rebuild {
            cluster_id: "ours".to_owned(),
            survivor: 7,
            term: rebuilds * Rebuild::TERM_STEP,
        }
    }

    fn claim(name: &str, id: &str, record: Option<&FenceRecord>) -> Claim {
        let metadata =
            json!({ "name": name, "labels": { "kvfleet.dev/cluster-id": id }, "annotations": record.map(FenceRecord::annotations) });
        Arc::new(serde_json::from_value(json!({ "metadata": metadata })).unwrap())
    }

    /// A KvCluster without status that has found the data of an earlier one.
    fn recreated() -> Validated {
        let mut observed = observed("{storage: {size: 1Gi}}");
        observed.claims = vec![claim("data-prod-s0-0", "ours", None)];
        validate(&observed, &config()).unwrap()
    }

    fn read(claims: &[Claim]) -> Vec<(String, Rebuild)> {
        let files = files(&recreated(), claims).into_iter();
        files
            .map(|(name, bytes)| (name, serde_json::from_slice(&bytes.0).unwrap()))
            .collect()
    }

    #[test]
    fn recreated_cluster_finds_each_fence_on_any_claim_of_its_shard() {
        let [first, second, foreign] = [1, 2, 3].map(|rebuilds| FenceRecord::next(None, &order(rebuilds)));
        let claims = [
            claim("data-prod-s0-0", "ours", None),
            claim("data-prod-s0-1", "ours", Some(&first)),
            claim("data-prod-s1-2", "ours", Some(&second)),
            claim("data-prod-s0-4", "theirs", Some(&foreign)),
            claim("backup-0", "ours", Some(&foreign)),
        ];
        assert_eq!(
            read(&claims),
            [("fence-s0.json".to_owned(), order(1)), ("fence-s1.json".to_owned(), order(2))]
        );
        assert_eq!(outdated_claims(&recreated(), &claims, &first), [&claims[0]]);
    }

    #[test]
    fn latest_fence_wins_after_crash_between_two_claims() {
        for (before, next) in [(1, 2), (1, 0)] {
            let old = || FenceRecord::next(None, &order(before));
            let new = FenceRecord::next(Some(old()), &order(next));
            let mut claims = [
                claim("data-prod-s0-0", "ours", Some(&new)),
                claim("data-prod-s0-1", "ours", Some(&old())),
            ];
            assert_eq!(read(&claims)[0].1, order(next));
            claims.reverse();
            assert_eq!(read(&claims)[0].1, order(next));
            assert_eq!(
                FenceRecord::next(Some(old()), &order(before)),
                old(),
                "a repeated step writes nothing"
            );
        }
    }
}
