//! Chooses a tenant's recovery point among all shards and timelines of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use kvfleet_api::backup::ClusterPeriod;

use super::{
    chain::{Chain, TenantHistory},
    copies::Copies,
    index::{Increment, MAX_POINT_AGE_MS, TenantIndex, TimelineIndex},
    listing::Scope,
};
use crate::{
    clock,
    error::{Error, Reason, Result},
    repository::{
        Repository,
        names::{EndCause, Timeline},
    },
};

/// The timelines of one cluster.
#[derive(Clone, Debug)]
pub struct Catalog {
    pub timelines: Vec<TimelineIndex>,
    /// The timelines that the user has named. Their copy of a tenant outranks that of another shard.
    pub chosen: Vec<Timeline>,
    /// The highest revision of each shard, including that of a timeline which is not retained.
    revisions: BTreeMap<u32, u64>,
}

impl Catalog {
    pub async fn load(repository: &Repository, timelines: &[Timeline]) -> Result<Self> {
        let mut indexes = Vec::new();
        for timeline in timelines {
            indexes.push(TimelineIndex::load(repository, timeline).await?);
        }
        Ok(Catalog::new(indexes))
    }

    pub async fn load_for(repository: &Repository, timelines: &[Timeline], scope: &Scope) -> Result<Self> {
        let mut indexes = Vec::new();
        for timeline in timelines {
            indexes.push(Box::pin(TimelineIndex::load_for(repository, timeline, scope)).await?);
        }
        Ok(Catalog::new(indexes))
    }

    fn new(timelines: Vec<TimelineIndex>) -> Self {
        let mut revisions = BTreeMap::new();
        for index in &timelines {
            let highest = revisions.entry(index.timeline.shard).or_default();
            *highest = index.newest_revision().max(*highest);
        }
        // A tenant that has moved has used the revisions of other shards too.
        if timelines
            .iter()
            .flat_map(|index| index.tenants.values())
            .any(TenantIndex::has_moved)
        {
            let highest = revisions.values().copied().max().unwrap_or_default();
            revisions.values_mut().for_each(|revision| *revision = highest);
        }
        Catalog {
            timelines,
            chosen: Vec::new(),
            revisions,
        }
    }

    pub fn retain(&mut self, filter: impl Fn(&Timeline) -> bool) {
        self.timelines.retain(|index| filter(&index.timeline));
    }

    pub fn period(&self) -> Option<ClusterPeriod> {
        Some(ClusterPeriod {
            cluster_id: self.timelines.first()?.timeline.cluster.clone(),
            from_ms: self.timelines.iter().filter_map(TimelineIndex::first_copy_ms).min()?,
            to_ms: self.timelines.iter().filter_map(|index| index.last_point_ms(None)).max()?,
        })
    }

    /// Returns the names of all tenants that have an object, including deleted ones.
    pub fn names(&self) -> BTreeSet<&str> {
        let keys = self.timelines.iter().flat_map(|index| index.tenants.keys());
        keys.map(|key| key.name.as_str()).collect()
    }

    /// Iterates over the timelines whose history has not continued in another one after a loss of data, up to a time.
    pub fn current_timelines(&self, time_ms: Option<u64>) -> impl Iterator<Item = &TimelineIndex> {
        let all = &self.timelines;
        let is_followed = move |index: &TimelineIndex| all.iter().any(|next| next.follows(index) && next.last_point_ms(time_ms).is_some());
        let is_superseded =
            move |index: &TimelineIndex| is_followed(index) || all.iter().filter(|next| index.is_taken_over_by(next)).any(is_followed);
        all.iter().filter(move |index| !is_superseded(index))
    }

    /// Returns the last timeline of each history, for the shards that have several.
    pub fn forks(&self) -> Vec<&TimelineIndex> {
        let current: Vec<_> = self
            .current_timelines(None)
            .filter(|index| index.last_point_ms(None).is_some())
            .collect();
        let has_ended = |index: &TimelineIndex| {
            let mut later = current
                .iter()
                .filter(|next| next.timeline > index.timeline && next.starts_after(index));
            later.any(|next| index.is_taken_over_by(next) || index.is_drained(next.timeline.started_ms))
        };
        let last: Vec<_> = current.iter().copied().filter(|index| !has_ended(index)).collect();
        let is_fork = |index: &&TimelineIndex| last.iter().any(|other| other.has_diverged_from(index));
        last.iter().copied().filter(is_fork).collect()
    }

