//! The chains of one tenant in one timeline.
//!
//! A chain is a full copy and increments that cover every position from its first page to a recovery point. Each entry is the state of
//! its key in some view, so increments may overlap: applied in order, the last entry of a key is one that was read after the key's last
//! change. Nothing in a chain was read after its point.

use kvfleet_api::backup::Position;

use super::index::{Increment, TenantIndex, TimelineIndex};
use crate::{
    clock,
    error::{Error, Reason, Result},
    repository::names::{FullFile, FullId, Moment, Object, TenantKey, Timeline},
};

/// Everything that a recovery point of a tenant needs.
#[derive(Clone, Debug)]
pub struct Chain<'a> {
    pub index: &'a TimelineIndex,
    pub tenant: &'a TenantKey,
    pub full: FullId,
    /// The moment of the full copy's last page.
    pub completed: Moment,
    /// The size of the full copy in the repository.
    pub full_bytes: u64,
    /// In the order in which they apply. The last one is `point`.
    pub increments: Vec<&'a Increment>,
    pub point: &'a Increment,
}

impl Chain<'_> {
    pub fn timeline(&self) -> &Timeline {
        &self.index.timeline
    }

    /// Returns the time of the recovery point, in Unix milliseconds.
    pub fn point_ms(&self) -> u64 {
        self.point.id.read_at_ms
    }

    /// Whether its storage id has ended with a move.
    pub fn has_moved(&self) -> bool {
        self.index.tenants.get(self.tenant).is_some_and(TenantIndex::has_moved)
    }

    pub fn manifest_name(&self) -> String {
        self.name(FullFile::Manifest(self.completed))
    }

    /// Returns the name of the marker that records a passed drill.
    pub fn verified_name(&self) -> String {
        self.name(FullFile::Verified(self.point.moment()))
    }

    fn name(&self, file: FullFile) -> String {
        self.timeline().name(&Object::Full(self.tenant.clone(), self.full, file))
    }
}

/// The extent to which increments continue a full copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Coverage {
    pub full: FullId,
    pub completed: Moment,
    /// The tenant's changes are stored without a gap from the full copy up to this position.
    pub reach: Position,
    /// The first and the last recovery point.
    pub points: Option<(Moment, Moment)>,
}

impl Coverage {
    /// Whether a chain from this copy of the tenant may include the object.
    pub fn may_need(&self, tenant: &TenantKey, object: &Object) -> bool {
        match object {
            Object::Full(owner, full, _) => (owner, *full) == (tenant, self.full),
            Object::Increment(owner, id, _) => {
                owner.as_ref().is_none_or(|owner| owner == tenant) && (id.to > self.full.from || id.read_at_ms >= self.completed.time_ms)
            }
            _ => false,
        }
    }
}

/// A tenant of a timeline, with the increments that cover it.
pub struct TenantHistory<'a> {
    index: &'a TimelineIndex,
    key: &'a TenantKey,
    tenant: &'a TenantIndex,
    /// Ordered by their first increments. Within a run, positions and times do not decrease. None is empty.
    runs: Vec<&'a [Increment]>,
}

impl TimelineIndex {
    /// Takes time in proportion to the number of runs.
    pub fn history(&self, key: &TenantKey) -> Option<TenantHistory<'_>> {
        let (key, tenant) = self.tenants.get_key_value(key)?;
        let start = tenant.fulls.keys().next().map(|full| full.from);
        let shared = self
            .runs()
            .map(|run| split(run, |increment| tenant.end.is_none_or(|(_, end)| increment.view() <= end.position)).0);
        let runs = shared.chain(tenant.increments.chunk_by(Increment::is_continued_by));
        let runs = runs.map(|run| split(run, |increment| start.is_none_or(|start| increment.id.to < start)).1);
        let mut runs: Vec<_> = runs
            .filter(|run| run.first().is_some_and(|first| !first.omitted.contains(&key.id)))
            .collect();
        runs.sort_by_key(|run| run.first().map(|first| first.id));
        Some(TenantHistory {
            index: self,
            key,
            tenant,
            runs,
        })
    }

    pub fn histories(&self) -> impl Iterator<Item = TenantHistory<'_>> {
        self.tenants.keys().filter_map(|key| self.history(key))
    }
}

/// Splits a run where `is_before` stops being true.
fn split(run: &[Increment], is_before: impl Fn(&Increment) -> bool) -> (&[Increment], &[Increment]) {
    run.split_at(run.partition_point(is_before))
}

