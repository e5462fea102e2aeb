//! Decides which objects of a timeline to keep, without I/O. Any object that the index did not have is newer than the plan, and is kept.

use std::collections::{BTreeMap, BTreeSet};

use kvfleet_api::backup::Position;

use crate::{
    catalog::{Coverage, TenantHistory, TimelineIndex},
    repository::names::{EndCause, FullId, IncrementId, Moment, Object, TenantKey, Timeline},
};

/// The time for which retired and incomplete data is kept.
const GRACE_MS: u64 = 24 * 3_600_000;
/// Bounds the memory of one run for one timeline. An hour has at most 3,600 increments, so the next runs catch up.
pub(super) const MAX_DELETES: usize = 50_000;

/// A full copy in any timeline, ordered by the time of a recovery point.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RankedFull {
    point_ms: u64,
    timeline: Timeline,
    id: u32,
    full: FullId,
}

#[derive(Default)]
struct ProtectedTenant {
    newest: Option<RankedFull>,
    verified: Option<RankedFull>,
    /// The last times at which the tenant was found to exist, and to be deleted.
    seen_ms: u64,
    deleted_ms: Option<u64>,
}

/// The newest chain and the newest verified chain of each tenant name.
#[derive(Default)]
pub(super) struct Protected(BTreeMap<String, ProtectedTenant>);

impl Protected {
    pub(super) fn add(&mut self, index: &TimelineIndex) {
        for history in index.histories() {
            let protected = self.0.entry(history.key().name.clone()).or_default();
            let rank = |point: Moment, full| RankedFull {
                point_ms: point.time_ms,
                timeline: index.timeline.clone(),
                id: history.key().id,
                full,
            };
            for coverage in history.coverages() {
                let newest = coverage.points.map(|(_, last)| rank(last, coverage.full));
                protected.newest = protected.newest.take().max(newest);
                let verified = verified_point(&history, &coverage).map(|point| rank(point, coverage.full));
                protected.verified = protected.verified.take().max(verified);
                protected.seen_ms = protected.seen_ms.max(coverage.completed.time_ms);
            }
            if let Some((EndCause::Deleted, end)) = history.tenant().end {
                protected.deleted_ms = protected.deleted_ms.max(Some(end.time_ms));
            }
        }
    }

    /// Returns whether the copy starts the newest chain of an existing tenant, and whether it starts its newest verified chain.
    fn protects(&self, timeline: &Timeline, key: &TenantKey, full: FullId, cutoff_ms: u64) -> (bool, bool) {
        let Some(tenant) = self.0.get(&key.name) else { return (true, true) };
        let exists = tenant
            .deleted_ms
            .is_none_or(|deleted_ms| deleted_ms < tenant.seen_ms || deleted_ms >= cutoff_ms);
        let is = |ranked: &Option<RankedFull>| {
            exists
                && ranked
                    .as_ref()
                    .is_some_and(|ranked| (&ranked.timeline, ranked.id, ranked.full) == (timeline, key.id, full))
        };
        (is(&tenant.newest), is(&tenant.verified))
    }
}

fn verified_point(history: &TenantHistory<'_>, coverage: &Coverage) -> Option<Moment> {
    let verified = history.tenant().fulls.get(&coverage.full)?.verified?;
    (verified.position <= coverage.reach).then_some(verified)
}

/// The positions whose increments a chain needs, and the time of its last needed point. An idle shard has many points at one position.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Span {
    from: Position,
    to: Position,
    until_ms: u64,
}

impl Span {
    fn needs(&self, increment: &IncrementId) -> bool {
        increment.to >= self.from && (increment.from < self.to || (increment.from == self.to && increment.read_at_ms <= self.until_ms))
    }
}

pub(super) struct Plan {
    /// The copies whose manifests to delete.
    pub(super) retire: Vec<(TenantKey, FullId, Moment)>,
    pub(super) earliest_point_ms: Option<u64>,
    expired_fulls: BTreeSet<(TenantKey, FullId)>,
    /// The spans of each tenant that still has a copy.
    tenant_spans: BTreeMap<TenantKey, Vec<Span>>,
    /// The union of all tenants' spans.
    shard_spans: Vec<Span>,
    /// The end of the shard's increments, from which its agent resumes.
    position: Option<Position>,
    cutoff_ms: u64,
    now_ms: u64,
}

