//! One pass over all shards of a cluster.
//!
//! In: a KvCluster. Out: a [`ShardResult`] at each shard, and one status. The steps work on one shard as if it were the only one; what belongs to the
//! whole cluster is done with the first. Absent: where tenants go (`tenant::route`).

mod count;

use std::sync::Arc;

use futures::future::join_all;
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::Api;
use kvfleet_crds::{
    KvCluster, KvClusterStatus,
    cluster::Formation,
    conditions::{ConditionType, is_true},
};

use super::{
    apply::apply,
    reconcile_state::ReconcileState,
    objects::build,
    observe::{Observed, SiblingShard, claims, fetch::fetch},
    outcome::Outcome,
    plan::rollout::is_rolling,
    runnable::or_last_good,
    status::{
        merge::{ShardPart, merge},
        events, report,
        write::{WrittenStatus, current, version, write_merged},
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
    written: Option<WrittenStatus>,
    /// By shard.
    pub states: Vec<ReconcileState>,
}

/// What was seen of one shard, and what came of it.
pub struct ShardResult {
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
    pub async fn reconcile(&mut self, context: &Context, cluster: &Arc<KvCluster>) -> Result<Vec<ShardResult>, Error> {
        let before = self.status(cluster);
        let count = count::running(cluster, &before, &context.caches.claims(&key(&**cluster)));
        let shards = self.fetch(context, cluster, count).await;
        let (mut results, mut parts) = (Vec::new(), Vec::new());
        let mut rolling = None;
        for (mut observed, state) in shards.into_iter().zip(&mut self.states) {
            state.written.clone_from(&self.written);
            for other in &mut observed.siblings {
                other.is_rolling = rolling == Some(other.shard);
            }
            let validated = validate(&observed, &context.config).and_then(|validated| or_last_good(validated, &observed));
            let built = validated.map(|validated| (build(&validated), validated));
            let hash = built.as_ref().ok().map(|(objects, _)| objects.spec_hash.clone());
            let mut outcome = Box::pin(apply(context, &mut observed, built, state)).await;
            if hash.is_some_and(|hash| is_rolling(&observed, &hash)) {
                rolling.get_or_insert(observed.shard);
            }
            outcome.error = outcome
                .error
                .take()
                .or_else(|| count::mismatch(&observed, outcome.step.as_ref(), count));
            let status = report(context, &mut observed, &mut outcome, state).await;
            self.written = state.written.take();
            let is_available = is_true(&status.conditions, ConditionType::AVAILABLE, cluster.metadata.generation);
            state.is_added = !is_available && (state.is_added || is_added(&observed));
            parts.push(ShardPart {
                status: status.clone(),
                is_added: state.is_added,
            });
            results.push(ShardResult { observed, outcome, status });
        }
        let status = merge(&parts, &before, cluster.spec.replicas, &Time(Timestamp::now()));
        if status != self.status(cluster) {
            write_merged(context, cluster, &mut self.written, status.clone()).await?;
        }
        events::publish(context, cluster, &before, &status).await;
        Ok(results)
    }

    /// All shards at a time: members that do not answer cost their time-out once.
    async fn fetch(&mut self, context: &Context, cluster: &Arc<KvCluster>, count: u32) -> Vec<Observed> {
        // A vector would make room for four, in each of hundreds of clusters that have one.
        self.states.reserve_exact((count as usize).saturating_sub(self.states.len()));
        self.states.resize_with(count as usize, ReconcileState::default);
        let mut fetches = Vec::new();
        for (shard, state) in (0..).zip(&mut self.states) {
            state.shard = shard;
            state.written.clone_from(&self.written);
            fetches.push(fetch(context, cluster, state));
        }
        let mut shards = join_all(fetches).await;
        link_siblings(&mut shards);
        shards
    }
}

/// Tells each shard of the others, and of the cluster's identity, which the first one decides.
fn link_siblings(shards: &mut [Observed]) {
    let [first, _, ..] = &*shards else { return };
    let id = claims::cluster_id(first).ok();
    let sibling = |observed: &Observed| SiblingShard {
        shard: observed.shard,
        is_rolling: false,
        members: observed.members.clone(),
        claims: observed.claims.clone(),
    };
    let all: Vec<SiblingShard> = shards.iter().map(sibling).collect();
    for observed in shards {
        observed.siblings = all.iter().filter(|other| other.shard != observed.shard).cloned().collect();
        if observed.shard > 0 && observed.status.cluster_id.is_none() {
            observed.status.cluster_id.clone_from(&id);
            if id.is_none() {
                observed.fetch_error = Some(Error::Pending(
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
