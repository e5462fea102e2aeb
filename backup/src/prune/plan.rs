//! Decides which objects of a timeline to keep, without I/O. Any object that the index did not have is newer than the plan, and is kept.

use std::collections::{BTreeMap, BTreeSet};

use kvfleet_api::backup::Position;

use crate::{
    catalog::{Coverage, TenantHistory, TimelineIndex},
    repository::Note,
    repository::names::{EndCause, FullFile, FullId, IncrementId, Moment, Object, TenantKey, Timeline},
};

/// The time for which retired and incomplete data is kept.
pub(super) const GRACE_MS: u64 = 24 * 3_600_000;
/// Even an immediate run keeps an incomplete copy that has stored a part this recently.
const ACTIVE_COPY_MS: u64 = 600_000;
pub(super) const MAX_IMMEDIATE_DELETES: usize = 1_000_000;
/// Bounds the memory of one run for one timeline. An hour has at most 3,600 increments, so the next runs catch up.
pub(super) const MAX_DELETES: usize = 50_000;

/// A full copy in any timeline, ordered by the time of a recovery point.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RankedFull {
    point_ms: u64,
    timeline: Timeline,
    id: u32,
    /// Orders the copies of an idle shard, which have the same position.
    completed: Option<Moment>,
    full: FullId,
}

#[derive(Default)]
struct ProtectedTenant {
    newest: Option<RankedFull>,
    verified: Option<RankedFull>,
    /// The newest damaged copy, which is kept until an intact one follows it.
    damaged: Option<RankedFull>,
    /// The last times at which the tenant was found to exist, and to be deleted.
    seen_ms: u64,
    deleted_ms: Option<u64>,
}

impl ProtectedTenant {
    fn lacks_replacement(&self) -> bool {
        let completed_ms = |copy: &Option<RankedFull>| Some(copy.as_ref()?.completed?.time_ms);
        completed_ms(&self.newest) < completed_ms(&self.damaged)
    }
}

/// The newest chain and the newest verified chain of each tenant name.
#[derive(Default)]
pub(super) struct Protected(BTreeMap<String, ProtectedTenant>);

impl Protected {
    /// Protects the chains of one timeline, except those of the tenants that continue on another shard.
    pub(super) fn within(index: &TimelineIndex) -> Self {
        let mut own = Protected::default();
        own.add(index);
        // The highest storage id is the last.
        let last_ends: BTreeMap<_, _> = index.tenants.iter().map(|(key, tenant)| (&key.name, tenant.end)).collect();
        for (name, end) in last_ends {
            if matches!(end, Some((EndCause::Moved | EndCause::Replaced, _))) {
                own.0.insert(name.clone(), ProtectedTenant::default());
            }
        }
        own
    }

