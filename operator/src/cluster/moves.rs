//! Moves tenants between shards, and removes surplus shards. A cluster that needs neither causes no request.
//!
//! Each poll reads the shards and plans (`Moves::prepare`). The caller then writes status, and `Moves::execute` sends the steps. The
//! operator begins, cancels and finishes a move. A Job copies the tenant and switches it over.

mod admin;
mod backups;
mod input;
mod plan;
pub(super) mod removal;
mod report;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use futures::future::BoxFuture;
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};
use kube::{ResourceExt, runtime::events::EventType};
use kvfleet_api::moves::MoverStatus;
use kvfleet_crds::{
    KvCluster, KvClusterSpec, KvClusterStatus,
    cluster::{MovePhase, MoveStatus},
    conditions::{ConditionType, Reason, find},
};

pub use self::{backups::BackupView, report::MovesCollector};
use self::{
    input::{Blocker, Commit, Failures, LINGER_MS, MoveInput, MoveKey},
    plan::{MovePlan, plan},
};
use super::{
    observe::{Observed, claims, members::primary},
    pki::access::AccessState,
    shard::kept_count,
};
use crate::{
    error::{Error, chain},
    runtime::{context::Context, key::key},
};

/// Bounds the outage of a tenant whose Job dies before the commit, and the rate of status writes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Spaces the lists of tenants, so that their cost per second does not grow with the cluster.
const LIST_INTERVAL_PER_TENANT: Duration = Duration::from_millis(1);
/// Interval between polls while only a Tenant's status contradicts its pin.
const PIN_RECHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Time for which a move may be blocked, for example by an election, before the cluster is Degraded.
const BLOCKED_GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The Job that copies tenants. It is a trait because [`crate::kvbackup`], which implements it, imports this controller's builders.
pub trait MoveJob: Sync {
    /// Keeps the Job running, unless the cluster is hibernated. Returns its status, or the reason why there is none.
    fn run<'a>(&self, context: &'a Context, cluster: &'a KvCluster) -> BoxFuture<'a, Result<MoverStatus, Error>>;
    /// Deletes the Job and its NetworkPolicy.
    fn remove<'a>(&self, context: &'a Context, cluster: &'a KvCluster) -> BoxFuture<'a, Result<(), Error>>;
    /// Polls the agents of the cluster's KvBackups, except suspended ones.
    fn backups<'a>(&self, context: &'a Context, cluster: &'a KvCluster) -> BoxFuture<'a, Vec<BackupView>>;
}

/// The state that is kept between reconciles. Losing it only repeats reads and waits.
#[derive(Default)]
pub(super) struct Moves {
    /// The generation and the start of the last poll whose result is in status.
    polled: Option<(Option<i64>, Instant)>,
    next_list: Option<Instant>,
    /// Whether the last poll left work, or could not rule that out.
    is_unsettled: bool,
    /// Whether a restore may have brought back moves or a Job that status does not list.
    is_restored: bool,
    commits: BTreeMap<MoveKey, Commit>,
    failures: Failures,
    waiting: usize,
    /// The shard time since which each surplus shard has been empty.
    empty_since: BTreeMap<u32, u64>,
    /// The shard that is being removed.
    pub retiring: Option<u32>,
    /// An obstacle that belongs to no single move.
    problem: Option<String>,
    blocked_since: Option<Instant>,
}

/// The result of a poll.
pub(super) struct Poll {
    plan: MovePlan,
    started: Instant,
    needs_job: bool,
    /// The highest shard, if its objects have been deleted.
    pub removed: Option<u32>,
}

impl Moves {
    /// Returns the requeue interval, unless there is nothing to do.
    pub fn requeue(&self) -> Option<Duration> {
        self.is_unsettled.then_some(POLL_INTERVAL)
    }

