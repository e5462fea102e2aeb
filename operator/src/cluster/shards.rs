//! One pass over all shards of a cluster.
//!
//! In: a KvCluster. Out: a [`Look`] at each shard, and one status. The steps work on one shard as if it were the only one; what belongs to the
//! whole cluster is done with the first. Absent: where tenants go (`tenant::route`).

mod count;

use std::sync::Arc;

use futures::future::join_all;
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::Api;
use kvfleet_crds::{
    KvCluster, KvClusterStatus,
    cluster::Formation,
    conditions::{ConditionType, holds},
};

use super::{
    apply::apply,
    notes::Notes,
    objects::build,
    observe::{Observed, Sibling, claims, fetch::fetch},
    outcome::Outcome,
    plan::rollout::is_rolling,
    runnable::or_last_good,
    status::{
        merge::{Part, merge},
        news, report,
        write::{Written, current, version, write_whole},
    },
    validate::validate,
};
use crate::{
    error::Error,
    runtime::{context::Context, key::key},
};

/// What is remembered of a cluster between passes.
#[derive(Default)]
pub struct Shards {
    /// Lent to the notes of the shard that is worked on.
    written: Option<Written>,
    /// By shard.
    pub notes: Vec<Notes>,
}

/// What was seen of one shard, and what came of it.
pub struct Look {
    pub observed: Observed,
    pub outcome: Outcome,
    /// Narrowed to the shard.
    pub status: KvClusterStatus,
}

impl Shards {
    /// The status of the whole cluster as last written.
    pub fn status(&self, cluster: &KvCluster) -> KvClusterStatus {
        current(cluster, self.written.as_ref())
    }

    /// Whether the API server has no later spec or status. One read, past the cache: a KvCluster from before a scale-out would have the
    /// StatefulSet shrink under its voters, and no precondition on another object can tell.
    ///
    /// # Errors
    /// [`Error::Kubernetes`]
    pub async fn is_latest(&self, context: &Context, cluster: &KvCluster) -> Result<bool, Error> {
        let (namespace, name) = key(cluster);
        let api: Api<KvCluster> = Api::namespaced(context.client.clone(), &namespace);
        let stored = api.get_metadata_opt(&name).await;
        let stored = stored.map_err(Error::kubernetes(format!("read KvCluster {namespace}/{name}")))?;
        Ok(stored.is_some_and(|stored| stored.metadata.resource_version == version(cluster, self.written.as_ref())))
    }

    /// Takes one step in each shard, and writes the status where it differs.
    ///
    /// # Errors
    /// [`Error::Kubernetes`] when the status cannot be written. What stops a shard is in its outcome, and stops no other.
    pub async fn pass(&mut self, context: &Context, cluster: &Arc<KvCluster>) -> Result<Vec<Look>, Error> {
        let before = self.status(cluster);
        let count = count::running(cluster, &before, &context.caches.claims(&key(&**cluster)));
        let seen = self.fetch(context, cluster, count).await;
        let (mut looks, mut parts) = (Vec::new(), Vec::new());
        let mut rolling = None;
        for (mut observed, notes) in seen.into_iter().zip(&mut self.notes) {
            notes.written.clone_from(&self.written);
            for other in &mut observed.others {
                other.is_rolling = rolling == Some(other.shard);
            }
            let validated = validate(&observed, &context.config).and_then(|validated| or_last_good(validated, &observed));
            let wanted = validated.map(|validated| (build(&validated), validated));
            let hash = wanted.as_ref().ok().map(|(objects, _)| objects.spec_hash.clone());
            let mut outcome = Box::pin(apply(context, &mut observed, wanted, notes)).await;
            if hash.is_some_and(|hash| is_rolling(&observed, &hash)) {
                rolling.get_or_insert(observed.shard);
            }
            outcome.trouble = outcome
                .trouble
                .take()
                .or_else(|| count::mismatch(&observed, outcome.step.as_ref(), count));
            let status = report(context, &mut observed, &mut outcome, notes).await;
            self.written = notes.written.take();
            let is_available = holds(&status.conditions, ConditionType::AVAILABLE, cluster.metadata.generation);
            notes.is_added = !is_available && (notes.is_added || is_added(&observed));
            parts.push(Part {
                status: status.clone(),
                is_added: notes.is_added,
            });
            looks.push(Look { observed, outcome, status });
        }
        let status = merge(&parts, &before, cluster.spec.replicas, &Time(Timestamp::now()));
        if status != self.status(cluster) {
            write_whole(context, cluster, &mut self.written, status.clone()).await?;
        }
        news::tell(context, cluster, &before, &status).await;
        Ok(looks)
    }

    /// All shards at a time: members that do not answer cost their time-out once.
    async fn fetch(&mut self, context: &Context, cluster: &Arc<KvCluster>, count: u32) -> Vec<Observed> {
        // A vector would make room for four, in each of hundreds of clusters that have one.
        self.notes.reserve_exact((count as usize).saturating_sub(self.notes.len()));
        self.notes.resize_with(count as usize, Notes::default);
        let mut fetches = Vec::new();
        for (shard, notes) in (0..).zip(&mut self.notes) {
            notes.shard = shard;
            notes.written.clone_from(&self.written);
            fetches.push(fetch(context, cluster, notes));
        }
        let mut seen = join_all(fetches).await;
        introduce(&mut seen);
        seen
    }
}

/// Tells each shard of the others, and of the cluster's identity, which the first one decides.
fn introduce(seen: &mut [Observed]) {
    let [first, _, ..] = &*seen else { return };
    let id = claims::cluster_id(first).ok();
    let sibling = |observed: &Observed| Sibling {
        shard: observed.shard,
        is_rolling: false,
        members: observed.members.clone(),
        claims: observed.claims.clone(),
    };
    let all: Vec<Sibling> = seen.iter().map(sibling).collect();
    for observed in seen {
        observed.others = all.iter().filter(|other| other.shard != observed.shard).cloned().collect();
        if observed.shard > 0 && observed.status.cluster_id.is_none() {
            observed.status.cluster_id.clone_from(&id);
            if id.is_none() {
                observed.unread = Some(Error::Waits(
                    "waiting for shard 0, whose volumes say which cluster this is".to_owned(),
                ));
            }
        }
    }
}

/// Whether this is a further shard that has no data yet.
fn is_added(observed: &Observed) -> bool {
    observed.shard > 0
        && match observed.formation() {
            Formation::Pending => claims::formed(observed).is_empty(),
            Formation::Intended => true,
            Formation::Formed => false,
        }
}

#[cfg(test)]
mod tests;