    pub(super) fn add(&mut self, index: &TimelineIndex) {
        for history in index.histories() {
            let protected = self.0.entry(history.key().name.clone()).or_default();
            let rank = |point: Moment, full: FullId| RankedFull {
                point_ms: point.time_ms,
                timeline: index.timeline.clone(),
                id: history.key().id,
                completed: history.tenant().fulls.get(&full).and_then(|full| full.completed),
                full,
            };
            for coverage in history.coverages() {
                // Another writer may lack a tenant that this one still backs up.
                if history.tenant().end.is_none()
                    && let Some((_, last)) = coverage.points
                {
                    protected.seen_ms = protected.seen_ms.max(last.time_ms);
                }
                if is_damaged(index, history.key(), &coverage) {
                    protected.damaged = protected.damaged.take().max(Some(rank(coverage.completed, coverage.full)));
                    continue;
                }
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
        (
            is(&tenant.newest) || (tenant.lacks_replacement() && is(&tenant.damaged)),
            is(&tenant.verified),
        )
    }
}

fn is_damaged(index: &TimelineIndex, key: &TenantKey, copy: &Coverage) -> bool {
    index
        .damaged
        .iter()
        .any(|object| matches!(object, Object::Full(..)) && copy.may_need(key, object))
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
    /// The copies whose manifests to delete, each with the time of an earlier attempt.
    pub(super) retire: Vec<(TenantKey, FullId, Moment, Option<u64>)>,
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
    grace_ms: u64,
    notes: Vec<Note>,
    /// Whether the shard has a recovery point within the retention.
    is_active: bool,
}

impl Plan {
    pub(super) fn new(index: &TimelineIndex, protected: &[&Protected], cutoff_ms: u64, now_ms: u64, grace_ms: u64) -> Self {
        let mut plan = Plan {
            retire: Vec::new(),
            earliest_point_ms: None,
            expired_fulls: BTreeSet::new(),
            tenant_spans: BTreeMap::new(),
            shard_spans: Vec::new(),
            position: index.position(),
            cutoff_ms,
            now_ms,
            grace_ms,
            notes: index.notes.clone(),
            is_active: index.last_point_ms(None) >= Some(cutoff_ms),
        };
        for history in index.histories() {
            plan.add_tenant(index, &history, protected);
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

    fn add_tenant(&mut self, index: &TimelineIndex, history: &TenantHistory<'_>, protected: &[&Protected]) {
        let key = history.key();
        let coverages = history.coverages();
        let mut spans = Vec::new();
        let mut intact = coverages.clone();
        intact.retain(|copy| !is_damaged(index, key, copy));
        for (id, full) in &history.tenant().fulls {
            let span = |to, until_ms| Span {
                from: id.from,
                to,
                until_ms,
            };
            let Some(coverage) = coverages.iter().find(|coverage| coverage.full == *id) else {
                // Incomplete or retired. A copy in progress needs all increments from its first page on.
                let kept_until_ms = match full.retired_ms {
                    Some(retired_ms) => retired_ms.saturating_add(self.grace_ms),
                    None => full.modified_ms.saturating_add(self.grace_ms.max(ACTIVE_COPY_MS)),
                };
                if kept_until_ms > self.now_ms {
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
            let protections = protected
                .iter()
                .map(|protected| protected.protects(&index.timeline, key, *id, self.cutoff_ms));
            let (is_newest, is_verified) = protections.fold((false, false), |any, one| (any.0 || one.0, any.1 || one.1));
            let verified = if is_verified { verified_point(history, coverage) } else { None };
            let is_needed = is_newest || self.serves_retention(coverage, &intact);
            match verified {
                Some(point) if !is_needed => spans.push(span(point.position, point.time_ms)),
                _ => spans.push(span(coverage.reach, u64::MAX)),
            }
            if is_needed || verified.is_some() {
                let first = coverage.points.map(|(first, _)| first.time_ms);
                self.earliest_point_ms = self.earliest_point_ms.into_iter().chain(first).min();
            } else {
                self.retire.push((key.clone(), *id, coverage.completed, full.retired_ms));
                if self.grace_ms == 0 {
                    spans.pop();
                    self.expired_fulls.insert((key.clone(), *id));
                }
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
        let newer = all
            .iter()
            .filter(|other| (other.full.from, other.completed) > (coverage.full.from, coverage.completed));
        let mut newer = newer.filter_map(|other| other.points);
        last.time_ms >= self.cutoff_ms && !newer.any(|(first, newer_last)| first.time_ms <= self.cutoff_ms && newer_last >= last)
    }

    /// Whether a later note of its kind applies to the whole retention.
    fn is_superseded(&self, note: &Note) -> bool {
        self.notes.iter().any(|later| {
            let is_same_kind = matches!(
                (note, later),
                (Note::Clock { .. }, Note::Clock { .. })
                    | (Note::FullRequested { .. }, Note::FullRequested { .. })
                    | (Note::Retention { .. }, Note::Retention { .. })
                    | (Note::Shards { .. }, Note::Shards { .. })
            );
            is_same_kind && later > note && later.at_ms() < self.cutoff_ms
        })
    }

    /// `modified_ms` is the object's time in the store.
    pub(super) fn deletes(&self, object: &Object, modified_ms: u64) -> bool {
        // A full copy that has stored no part yet needs the recent increments too.
        let is_old = |time_ms: u64| time_ms < self.cutoff_ms && modified_ms.saturating_add(self.grace_ms) <= self.now_ms;
        match object {
            Object::Damaged(object) => match &**object {
                Object::Full(tenant, id, _) => self.expired_fulls.contains(&(tenant.clone(), *id)),
                other => self.deletes(other, modified_ms),
            },
            Object::Gap(time_ms) => is_old(*time_ms),
            // These notes concern the other shards, so an empty shard keeps them too.
            Object::Note(note @ (Note::Retention { .. } | Note::Shards { .. })) if self.is_active => {
                is_old(note.at_ms()) && self.is_superseded(note)
            }
            Object::Note(note) => is_old(note.at_ms()) && (self.tenant_spans.is_empty() || self.is_superseded(note)),
            // The manifest is deleted before the other objects, and is not counted with them.
            Object::Full(tenant, id, FullFile::Manifest(_)) if self.retire.iter().any(|copy| (&copy.0, &copy.1) == (tenant, id)) => false,
            Object::Full(tenant, id, _) => self.expired_fulls.contains(&(tenant.clone(), *id)),
            Object::End(tenant, _, end) | Object::Exists(tenant, end) => !self.tenant_spans.contains_key(tenant) && is_old(end.time_ms),
            Object::Arrived(tenant, time_ms) => !self.tenant_spans.contains_key(tenant) && is_old(*time_ms),
            Object::Origin(tenant, _) => !self.tenant_spans.contains_key(tenant) && is_old(modified_ms),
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
