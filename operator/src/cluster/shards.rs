//! Reconciles all shards of a cluster, and merges their results into one status.
//!
//! The steps treat each shard as if it were the only one. Cluster-wide objects are handled with shard 0.

use std::sync::Arc;

use futures::future::join_all;
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::{Api, ResourceExt};
use kvfleet_api::admin::LEVEL_FLOOR;
use kvfleet_crds::{
    KvCluster, KvClusterStatus,
    cluster::Formation,
    conditions::{ConditionType, is_true},
    names::ClusterNames,
};

use super::{
    apply::apply,
    initial_restore,
    moves::{MoveJob, Moves, removal},
    objects::build,
    observe::{Claim, Observed, SiblingShard, claims, fetch::fetch, floor, volumes::Volumes},
    outcome::Outcome,
    plan::{Step, rollout::is_rolling, volumes::classes},
    reconcile_state::ReconcileState,
    runnable::or_last_good,
    shard::{MAX_SHARDS, kept_count, shard},
    status::{
        events,
        merge::{ShardPart, merge},
        report, retained,
        write::{WrittenStatus, current, version, write_merged},
    },
    validate::validate,
};
use crate::{
    error::Error,
    runtime::{context::Context, key::key},
};

/// The state of all shards that is kept between reconciles.
#[derive(Default)]
pub struct Shards {
    /// The last status write. It is passed to the state of the shard that is being reconciled.
    written: Option<WrittenStatus>,
    /// Indexed by shard.
    pub states: Vec<ReconcileState>,
    pub(super) moves: Moves,
}

