//! Relates the directories that one tenant name has on several shards.
//!
//! A shard that returns to an earlier state can bring back a tenant that has moved away, and the agent then backs up both copies. As in
//! the operator, the one with more moves counts. A shard can also lose a tenant that has just arrived.

use std::ops::RangeInclusive;

use kvfleet_api::moves::Origin;

use super::index::{MAX_POINT_AGE_MS, TenantIndex, TimelineIndex};
use crate::repository::names::{EndCause, TenantKey, Timeline};

/// One directory of a tenant. Times are Unix milliseconds.
#[derive(Clone, Copy)]
pub struct TenantCopy<'a> {
    pub index: &'a TimelineIndex,
    pub key: &'a TenantKey,
    pub tenant: &'a TenantIndex,
    /// The first and the last time at which it is known to have existed.
    pub from_ms: u64,
    pub last_ms: u64,
    /// Whether the user has named its timeline.
    pub is_chosen: bool,
    /// Whether a later timeline has taken over its shard.
    is_continued: bool,
}

impl TenantCopy<'_> {
    pub fn shard(&self) -> u32 {
        self.index.timeline.shard
    }

    fn origin(&self) -> Origin {
        self.tenant.origin.unwrap_or(self.key.implied_origin(self.shard()))
    }

    /// Whether it is the same tenant after more moves.
    pub fn is_later_than(&self, other: &TenantCopy<'_>) -> bool {
        let own = self.origin();
        let other = other.origin();
        (own.shard, own.id) == (other.shard, other.id) && own.moves > other.moves
    }

    /// Whether it may still exist.
    fn is_open(&self) -> bool {
        self.tenant.end.is_none() && !self.is_continued
    }

    /// Returns the last time that its recovery points may serve.
    pub fn until_ms(&self) -> u64 {
        let limit_ms = self.last_ms.saturating_add(MAX_POINT_AGE_MS);
        match self.tenant.end {
            Some((_, end)) => end.time_ms.min(limit_ms),
            None if self.is_continued => self.last_ms,
            None => limit_ms,
        }
    }

    fn outranks(&self, other: &TenantCopy<'_>) -> bool {
        if self.is_chosen == other.is_chosen {
            self.is_later_than(other)
        } else {
            self.is_chosen
        }
    }

    /// Whether the repository cannot tell that `other` was served instead of this copy, at a recovery point of `other`.
    fn contests(&self, other: &TenantCopy<'_>, point_ms: u64) -> bool {
        if self.shard() == other.shard() || other.outranks(self) {
            return false;
        }
        if self.outranks(other) {
            // Its backup has stopped, so its shard is either unreachable or lost.
            return self.is_open() && self.from_ms <= point_ms;
        }
        let first_seen_ms = |copy: &TenantCopy<'_>| copy.from_ms.max(copy.index.timeline.started_ms);
        let overlaps = self.is_open() || self.last_ms > first_seen_ms(other);
        let may_have_moved = other.tenant.arrived_ms >= Some(self.last_ms);
        overlaps && !may_have_moved && (first_seen_ms(self)..=self.until_ms()).contains(&point_ms)
    }

    /// Whether a user has deleted or restored it. A copy that is lost with its shard is marked as deleted too, after the last point.
    fn was_discarded(&self) -> bool {
        self.tenant.end.is_some_and(|(cause, end)| {
            let was_lost = self.is_continued && Some(end.time_ms) > self.index.last_point_ms(None);
            cause != EndCause::Moved && !was_lost
        })
    }
}

/// The directories of one name, oldest first.
pub struct Copies<'a>(Vec<TenantCopy<'a>>);