    /// Polls the shards if that is due. Deletes what status is about to forget: the Job after the last copy, and an empty shard.
    pub async fn prepare(
        &mut self,
        context: &Context,
        job: &dyn MoveJob,
        cluster: &KvCluster,
        status: &KvClusterStatus,
        shards: &[&Observed],
        access: Option<&AccessState>,
    ) -> Option<Poll> {
        let recorded = &status.moves;
        let kept = kept_count(cluster, status, shards.last()?.shard + 1);
        let has_surplus = shards.len() > kept as usize;
        self.is_restored |= shards.len() > 1 && shards.iter().any(|observed| claims::awaits_adoption(observed));
        // The status that shows all shards as available must list the moves, or a tenant that is only staged would be created empty.
        let is_search_due = self.is_restored && shards.iter().all(|observed| primary(observed).is_some());
        let age = self
            .polled
            .filter(|(generation, _)| *generation == cluster.metadata.generation && !is_search_due)
            .map(|(_, time)| time.elapsed());
        self.is_unsettled |= context.unlisted_moves.lock().remove(&key(cluster))
            || is_search_due
            || has_surplus
            || !recorded.is_empty()
            || are_pins_due(context, cluster, age);
        if !self.is_unsettled || age.is_some_and(|age| age < POLL_INTERVAL) {
            return None;
        }
        let started = Instant::now();
        let mut reports = admin::read_moves(shards, &self.commits).await;
        reports.has_stale_member = access
            .zip(shards.first())
            .is_none_or(|(access, first)| !access.is_shard_count_loaded(first));
        if age.is_none() || self.next_list.is_none_or(|time| time <= started) {
            admin::list_tenants(&context.caches, shards, &mut reports).await;
            let tenants: usize = reports.tenants.iter().flatten().map(|shard| shard.tenants.len()).sum();
            self.next_list = started.checked_add(LIST_INTERVAL_PER_TENANT.saturating_mul(u32::try_from(tenants).unwrap_or(u32::MAX)));
        }
        if reports.tenants.is_some() && reports.has_lingering_rows() {
            reports.backups = Some(job.backups(context, cluster).await);
        }
        // A shard that was never formed has no stage, and would block the promotion if it stayed.
        let removes_unformed = has_surplus && admin::is_unformed(shards.last()?);
        let stop_required = shards.first()?.stop_required.clone();
        let is_below_floor = stop_required.is_some();
        let below_floor = stop_required.map(|message| Blocker::new(Reason::STOP_REQUIRED.as_str(), message));
        let hold = below_floor.or_else(|| hold(context, cluster));
        let hold = hold.or_else(|| if removes_unformed { None } else { standby_hold(context, cluster) });
        let mut plan = plan(&MoveInput {
            spec: &KvClusterSpec {
                shards: kept.cast_signed(),
                ..cluster.spec.clone()
            },
            recorded,
            reports: &reports,
            failures: &self.failures,
            hold: hold.clone(),
            is_claimed: &|name| !context.caches.all_tenants_synced() || placed_shard(context, cluster, name).is_some(),
            nonce: format!("{:x}", Timestamp::now().as_nanosecond()),
        });
        let blocker = if has_surplus { hold.or(reports.first_missing()) } else { None };
        self.problem = blocker.map(|Blocker { reason, message }| format!("no shard can be removed: {reason}: {message}"));
        let [was_active, is_active] = [recorded, &plan.listed].map(|moves| moves.iter().any(MoveStatus::is_active));
        let needs_copy = |entry: &MoveStatus| entry.is_active() && entry.phase != MovePhase::Finishing;
        let [was_copying, is_copying] = [recorded, &plan.listed].map(|moves| moves.iter().any(needs_copy));
        self.is_restored &= !is_search_due;
        // An earlier release kept the Job while moves were finishing.
        if (((was_copying || is_search_due) && !is_copying) || (was_active && !is_active))
            && let Err(error) = job.remove(context, cluster).await
        {
            // The entries stay, so that the deletion is repeated.
            plan.listed = recorded.clone();
            plan.steps = Vec::new();
            self.problem = Some(chain(&error));
            self.is_restored |= is_search_due;
        }
        let is_silent = |observed: &&Observed| reports.of(observed.shard).err() == Some(Blocker::unavailable(observed.shard));
        let is_incomplete = plan.waiting.is_none() || (shards.iter().any(is_silent) && !cluster.spec.maintenance.hibernated);
        self.is_unsettled = has_surplus || is_incomplete || !plan.listed.is_empty();
        self.commits = reports.commits;
        self.waiting = plan.waiting.unwrap_or(self.waiting);
        Some(Poll {
            removed: self.remove_if_due(context, shards.last()?, &plan.empty).await,
            // The Job's certificate follows status, so it exists from the second poll on. Its image cannot work below the floor.
            needs_job: was_active && is_copying && !is_below_floor,
            started,
            plan,
        })
    }

    async fn remove_if_due(&mut self, context: &Context, highest: &Observed, empty: &BTreeMap<u32, u64>) -> Option<u32> {
        self.empty_since.retain(|shard, _| empty.contains_key(shard));
        self.retiring = None;
        for (shard, now_ms) in empty {
            let since_ms = *self.empty_since.entry(*shard).or_insert(*now_ms);
            if *shard == highest.shard && (now_ms.saturating_sub(since_ms) >= LINGER_MS || admin::is_unformed(highest)) {
                self.retiring = Some(*shard);
            }
        }
        let shard = self.retiring?;
        match Box::pin(removal::remove(context, highest)).await {
            Ok(is_removed) => is_removed.then_some(shard),
            Err(error) => {
                self.problem = Some(format!("shard {shard} cannot be removed: {}", chain(&error)));
                None
            }
        }
    }