impl Plan {
    pub(super) fn new(index: &TimelineIndex, protected: &Protected, cutoff_ms: u64, now_ms: u64) -> Self {
        let mut plan = Plan {
            retire: Vec::new(),
            earliest_point_ms: None,
            expired_fulls: BTreeSet::new(),
            tenant_spans: BTreeMap::new(),
            shard_spans: Vec::new(),
            position: index.position(),
            cutoff_ms,
            now_ms,
        };
        for history in index.histories() {
            plan.add_tenant(&index.timeline, &history, protected);
        }
        let mut spans: Vec<Span> = plan.tenant_spans.values().flatten().copied().collect();
        spans.sort();
        for span in spans {
            match plan.shard_spans.last_mut().filter(|last| span.from <= last.to) {
                Some(last) => (last.to, last.until_ms) = (last.to, last.until_ms).max((span.to, span.until_ms)),
                None => plan.shard_spans.push(span),
            }
        }
        plan
    }

    fn add_tenant(&mut self, timeline: &Timeline, history: &TenantHistory<'_>, protected: &Protected) {
        let (key, coverages) = (history.key(), history.coverages());
        let mut spans = Vec::new();
        for (id, full) in &history.tenant().fulls {
            let span = |to, until_ms| Span {
                from: id.from,
                to,
                until_ms,
            };
            let Some(coverage) = coverages.iter().find(|coverage| coverage.full == *id) else {
                // Incomplete or retired. A copy in progress needs all increments from its first page on.
                if full.retired_ms.unwrap_or(full.modified_ms).saturating_add(GRACE_MS) > self.now_ms {
                    let end = Position {
                        revision: u64::MAX,
                        time_ms: u64::MAX,
                    };
                    spans.push(span(end, u64::MAX));
                } else {
                    self.expired_fulls.insert((key.clone(), *id));
                }
                continue;
            };
            let (is_newest, is_verified) = protected.protects(timeline, key, *id, self.cutoff_ms);
            let verified = verified_point(history, coverage).filter(|_| is_verified);
            let is_needed = is_newest || self.serves_retention(coverage, &coverages);
            match verified.filter(|_| !is_needed) {
                Some(point) => spans.push(span(point.position, point.time_ms)),
                None => spans.push(span(coverage.reach, u64::MAX)),
            }
            if is_needed || verified.is_some() {
                let first = coverage.points.map(|(first, _)| first.time_ms);
                self.earliest_point_ms = self.earliest_point_ms.into_iter().chain(first).min();
            } else {
                self.retire.push((key.clone(), *id, coverage.completed));
            }
        }
        if !spans.is_empty() {
            self.tenant_spans.insert(key.clone(), spans);
        }
    }

    /// Whether the copy has a recovery point within the retention that no newer copy has, or may still get one.
    fn serves_retention(&self, coverage: &Coverage, all: &[Coverage]) -> bool {
        let Some((_, last)) = coverage.points else {
            return coverage.completed.time_ms >= self.cutoff_ms.min(self.now_ms.saturating_sub(GRACE_MS));
        };
        let newer = all.iter().filter(|other| other.full > coverage.full);
        let mut newer = newer.filter_map(|other| other.points);
        last.time_ms >= self.cutoff_ms && !newer.any(|(first, newer_last)| first.time_ms <= self.cutoff_ms && newer_last >= last)
    }

    /// `modified_ms` is the object's time in the store.
    pub(super) fn deletes(&self, object: &Object, modified_ms: u64) -> bool {
        // A full copy that has stored no part yet needs the recent increments too.
        let is_old = |time_ms: u64| time_ms < self.cutoff_ms && modified_ms.saturating_add(GRACE_MS) <= self.now_ms;
        match object {
            Object::Full(tenant, id, _) => self.expired_fulls.contains(&(tenant.clone(), *id)),
            Object::End(tenant, _, end) => !self.tenant_spans.contains_key(tenant) && is_old(end.time_ms),
            Object::Increment(tenant, id, _) => {
                let spans = match tenant {
                    Some(tenant) => self.tenant_spans.get(tenant).map_or(&[][..], Vec::as_slice),
                    None => &self.shard_spans,
                };
                let is_last = tenant.is_none() && !spans.is_empty() && self.position.is_some_and(|end| id.from < end && id.to == end);
                is_old(id.read_at_ms) && !is_last && !spans.iter().any(|span| span.needs(id))
            }
        }
    }
}