/// Whether `increment` is a recovery point for a full copy whose last page was read at `completed`.
fn completes(increment: &Increment, completed: Moment) -> bool {
    increment.is_point() && increment.id.to >= completed.position && increment.id.read_at_ms >= completed.time_ms
}

/// The records of a recovery point are equivalent to a full copy of one page.
fn copy_at(point: Moment) -> FullId {
    let from = point.position;
    let nonce = 0;
    FullId { from, nonce }
}

/// Compares revision and time separately. An increment that was cut among tombstones may end at a late time with an early revision.
fn is_within(position: Position, reach: Position) -> bool {
    position.revision <= reach.revision && position.time_ms <= reach.time_ms
}

impl<'a> TenantHistory<'a> {
    pub fn timeline(&self) -> &'a Timeline {
        &self.index.timeline
    }

    pub fn key(&self) -> &'a TenantKey {
        self.key
    }

    pub fn tenant(&self) -> &'a TenantIndex {
        self.tenant
    }

    /// Iterates over the complete full copies, oldest first.
    fn fulls(&self) -> impl DoubleEndedIterator<Item = (FullId, Moment)> + 'a {
        let from = self.index.floor;
        let nonce = 0;
        let fulls = self.tenant.fulls.range(FullId { from, nonce }..);
        let mut fulls: Vec<_> = fulls.filter_map(|(id, full)| Some((*id, full.completed?))).collect();
        // The copies of an idle shard have the same position.
        fulls.sort_by_key(|(id, completed)| (id.from, *completed));
        fulls.into_iter()
    }

    /// Returns the coverage of each complete full copy, oldest first.
    pub fn coverages(&self) -> Vec<Coverage> {
        self.fulls().map(|(full, completed)| self.coverage(full, completed)).collect()
    }

    pub fn coverage(&self, full: FullId, completed: Moment) -> Coverage {
        let mut reach = full.from;
        let mut points = None::<(Moment, Moment)>;
        for run in &self.runs {
            let Some((_, end)) = run.first().zip(run.last()).filter(|(start, _)| start.id.from <= reach) else {
                break;
            };
            reach = reach.max(end.id.to);
            if let Some(start) = split(run, |increment| !completes(increment, completed)).1.first() {
                let start = start.moment();
                let end = end.moment();
                points = Some(points.map_or((start, end), |(first, last)| (first.min(start), last.max(end))));
            }
        }
        Coverage {
            full,
            completed,
            reach,
            points,
        }
    }

    /// Returns the first and last times of periods in which every time can be restored. They may overlap.
    pub fn periods(&self) -> Vec<(u64, u64)> {
        let mut spans: Vec<_> = self.coverages().into_iter().filter_map(|coverage| coverage.points).collect();
        spans.sort();
        spans.dedup_by_key(|(_, last)| *last);
        let period = |run, (first, last): (Moment, Moment)| {
            let run = split(split(run, |point| point.moment() < first).1, |point| {
                point.is_point() && point.moment() <= last
            })
            .0;
            Some((run.first()?.id.read_at_ms, run.last()?.id.read_at_ms))
        };
        spans
            .into_iter()
            .flat_map(|span| self.runs.iter().filter_map(move |run| period(*run, span)))
            .collect()
    }

    /// Returns the increments that claim to be recovery points of the tenant, newest first. [`Self::chain`] may still find a gap.
    pub fn points(&self) -> Vec<&'a Increment> {
        let fulls: Vec<_> = self.fulls().collect();
        let precedes_copies = |increment: &Increment| fulls.iter().all(|(_, completed)| !completes(increment, *completed));
        let mut points: Vec<_> = self.runs.iter().flat_map(|run| split(run, precedes_copies).1).collect();
        points.sort_by_key(|point| std::cmp::Reverse((point.id.read_at_ms, point.id.to)));
        points
    }

    /// Returns the chain from the newest usable full copy to `point`.
    ///
    /// Returns `None` if an increment on the way omitted the tenant, and none of its own makes up for it.
    ///
    /// # Errors
    /// [`Reason::Damaged`] if an increment is missing.
    pub fn chain(&self, point: &'a Increment) -> Result<Option<Chain<'a>>> {
        let Some((full, completed)) = self.fulls().rfind(|(_, completed)| completes(point, *completed)) else {
            return Ok(None);
        };
        self.link(full, completed, point)
    }

    /// Returns the newest recovery point that follows the point `from` without a gap. `is_allowed` must be an upper limit.
    pub fn point_after(&self, from: Moment, is_allowed: impl Fn(&Increment) -> bool) -> Option<&'a Increment> {
        let reach = self.coverage(copy_at(from), from).reach;
        let ends = self.runs.iter().filter_map(|run| split(run, &is_allowed).0.last());
        ends.filter(|point| point.id.from <= reach && completes(point, from) && point.moment() != from)
            .max_by_key(|point| point.moment())
    }

    /// Like [`Self::chain`], for a reader that has the records of the point `from`. The chain's full copy does not exist.
    pub fn changes(&self, from: Moment, point: &'a Increment) -> Result<Option<Chain<'a>>> {
        self.link(copy_at(from), from, point)
    }

    fn link(&self, full: FullId, completed: Moment, point: &'a Increment) -> Result<Option<Chain<'a>>> {
        let runs = self.runs.iter().map(|run| split(run, |increment| increment.id.to <= full.from).1);
        let mut usable: Vec<_> = runs
            .flat_map(|run| split(run, |increment| increment.view() <= point.id.to).0)
            .collect();
        usable.sort_by_key(|increment| increment.id);
        let mut candidates = usable.iter().peekable();
        let mut increments = Vec::new();
        let mut reach = full.from;
        let mut started = Vec::new();
        while !is_within(point.id.from, reach) {
            started.extend(std::iter::from_fn(|| candidates.next_if(|increment| increment.id.from.revision <= reach.revision)).copied());
            started.retain(|increment| !is_within(increment.id.to, reach));
            let adjacent = started.iter().filter(|increment| is_within(increment.id.from, reach));
            let Some(furthest) = adjacent.max_by_key(|increment| increment.id.to) else {
                return self.explain_gap(reach, point).map(|()| None);
            };
            increments.push(*furthest);
            reach.revision = reach.revision.max(furthest.id.to.revision);
            reach.time_ms = reach.time_ms.max(furthest.id.to.time_ms);
        }
        increments.push(point);
        Ok(Some(Chain {
            index: self.index,
            tenant: self.key,
            full,
            completed,
            full_bytes: self.tenant.fulls.get(&full).map_or(0, |full| full.bytes),
            increments,
            point,
        }))
    }

    /// The shard's increments have no gap, so one of them must span `position`, even if it does not serve this tenant.
    /// The tenant's own increments continue its chain, so only a new full copy lets one of them start beyond a gap.
    fn explain_gap(&self, position: Position, point: &Increment) -> Result<()> {
        let spans = |increment: &Increment| increment.id.from <= position && position < increment.id.to;
        let follows_gap = |own: &Increment| {
            let is_restarted = |full: &FullId| position < full.from && full.from <= own.id.from;
            position < own.id.from && own.view() <= point.id.to && !self.tenant.fulls.keys().any(is_restarted)
        };
        let own = &self.tenant.increments;
        let directory = if !self.index.increments.iter().any(spans) {
            "changes".to_owned()
        } else if !own.iter().any(spans) && own.iter().any(follows_gap) {
            format!("tenants/{}.{}/changes", self.key.name, self.key.id)
        } else {
            return Ok(());
        };
        let revision = position.revision;
        let time = clock::format(position.time_ms);
        let message = format!(
            "the increment that follows revision {revision} ({time}) is missing from {}/{directory}, or was pruned; recover it from a \
             copy of the repository, or choose a time that `kvbackup list` shows",
            self.index.timeline
        );
        Err(Error::new(Reason::Damaged, message))
    }

    /// Returns the chain of the newest recovery point that satisfies `filter`.
    pub fn newest_chain(&self, filter: impl Fn(&Increment) -> bool) -> Result<Option<Chain<'a>>> {
        let coverages = self.coverages();
        let mut has_explained_gap = false;
        for point in self.points().into_iter().filter(|point| filter(point)) {
            // Skips the points beyond a gap without building a chain for each.
            let coverage = coverages.iter().rfind(|coverage| completes(point, coverage.completed));
            if has_explained_gap && coverage.is_none_or(|coverage| point.id.from > coverage.reach) {
                continue;
            }
            match self.chain(point)? {
                Some(chain) => return Ok(Some(chain)),
                None => has_explained_gap = true,
            }
        }
        Ok(None)
    }
}