    /// Adds the moves and their conditions to the merged status of the shards.
    pub fn amend(&mut self, cluster: &KvCluster, poll: Option<&Poll>, before: &KvClusterStatus, status: &mut KvClusterStatus, now: &Time) {
        status.moves.clone_from(poll.map_or(&before.moves, |poll| &poll.plan.listed));
        let blocked = report::blocked(&status.moves).or_else(|| self.problem.clone());
        self.blocked_since = blocked.as_ref().map(|_| self.blocked_since.unwrap_or_else(Instant::now));
        let was_reported = find(&before.conditions, ConditionType::DEGRADED).is_some_and(|old| old.reason == Reason::MOVE_BLOCKED.as_str());
        let is_lasting = was_reported || self.blocked_since.is_some_and(|since| since.elapsed() >= BLOCKED_GRACE_PERIOD);
        let kept = kept_count(cluster, status, status.shards.last().map_or(0, |last| last.index + 1));
        if let Some(progress) = report::progress(status, kept, self.waiting) {
            let blocked = if is_lasting { blocked } else { None };
            report::amend(status, before, progress, blocked, now);
        }
    }

    /// Sends the steps of a poll whose result is in status, and runs the Job. The next poll reports the failures.
    pub async fn execute(&mut self, context: &Context, job: &dyn MoveJob, cluster: &KvCluster, poll: Poll, shards: &[&Observed]) {
        self.polled = Some((cluster.metadata.generation, poll.started));
        let results = admin::send(shards, poll.plan.steps).await;
        self.failures = Failures {
            steps: results.into_iter().filter_map(|(key, result)| Some((key, result.err()?))).collect(),
            ..Failures::default()
        };
        if poll.needs_job {
            match job.run(context, cluster).await {
                Ok(status) => self.failures.copies = status.blocked,
                Err(error) => self.failures.job = Some(Blocker::new("JobUnavailable", chain(&error))),
            }
        }
        report::publish(context, cluster, &poll.plan.changed).await;
        if let Some(shard) = poll.removed {
            let note = format!("shard {shard} was empty, and has been removed");
            context.event(cluster, EventType::Normal, "ShardRemoved", "RemoveShard", note).await;
        }
    }
}

/// Pins are compared with the shards once per generation, and afterwards with the cached Tenants. `age` is that of the last poll.
fn are_pins_due(context: &Context, cluster: &KvCluster, age: Option<Duration>) -> bool {
    if cluster.spec.shards <= 1 {
        return false;
    }
    cluster.spec.tenancy.placement.iter().any(|pin| {
        let is_elsewhere = || placed_shard(context, cluster, &pin.tenant).is_some_and(|shard| shard != pin.shard);
        age.is_none_or(|age| age >= PIN_RECHECK_INTERVAL && is_elsewhere())
    })
}

/// Returns the shard of the Tenant that has this name, unless it is being deleted.
fn placed_shard(context: &Context, cluster: &KvCluster, name: &str) -> Option<u32> {
    let tenants = context.caches.tenants_named(&key(cluster), Some(name));
    let mut live = tenants.iter().filter(|tenant| tenant.metadata.deletion_timestamp.is_none());
    live.find_map(|tenant| tenant.status.as_ref().filter(|status| status.quota.is_some())?.shard)
}

/// A restore takes precedence over moves, because it is usually urgent and a copy can take hours.
fn hold(context: &Context, cluster: &KvCluster) -> Option<Blocker> {
    let maintenance = &cluster.spec.maintenance;
    if maintenance.paused || maintenance.hibernated {
        let field = if maintenance.paused { "paused" } else { "hibernated" };
        return Some(Blocker::new("Paused", format!("maintenance.{field} is true: set it to false")));
    }
    let restores = context.caches.restores_of(&key(cluster)).unwrap_or_default();
    let pending = restores
        .iter()
        .filter(|restore| restore.is_pending() && restore.spec.standby.is_none())
        .map(|restore| restore.name_any())
        .min()?;
    Some(Blocker::new(
        "RestorePending",
        format!("the KvRestore {pending} comes first: wait for it, or delete it"),
    ))
}

/// A shard that has only a standby's stages looks empty. They outlive the KvRestore, which may be deleted and created again.
fn standby_hold(context: &Context, cluster: &KvCluster) -> Option<Blocker> {
    let standby = context.caches.standby_of(cluster).map(|restore| restore.name_any());
    let restore = standby.as_deref().or(cluster.awaited_restore())?;
    Some(Blocker::new(
        "RestorePending",
        format!("the shards may hold records that the KvRestore {restore} has loaded: wait until it has completed, or undo the edit"),
    ))
}