/// The result of reconciling one shard.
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

    /// Whether `cluster` is the latest version, checked with one uncached read. A stale KvCluster from before a scale-up would shrink the
    /// StatefulSet below its voters, and no precondition on another object can detect that.
    pub async fn is_latest(&self, context: &Context, cluster: &KvCluster) -> Result<bool, Error> {
        let (namespace, name) = key(cluster);
        let api: Api<KvCluster> = Api::namespaced(context.client.clone(), &namespace);
        let stored = api.get_metadata_opt(&name).await;
        let stored = stored.map_err(Error::kubernetes(format!("read KvCluster {namespace}/{name}")))?;
        Ok(stored.is_some_and(|stored| stored.metadata.resource_version == version(cluster, self.written.as_ref())))
    }

    /// Executes one step in each shard and in each move, and writes the status if it has changed.
    ///
    /// # Errors
    /// [`Error::Kubernetes`] if the status or a retired PVC cannot be written. A shard's own error is in its outcome, and stops no
    /// other shard.
    pub async fn reconcile(&mut self, context: &Context, job: &dyn MoveJob, cluster: &Arc<KvCluster>) -> Result<Vec<ShardResult>, Error> {
        // 1. Observe every shard that runs, which includes surplus ones until they are removed.
        let before = self.status(cluster);
        let claims = context.caches.claims(&key(&**cluster));
        let count = running_count(cluster, &before, &claims, |shard| {
            removal::is_unfinished(context, cluster, &claims, shard)
        });
        let count = count.max(removal::restored_count(context, cluster));
        let mut shards = self.fetch(context, cluster, count).await;
        let restores = context.caches.restores_of(&key(&**cluster)).unwrap_or_default();
        let initial_restore = shards.first_mut().and_then(|first| {
            // The step that forms the group writes this status and marks the PVCs.
            first.status.initial_restore = initial_restore::status(first, &restores);
            first.status.initial_restore.clone()
        });

        // 2. Reconcile the shards in order. A shard may write status, so each starts from the last write.
        let mut results = Vec::new();
        let mut parts = Vec::new();
        let mut rolling = None;
        for (observed, state) in shards.into_iter().zip(&mut self.states) {
            state.written.clone_from(&self.written);
            let result = Box::pin(reconcile_shard(context, observed, state, count, &mut rolling)).await;
            self.written = state.written.take();
            let is_available = is_true(&result.status.conditions, ConditionType::AVAILABLE, cluster.metadata.generation);
            state.is_added = !is_available && (state.is_added || is_added(&result.observed));
            parts.push(ShardPart {
                status: result.status.clone(),
                is_added: state.is_added,
            });
            results.push(result);
        }

        // 3. Plan the moves between shards. This may remove an empty shard.
        let observed: Vec<&Observed> = results.iter().map(|result| &result.observed).collect();
        let access = self.states.first().map(|first| &first.access);
        let poll = Box::pin(self.moves.prepare(context, job, cluster, &before, &observed, access)).await;
        for ShardResult { observed, status, .. } in &results {
            // Tenants are placed on a shard once status shows it as formed.
            if self.moves.retiring != Some(observed.shard) && shard(status).is_some_and(|own| own.formation == Formation::Formed) {
                Box::pin(removal::reinstate(context, observed)).await?;
            }
        }
        if poll.as_ref().is_some_and(|poll| poll.removed.is_some()) {
            parts.pop();
            self.states.pop();
        }

        // 4. Merge the status of all shards, and write it.
        let most_shards = before.most_shards.min(u32::try_from(parts.len()).ok());
        let now = Time(Timestamp::now());
        let mut status = KvClusterStatus {
            initial_restore,
            most_shards: most_shards.max(Some(desired_count(cluster))).filter(|most| *most > 1),
            ..merge(&parts, &before, cluster.spec.replicas, &now)
        };
        self.moves.amend(cluster, poll.as_ref(), &before, &mut status, &now);
        retained::amend(&mut status, context.retained.get(cluster), &now);
        if status != self.status(cluster) {
            write_merged(context, cluster, &mut self.written, status.clone()).await?;
        }

        // 5. Execute the moves only after status has recorded them. Then publish events, and clean up retired PVCs.
        if let Some(poll) = poll {
            Box::pin(self.moves.execute(context, job, cluster, poll, &observed)).await;
        }
        events::publish(context, cluster, &before, &status).await;
        Box::pin(removal::delete_claims(context, cluster, &claims, count)).await?;
        Ok(results)
    }

    /// Fetches all shards concurrently, so that unresponsive members cost only one timeout.
    async fn fetch(&mut self, context: &Context, cluster: &Arc<KvCluster>, count: u32) -> Vec<Observed> {
        // By default a `Vec` allocates four elements, which adds up over hundreds of single-shard clusters.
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
        let stop_required = floor::stop_required(&shards);
        for observed in &mut shards {
            observed.stop_required.clone_from(&stop_required);
        }
        shards
    }
}

/// Reconciles one of `count` shards. `rolling` is the first shard that was found to be rolling out in this reconcile.
async fn reconcile_shard(
    context: &Context,
    mut observed: Observed,
    state: &mut ReconcileState,
    count: u32,
    rolling: &mut Option<u32>,
) -> ShardResult {
    // 1. Observe. All shards were fetched together, so only the effect of the earlier shards is missing.
    for other in &mut observed.siblings {
        other.is_rolling = *rolling == Some(other.shard);
    }
    // 2. Validate.
    let validated = validate(&observed, &context.config).and_then(|validated| or_last_good(validated, &observed));
    // 3. Build.
    let built = validated.map(|validated| (build(&validated), validated));
    let hash = built.as_ref().ok().map(|(objects, _)| objects.spec_hash.clone());
    // 4. Apply.
    let mut outcome = Box::pin(apply(context, &mut observed, built, state)).await;
    if hash.is_some_and(|hash| is_rolling(&observed, &hash)) {
        rolling.get_or_insert(observed.shard);
    }
    // 5. Status.
    outcome.error = outcome
        .error
        .take()
        .or_else(|| count_mismatch(&observed, outcome.step.as_ref(), count));
    let status = report(context, &mut observed, &mut outcome, state).await;
    ShardResult { observed, outcome, status }
}

