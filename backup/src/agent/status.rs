//! Computes the agent's status from the progress of its shards.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kvfleet_api::backup::{AgentStatus, ChainRestart, ClusterPeriod, MAX_LISTED};

use super::{
    departures::{self, Departure, Departures},
    placement::Placement,
    problem::Problem,
    progress::{SharedProgress, TenantProgress},
    ticks::Tick,
};
use crate::{
    clock,
    error::{Error, Reason},
    repository::{Repository, keys},
};

/// The consecutive failures after which a problem is lasting. Their retries take at least 15 s.
const LASTING_FAILURES: u32 = 5;

#[derive(Default)]
pub(super) struct Board {
    pub(super) repository: Option<Repository>,
    pub(super) shards: BTreeMap<u32, ShardEntry>,
    /// Whether a discovery has found all shards.
    pub(super) has_all_shards: bool,
    pub(super) repository_problem: Problem,
    pub(super) discovery_problem: Problem,
    pub(super) prune_problem: Problem,
    pub(super) review_problem: Problem,
    /// The number of chains that a move has ended, and its value at the start of the last complete review.
    pub(super) moves_seen: u64,
    pub(super) moves_reviewed: Option<u64>,
    /// Whether any review has succeeded, even if it must be repeated.
    pub(super) has_reviewed: bool,
    /// The tenants that had not reached a known shard at the last review, and those that have left since.
    pub(super) departures: Departures,
    pub(super) earliest_point_ms: Option<u64>,
    pub(super) earlier_clusters: Option<Vec<ClusterPeriod>>,
    last_full_ms: Option<u64>,
    logged_second_copy: Option<Error>,
    restarts: VecDeque<ChainRestart>,
}

#[derive(Default)]
pub(super) struct ShardEntry {
    /// `None` until a timeline is open.
    pub(super) progress: Option<SharedProgress>,
    pub(super) timeline_problem: Problem,
}

impl Board {
    pub(super) fn record_point(&mut self, time_ms: u64) {
        self.earliest_point_ms = Some(self.earliest_point_ms.map_or(time_ms, |earliest| earliest.min(time_ms)));
    }

    pub(super) fn record_full(&mut self, time_ms: u64) {
        self.last_full_ms = self.last_full_ms.max(Some(time_ms));
    }

    pub(super) fn record_restart(&mut self, message: String) {
        tracing::warn!("{message}");
        let at_ms = clock::now_ms().max(self.restarts.back().map_or(0, |last| last.at_ms + 1));
        if self.restarts.len() == MAX_LISTED {
            self.restarts.pop_front();
        }
        self.restarts.push_back(ChainRestart { at_ms, message });
    }

    pub(super) fn tenant_names(&self, shard: u32) -> Vec<String> {
        let progress = self.shards.get(&shard).and_then(|entry| entry.progress.as_ref());
        progress.map_or_else(Vec::new, |progress| {
            progress.lock().tenants.values().map(|tenant| tenant.key.name.clone()).collect()
        })
    }

    /// Whether a move has ended a chain in the timeline of any session.
    pub(super) fn has_moves(&self) -> bool {
        let mut sessions = self.shards.values().filter_map(|entry| entry.progress.as_ref());
        self.moves_seen > 0 || sessions.any(|progress| !progress.lock().moved_ids.is_empty())
    }

    /// Returns the departures of the tenants that no session has.
    pub(super) fn unfound_tenants(&self) -> Vec<(&String, &Departure)> {
        if self.departures.is_empty() {
            return Vec::new();
        }
        let found: BTreeSet<_> = self.shards.keys().flat_map(|shard| self.tenant_names(*shard)).collect();
        self.departures.iter().filter(|(name, _)| !found.contains(*name)).collect()
    }

    fn placement(&self) -> Placement {
        Placement::new(
            self.shards
                .iter()
                .filter_map(|(shard, entry)| Some((*shard, entry.progress.as_ref()?))),
        )
    }

    pub(super) fn log_second_copy(&mut self) {
        let found = self.placement().second_copy();
        if let Some(error) = &found
            && found != self.logged_second_copy
        {
            tracing::warn!("{error}");
        }
        self.logged_second_copy = found;
    }

    pub(super) fn status(&self) -> AgentStatus {
        let damage = self.find_damage();
        let retried = self.repository.as_ref().and_then(Repository::problem);
        let unfound = self.unfound_tenants();
        let overdue = unfound.iter().find(|(_, departure)| departure.is_overdue());
        let problem = damage
            .clone()
            .or(retried.map(|error| (None, error)))
            .or_else(|| self.find_problem(|_| true))
            .or_else(|| overdue.map(|(name, _)| (Some((*name).clone()), departures::not_found(name))));
        let mut status = AgentStatus {
            problem: problem.map(|(tenant, error)| error.into_failure(tenant.as_deref())),
            earliest_point_ms: self.earliest_point_ms,
            last_full_ms: self.last_full_ms,
            bytes_written: self.repository.as_ref().map_or(0, Repository::bytes_written),
            restarts: self.restarts.iter().cloned().collect(),
            earlier_clusters: self.earlier_clusters.clone(),
            ..AgentStatus::default()
        };
        let mut is_known = self.has_all_shards && damage.is_none();
        let mut oldest = Tick::now();
        for entry in self.shards.values() {
            let progress = entry.progress.as_ref().map(SharedProgress::lock);
            let Some(progress) = progress.filter(|progress| progress.listed.is_some()) else {
                is_known = false;
                continue;
            };
            // The tenants that left before the agent started are unknown until the first review.
            is_known &= self.has_reviewed || progress.moved_ids.is_empty();
            // A tenant that is not known yet is as far behind as its shard.
            let slowest = progress.tenants.values().min_by_key(|tenant| tenant.lag_start());
            let start = slowest.map_or(progress.confirmed, |tenant| tenant.lag_start().min(progress.confirmed));
            if start <= oldest {
                oldest = start;
                status.slowest_tenant = slowest.map(|tenant| tenant.key.name.clone());
            }
            status.tenants += progress.tenants.len() as u64;
            status.tenants_without_point += progress.tenants.values().filter(|tenant| tenant.point.is_none()).count() as u64;
        }
        for (name, departure) in unfound {
            status.tenants += 1;
            if departure.lag_start <= oldest {
                oldest = departure.lag_start;
                status.slowest_tenant = Some(name.clone());
            }
        }
        status.lag_ms = is_known.then(|| u64::try_from(oldest.elapsed().as_millis()).unwrap_or(u64::MAX));
        status.slowest_tenant.take_if(|_| !is_known);
        let placement = self.placement();
        let failure = self.find_lasting_problem().or_else(|| placement.second_copy());
        let lasting_problem = match (failure, self.find_needed_keys()) {
            (Some(failure), Some(keys)) => Some(Error::new(failure.reason, format!("{keys}; {failure}"))),
            (failure, keys) => failure.or(keys),
        };
        status.lasting_problem = lasting_problem.map(|error| error.into_failure(None));
        status.backed_up_moves = Some(placement.backed_up_moves());
        status
    }