impl<'a> Copies<'a> {
    pub(super) fn new(timelines: &'a [TimelineIndex], chosen: &[Timeline], name: &str) -> Self {
        let [first, last] = [0, u32::MAX].map(|id| TenantKey { name: name.to_owned(), id });
        let mut copies = Vec::new();
        for index in timelines {
            for (key, tenant) in index.tenants.range(&first..=&last) {
                let copied_ms = tenant.fulls.keys().next().map(|full| full.from.time_ms);
                let Some(from_ms) = tenant.arrived_ms.or(copied_ms) else { continue };
                let end = tenant.end.map(|(_, end)| end);
                let point_ms = index.last_point_ms(end.map(|end| end.time_ms.saturating_sub(1)));
                copies.push(TenantCopy {
                    index,
                    key,
                    tenant,
                    from_ms,
                    last_ms: point_ms.max(end.map(|end| end.position.time_ms)).unwrap_or_default().max(from_ms),
                    is_chosen: chosen.contains(&index.timeline),
                    is_continued: timelines
                        .iter()
                        .any(|next| next.timeline > index.timeline && next.starts_after(index)),
                });
            }
        }
        copies.sort_by_key(|copy| copy.from_ms);
        Copies(copies)
    }

    pub fn iter(&self) -> impl Iterator<Item = &TenantCopy<'a>> {
        self.0.iter()
    }

    pub fn get(&self, timeline: &Timeline, key: &TenantKey) -> Option<&TenantCopy<'a>> {
        self.iter().find(|copy| copy.index.timeline == *timeline && copy.key == key)
    }

    /// Returns the periods in which a directory's recovery points do not count, because another shard had the tenant.
    pub fn outdated(&self, timeline: &Timeline, key: &TenantKey) -> Vec<RangeInclusive<u64>> {
        let Some(own) = self.get(timeline, key) else { return Vec::new() };
        let mut others = self
            .iter()
            .filter(|other| other.shard() != own.shard() && other.outranks(own))
            .peekable();
        let mut periods = Vec::new();
        while let Some(other) = others.next() {
            // After a move or a restore, the tenant exists before its next directory does.
            let continues =
                |next: &&&TenantCopy<'_>| other.is_later_than(own) && (other.tenant.has_moved() || next.tenant.arrived_ms.is_none());
            let next_ms = others.peek().filter(continues).map_or(0, |next| next.from_ms);
            let until_ms = match (other.is_chosen, other.is_open()) {
                (true, true) => u64::MAX,
                (true, false) if !other.is_later_than(own) => other.last_ms,
                _ => other.until_ms(),
            };
            periods.push(other.from_ms..=until_ms.max(next_ms));
        }
        periods
    }

    /// Returns the directory with which the tenant of `own` was created, and the directories to compare it with. If it has moved since, its own
    /// are left out.
    pub fn before_moves_of(&self, own: &TenantCopy<'a>) -> (TenantCopy<'a>, Copies<'a>) {
        let Some(first) = self.iter().find(|copy| !copy.tenant.has_arrived() && own.is_later_than(copy)) else {
            return (*own, Copies(self.0.clone()));
        };
        let others = self
            .iter()
            .filter(|copy| copy.origin() != first.origin() && !copy.is_later_than(first));
        (*first, Copies(others.copied().collect()))
    }

    /// Returns a copy on another shard that may have been the served one at a recovery point of `own`.
    pub fn rival(&self, own: &TenantCopy<'_>, point_ms: u64) -> Option<&TenantCopy<'a>> {
        self.iter().find(|other| other.contests(own, point_ms))
    }

    /// Returns the directory that the tenant left last, unless its records have since been copied from another shard, or discarded there.
    pub fn awaiting_copy(&self) -> Option<&TenantCopy<'a>> {
        let sources = self.iter().filter(|copy| copy.tenant.has_copy() && copy.tenant.end.is_some());
        let (source, left) = sources
            .filter_map(|copy| Some((copy, copy.tenant.left?)))
            .max_by_key(|(copy, _)| copy.last_ms)?;
        let continues = |copy: &&TenantCopy<'_>| copy.is_later_than(source) || copy.tenant.arrived_ms > Some(left.position.time_ms);
        let targets: Vec<_> = self.iter().filter(continues).collect();
        let is_settled = match targets.as_slice() {
            [] => !source.tenant.has_moved(),
            targets => targets.iter().any(|target| target.tenant.has_copy() || target.was_discarded()),
        };
        (!is_settled).then_some(source)
    }
}