/// Gives each shard the state of the others, and the cluster id, which shard 0 determines.
fn link_siblings(shards: &mut [Observed]) {
    let [first, _, ..] = &*shards else { return };
    let id = claims::cluster_id(first).ok();
    let sibling = |observed: &Observed| SiblingShard {
        shard: observed.shard,
        is_rolling: false,
        is_changing_class: classes::is_unfinished(&Volumes::of(observed)),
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
                    "waiting for shard 0, whose volumes determine the cluster id".to_owned(),
                ));
            }
        }
    }
}

/// Whether this is an additional shard that has no data yet.
fn is_added(observed: &Observed) -> bool {
    observed.shard > 0
        && match observed.formation() {
            Formation::Pending => claims::formed(observed).is_empty() || observed.claims.iter().all(claims::is_retired),
            Formation::Intended => true,
            Formation::Formed => false,
        }
}

/// Returns the number of shards to run. A shard that may hold tenants always runs: otherwise its tenants would be recreated, empty, on
/// another.
///
/// Shards are added only once shard 0 has reached the floor, and no other is below it.
fn running_count(cluster: &KvCluster, status: &KvClusterStatus, claims: &[Claim], is_being_removed: impl Fn(u32) -> bool) -> u32 {
    let has_level = status.shards.first().is_some_and(|first| first.level.is_some());
    let may_grow = has_level
        && status
            .shards
            .iter()
            .filter_map(|shard| shard.level)
            .all(|level| level >= LEVEL_FLOOR);
    let allowed = if may_grow { desired_count(cluster) } else { 1 };
    let recorded = status.shards.iter().map(|shard| shard.index);
    let highest = recorded.chain(last_with_data(cluster, status, claims)).max();
    let required = highest.unwrap_or(0).saturating_add(1).min(MAX_SHARDS);
    let count = allowed.clamp(required, MAX_SHARDS);
    (required..count).find(|shard| is_being_removed(*shard)).unwrap_or(count)
}

fn desired_count(cluster: &KvCluster) -> u32 {
    u32::try_from(cluster.spec.shards).unwrap_or(1)
}

/// A recreated KvCluster has no status, and may request fewer shards than its volumes hold.
fn last_with_data(cluster: &KvCluster, status: &KvClusterStatus, claims: &[Claim]) -> Option<u32> {
    if cluster.spec.storage.is_in_memory() {
        return None;
    }
    let names = ClusterNames::new(cluster.name_any());
    let shard_of = |claim: &Claim| claims::shard_of(&names, &claim.name_any());
    let formed = || claims.iter().filter(|claim| claims::is_formed(claim) && !claims::is_retired(claim));
    let first_shard_id = || claims::cluster_of(formed().find(|claim| shard_of(claim) == Some(0))?);
    let id = status.cluster_id.as_deref().or_else(first_shard_id)?;
    formed()
        .filter(|claim| claims::cluster_of(claim) == Some(id))
        .filter_map(shard_of)
        .max()
}

/// Returns an error if the number of running shards differs from the spec, unless that was lowered. The first surplus shard reports it, or
/// the last running one if there are too few.
fn count_mismatch(observed: &Observed, step: Option<&Step>, running: u32) -> Option<Error> {
    let desired = desired_count(&observed.cluster);
    let invalid = |problem| Some(Error::InvalidSpec { field: "shards", problem });
    if observed.shard == desired && kept_count(&observed.cluster, &observed.status, running) > desired {
        return invalid(format!(
            "the volumes hold {running} shards, not {desired}; all of them run, so that no tenant loses its data: set it to {running}. \
             To remove shards, lower it afterwards"
        ));
    }
    let is_idle = step.is_some_and(|step| step.is_done() || *step == Step::MarkFormed);
    if running >= desired || observed.shard + 1 != running || !is_idle {
        return None;
    }
    let message = match shard(&observed.status).and_then(|own| own.level) {
        Some(_) => format!("shard {running} is added when its previous pods and volume claims have been deleted"),
        None => "the other shards are added when shard 0 serves".to_owned(),
    };
    Some(Error::Pending(message))
}

#[cfg(test)]
mod tests;