    /// Whether every tenant has a full copy that is not due, and a recovery point with a fingerprint from this process.
    pub(super) fn is_complete(&self, full_due_before: Tick) -> bool {
        let is_complete = |tenant: &TenantProgress| {
            tenant.last_full() >= Some(full_due_before) && tenant.chain.as_ref().is_some_and(|chain| chain.fingerprinted.is_some())
        };
        self.has_all_shards
            && self.moves_reviewed == Some(self.moves_seen)
            && self.shards.values().all(|entry| {
                let progress = entry.progress.as_ref().map(SharedProgress::lock);
                progress
                    .is_some_and(|progress| progress.has_stored_point && progress.is_audited && progress.tenants.values().all(is_complete))
            })
    }

    pub(super) fn persistent_problem(&self) -> Option<Error> {
        let (tenant, error) = self.find_problem(Problem::is_persistent)?;
        let subject = tenant.map(|tenant| format!("tenant {tenant}: ")).unwrap_or_default();
        Some(Error::new(error.reason, format!("{subject}{error}")))
    }

    fn find_damage(&self) -> Option<(Option<String>, Error)> {
        let describe = |tenant: &TenantProgress| {
            let message = format!(
                "the backup is not current until a new full copy is complete, because {}",
                tenant.damage.as_ref()?
            );
            Some((Some(tenant.key.name.clone()), Error::new(Reason::Damaged, message)))
        };
        self.shards
            .values()
            .find_map(|entry| entry.progress.as_ref()?.lock().tenants.values().find_map(describe))
    }

    /// Names the keys that the newest recovery points need in addition to a current one.
    fn find_needed_keys(&self) -> Option<Error> {
        let mut labels = BTreeSet::new();
        for progress in self.shards.values().filter_map(|entry| entry.progress.as_ref()) {
            labels.extend(
                progress
                    .lock()
                    .tenants
                    .values()
                    .flat_map(|tenant| &tenant.earlier_recipients)
                    .cloned(),
            );
        }
        let keys: Vec<_> = labels.iter().map(|label| keys::describe_label(label)).collect();
        let message = format!(
            "the recipients have changed; until the new full copies are complete, a restore also needs the identity of {}",
            keys.join(", and of ")
        );
        (!keys.is_empty()).then(|| Error::new(Reason::WrongKey, message))
    }

    fn find_lasting_problem(&self) -> Option<Error> {
        let of_shard = |entry: &ShardEntry| {
            let progress = entry.progress.as_ref()?.lock();
            let fulls = progress.tenants.values().map(|tenant| &tenant.full_problem);
            fulls
                .chain([&progress.fingerprint_problem, &progress.audit_problem])
                .find_map(|problem| problem.after_failures(LASTING_FAILURES))
        };
        // Pruning is retried only after minutes, and the discovery every second.
        let general = || {
            self.prune_problem
                .after_failures(1)
                .or_else(|| self.discovery_problem.after_failures(120))
        };
        self.shards.values().find_map(of_shard).or_else(general)
    }

    /// Returns the matching problem that stops the most, with its tenant.
    fn find_problem(&self, filter: impl Fn(&Problem) -> bool) -> Option<(Option<String>, Error)> {
        let error = |problem: &Problem| {
            let error = problem.error()?;
            filter(problem).then(|| error.clone())
        };
        let general = |problem: &Problem| Some((None, error(problem)?));
        let of_tenant = |tenant: &TenantProgress| {
            let increments = if tenant.needs_own_increments() {
                error(&tenant.increment_problem)
            } else {
                None
            };
            let error = increments.or_else(|| error(&tenant.full_problem))?;
            Some((Some(tenant.key.name.clone()), error))
        };
        let shards = || self.shards.values().filter_map(|entry| entry.progress.as_ref());
        general(&self.repository_problem)
            .or_else(|| general(&self.discovery_problem))
            .or_else(|| self.shards.values().find_map(|entry| general(&entry.timeline_problem)))
            .or_else(|| shards().find_map(|shard| general(&shard.lock().increment_problem)))
            .or_else(|| shards().find_map(|shard| shard.lock().tenants.values().find_map(of_tenant)))
            .or_else(|| shards().find_map(|shard| general(&shard.lock().fingerprint_problem)))
            .or_else(|| shards().find_map(|shard| general(&shard.lock().audit_problem)))
            .or_else(|| general(&self.prune_problem))
            .or_else(|| general(&self.review_problem))
    }
}