    pub fn copies(&self, name: &str) -> Copies<'_> {
        Copies::new(&self.timelines, &self.chosen, name)
    }

    /// Returns every directory of a tenant.
    pub fn histories<'a>(&'a self, name: &str) -> impl Iterator<Item = TenantHistory<'a>> {
        self.timelines.iter().flat_map(move |index| {
            let keys = index.tenants.keys().filter(move |key| key.name == name);
            keys.filter_map(|key| index.history(key))
        })
    }

    /// Returns the tenants that existed at a time, or at the end of the backup. A tenant is known from its first full copy on, even if
    /// that is incomplete.
    pub fn names_at(&self, time_ms: Option<u64>) -> BTreeSet<&str> {
        let time_ms = time_ms.unwrap_or(u64::MAX);
        let mut events = BTreeMap::<&str, (u64, bool)>::new();
        for index in &self.timelines {
            for (key, tenant) in &index.tenants {
                let started = |from_ms: u64| (from_ms.max(index.timeline.started_ms), true);
                let copies = tenant
                    .fulls
                    .iter()
                    .filter(|(_, full)| full.completed.is_some() || full.retired_ms.is_none_or(|retired_ms| time_ms < retired_ms))
                    .map(|(id, full)| started(full.completed.map_or(id.from.time_ms, |last| last.time_ms)));
                let deleted = tenant.end.filter(|(cause, _)| *cause == EndCause::Deleted);
                let known = copies.chain(deleted.map(|(_, end)| (end.time_ms, false)));
                if let Some(latest) = known.filter(|(at_ms, _)| *at_ms <= time_ms).max() {
                    events
                        .entry(&key.name)
                        .and_modify(|other| *other = latest.max(*other))
                        .or_insert(latest);
                }
            }
        }
        events
            .into_iter()
            .filter(|(_, (_, exists))| *exists)
            .map(|(name, _)| name)
            .collect()
    }

    /// Returns the highest revision that the tenants of a shard may have used, in any timeline.
    pub fn newest_revision(&self, shard: u32) -> u64 {
        self.revisions.get(&shard).copied().unwrap_or_default()
    }

    /// Returns the chain of a tenant's newest recovery point, or of the newest one at or before a time.
    pub fn select(&self, name: &str, time_ms: Option<u64>) -> Result<Chain<'_>> {
        let limit_ms = time_ms.unwrap_or(u64::MAX);
        let copies = self.copies(name);
        let newest_claim = |history: &TenantHistory<'_>| served_times(&copies, history).find(|at_ms| *at_ms <= limit_ms);
        let mut histories: Vec<_> = self.histories(name).map(|history| (newest_claim(&history), history)).collect();
        histories.sort_by_key(|(claim, _)| std::cmp::Reverse(*claim));
        let earliest_ms = time_ms.map_or(0, |time_ms| time_ms.saturating_sub(MAX_POINT_AGE_MS));
        let mut best: Option<Chain<'_>> = None;
        for (claim, history) in &histories {
            // Damage in a directory that cannot have the newest point does not matter.
            let floor_ms = best.as_ref().map_or(earliest_ms, |best| best.point_ms() + 1);
            if claim.is_some_and(|claim| claim >= floor_ms) {
                let was_served = was_served(&copies, history);
                best = history
                    .newest_chain(|point| (floor_ms..=limit_ms).contains(&point.id.read_at_ms) && was_served(point))?
                    .or(best);
            }
        }
        best.ok_or_else(|| self.not_covered(name, time_ms))
    }

    fn not_covered(&self, name: &str, time_ms: Option<u64>) -> Error {
        let mut times = Vec::new();
        let copies = self.copies(name);
        for history in self.histories(name) {
            let spans: Vec<_> = history.coverages().into_iter().filter_map(|coverage| coverage.points).collect();
            let points = served_times(&copies, &history);
            times.extend(points.filter(|at_ms| spans.iter().any(|(first, last)| (first.time_ms..=last.time_ms).contains(at_ms))));
        }
        let Some(time_ms) = time_ms.filter(|_| !times.is_empty()) else {
            let names = self.names();
            let remedy = if names.contains(name) {
                "its first full copy is incomplete".to_owned()
            } else if names.is_empty() {
                "the backup has no tenants".to_owned()
            } else {
                format!("its tenants include {}", names.into_iter().take(10).collect::<Vec<_>>().join(", "))
            };
            return Error::new(
                Reason::NoBackup,
                format!("the backup has no recovery point of the tenant {name:?}: {remedy}"),
            );
        };
        let before = times.iter().filter(|at_ms| **at_ms <= time_ms).max();
        let after = times.iter().filter(|at_ms| **at_ms > time_ms).min();
        let nearest: Vec<String> = before.into_iter().chain(after).map(|at_ms| clock::format(*at_ms)).collect();
        let time = clock::format(time_ms);
        let nearest = nearest.join(" or ");
        let message = format!("the tenant {name:?} has no recovery point in the 2 minutes up to {time}; use the nearest one: {nearest}");
        Error::new(Reason::PointNotCovered, message)
    }
}

/// Returns a filter that omits the recovery points of an outdated copy.
fn was_served(copies: &Copies<'_>, history: &TenantHistory<'_>) -> impl Fn(&Increment) -> bool + use<> {
    let outdated = copies.outdated(history.timeline(), history.key());
    move |point| !outdated.iter().any(|period| period.contains(&point.id.read_at_ms))
}

/// Iterates over the times of the points that pass that filter, newest first.
fn served_times<'a>(copies: &Copies<'_>, history: &TenantHistory<'a>) -> impl Iterator<Item = u64> + use<'a> {
    let was_served = was_served(copies, history);
    let points = history.points().into_iter().filter(move |point| was_served(point));
    points.map(|point| point.id.read_at_ms)
}
