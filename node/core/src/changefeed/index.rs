//! In-memory index of the segment files and of each tenant's data in them. It enforces retention and plans each [`CompactionTask`], but
//! does no IO.
//!
//! A tenant's history is dropped oldest first, one extent (its changes in one segment) at a time. An extent is dropped when the remaining
//! ones cover the tenant's retained bytes, when it is too old, or when total history exceeds its limit. In the last case the largest tenant
//! is trimmed first, so a busy tenant cannot evict a quiet one. A dropped extent is hidden from readers at once. Its bytes are reclaimed
//! when the segment is rewritten: when half of it is dead, when the files exceed the limit, or immediately when a tenant is deleted.
//!
//! A segment without live changes is kept, as a header and a mark, until it is too old, because a reader whose tenant wrote nothing may
//! start there.

use std::{
    collections::{BinaryHeap, HashMap, HashSet, VecDeque},
    sync::Arc,
};

use super::{
    footer::{Extent, Footer, Position},
    page::Compacted,
    segment::Segment,
};
use crate::state::TenantId;

/// Maximum number of open segments. Above it, adjacent segments are merged.
const MAX_SEGMENTS: usize = 64;
/// Merges prefer segments that together span at most this fraction of the retention period, because a segment expires only with its last
/// change.
const MERGE_SPAN_DIVISOR: u64 = 8;
/// This fraction of the size limit is reserved for dead bytes. Without it, every small drop would trigger a rewrite.
const SLACK_DIVISOR: u64 = 8;

#[derive(Default)]
struct TenantHistory {
    bytes: u64,
    /// Oldest first.
    extents: VecDeque<Extent>,
    /// The last dropped change.
    dropped_through: Position,
}

struct Entry {
    segment: Arc<Segment>,
    /// The segment's last revision and its time.
    through: Position,
    /// Bytes of changes that are visible to readers.
    live: u64,
    /// Bytes of dropped changes that are still in the file.
    dead: u64,
    gaps: HashMap<TenantId, Position>,
    /// Deleted tenants whose changes are in the file.
    deleted: HashSet<TenantId>,
    has_footer: bool,
}

impl Entry {
    fn new(segment: Arc<Segment>) -> Self {
        Entry {
            through: segment.first.position(),
            segment,
            live: 0,
            dead: 0,
            gaps: HashMap::new(),
            deleted: HashSet::new(),
            has_footer: false,
        }
    }

    fn is_half_dead(&self) -> bool {
        self.dead > 0 && self.dead * 2 >= self.segment.end()
    }

    /// Returns the segment's size after a rewrite.
    fn compacted_len(&self) -> u64 {
        self.segment.end().saturating_sub(self.dead)
    }
}

/// Merges `more` into `gaps`, keeping the later gap of each tenant.
fn merge_gaps(gaps: &mut HashMap<TenantId, Position>, more: impl IntoIterator<Item = (TenantId, Position)>) {
    for (tenant, gap) in more {
        let current = gaps.entry(tenant).or_default();
        *current = gap.max(*current);
    }
}

/// All segments, oldest first, and the tenants that have changes in them.
#[derive(Default)]
pub(super) struct SegmentIndex {
    entries: VecDeque<Entry>,
    tenants: HashMap<TenantId, TenantHistory>,
    /// The last applied revision, whether or not its changes are stored.
    end: u64,
}

pub(super) enum CompactionTask {
    /// Append the footer to a sealed segment.
    WriteFooter(Arc<Segment>, Footer),
    /// Copy the live changes of adjacent segments into one new segment.
    Rewrite(Rewrite),
}

/// A plan for rewriting one or more adjacent segments.
pub(super) struct Rewrite {
    /// Oldest first.
    pub(super) old: Vec<Arc<Segment>>,
    pub(super) through: Position,
    /// Bytes of changes to keep.
    pub(super) live: u64,
    /// Each tenant's changes up to this position are dropped.
    pub(super) gaps: HashMap<TenantId, Position>,
    /// All changes of these tenants are dropped.
    pub(super) deleted: HashSet<TenantId>,
}

impl SegmentIndex {
    pub(super) fn add(&mut self, segment: Arc<Segment>) {
        self.entries.push_back(Entry::new(segment));
    }

    /// Adds a segment that was found at startup.
    pub(super) fn restore(&mut self, segment: Arc<Segment>, footer: Footer, has_footer: bool) {
        let mut entry = Entry::new(segment);
        entry.through = footer.through;
        entry.has_footer = has_footer;
        for (tenant, extent) in footer.extents {
            entry.live += extent.bytes;
            let history = self.tenants.entry(tenant).or_default();
            history.bytes += extent.bytes;
            history.extents.push_back(extent);
        }
        entry.gaps.extend(footer.gaps.iter().copied());
        self.entries.push_back(entry);
        for (tenant, gap) in footer.gaps {
            self.apply_gap(tenant, gap);
        }
    }

    /// Applies a gap from a footer. Older segments that were not rewritten may still hold changes before the gap; these are hidden from
    /// readers.
    fn apply_gap(&mut self, tenant: TenantId, gap: Position) {
        let history = self.tenants.entry(tenant).or_default();
        history.dropped_through = history.dropped_through.max(gap);
        let mut dropped = Vec::new();
        while history.extents.front().is_some_and(|extent| extent.last.revision <= gap.revision) {
            dropped.extend(history.pop_oldest(tenant));
        }
        for (tenant, extent) in dropped {
            self.mark_dead(tenant, extent);
        }
    }

    /// Returns the segment that is being written.
    pub(super) fn active(&self) -> Option<&Arc<Segment>> {
        self.entries.back().map(|entry| &entry.segment)
    }

    /// Records that the state has reached `position`.
    pub(super) fn advance(&mut self, position: Position) {
        self.end = position.revision;
        if let Some(last) = self.entries.back_mut() {
            last.through = position;
        }
    }

    /// Accounts for `bytes` of a tenant's changes, ending with `last`, in the active segment.
    pub(super) fn record_write(&mut self, tenant: TenantId, bytes: u64, last: Position) {
        let Some(entry) = self.entries.back_mut() else { return };
        entry.live += bytes;
        let segment_start = entry.segment.first.revision;
        let history = self.tenants.entry(tenant).or_default();
        history.bytes += bytes;
        match history.extents.back_mut() {
            Some(extent) if extent.segment_start == segment_start => {
                extent.bytes += bytes;
                extent.last = last;
            }
            _ => history.extents.push_back(Extent {
                segment_start,
                bytes,
                last,
            }),
        }
    }

    /// Returns the last applied revision.
    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// Returns the bytes of a tenant's changes that are visible to readers.
    pub(super) fn used(&self, tenant: TenantId) -> u64 {
        self.tenants.get(&tenant).map_or(0, |history| history.bytes)
    }

    /// Drops extents that exceed a tenant's retained bytes, are older than `cutoff_ms`, or exceed the total of `max_bytes`. The active
    /// segment is never trimmed. Returns the segments to delete.
    pub(super) fn trim(&mut self, retained: &dyn Fn(TenantId) -> u64, cutoff_ms: u64, max_bytes: u64) -> Vec<Arc<Segment>> {
        let Some(active) = self.active().map(|active| active.first.revision) else {
            return Vec::new();
        };
        let mut dropped = Vec::new();
        for (tenant, history) in &mut self.tenants {
            let retained = retained(*tenant);
            while let Some(extent) = history.extents.front()
                && extent.segment_start < active
                && (extent.last.time_ms < cutoff_ms || history.bytes - extent.bytes >= retained)
            {
                dropped.extend(history.pop_oldest(*tenant));
            }
        }
        for (tenant, extent) in dropped {
            self.mark_dead(tenant, extent);
        }
        self.trim_to(max_bytes, active);
        let old = self.entries.iter().take_while(|entry| entry.through.time_ms < cutoff_ms).count();
        self.remove_oldest(old.min(self.entries.len().saturating_sub(1)))
    }

    /// Trims the largest tenants first.
    fn trim_to(&mut self, max_bytes: u64, active: u64) {
        let max_bytes = max_bytes - max_bytes / SLACK_DIVISOR;
        let compacted_len = |entries: &VecDeque<Entry>| entries.iter().map(Entry::compacted_len).sum::<u64>();
        if compacted_len(&self.entries) <= max_bytes {
            return;
        }
        let mut largest: BinaryHeap<_> = self.tenants.iter().map(|(tenant, history)| (history.bytes, tenant.0)).collect();
        while compacted_len(&self.entries) > max_bytes
            && let Some((_, tenant)) = largest.pop()
        {
            let tenant = TenantId(tenant);
            let Some(history) = self.tenants.get_mut(&tenant) else { continue };
            if history.extents.front().is_none_or(|extent| extent.segment_start >= active) {
                continue;
            }
            let dropped = history.pop_oldest(tenant);
            largest.push((history.bytes, tenant.0));
            if let Some((tenant, extent)) = dropped {
                self.mark_dead(tenant, extent);
            }
        }
    }

    fn entry_of(&mut self, extent: &Extent) -> Option<&mut Entry> {
        let next = self
            .entries
            .partition_point(|entry| entry.segment.first.revision <= extent.segment_start);
        self.entries.get_mut(next.checked_sub(1)?)
    }

    /// Moves a dropped extent from its segment's live bytes to its dead bytes.
    fn mark_dead(&mut self, tenant: TenantId, extent: Extent) {
        if let Some(entry) = self.entry_of(&extent) {
            entry.live = entry.live.saturating_sub(extent.bytes);
            entry.dead += extent.bytes;
            merge_gaps(&mut entry.gaps, [(tenant, extent.last)]);
        }
    }

    /// Drops all history of a deleted tenant. Returns whether some of it is in the active segment.
    pub(super) fn remove_tenant(&mut self, tenant: TenantId) -> bool {
        let Some(history) = self.tenants.remove(&tenant) else {
            return false;
        };
        let active = self.active().map(|active| active.first.revision);
        let is_in_active = history.extents.back().is_some_and(|extent| Some(extent.segment_start) == active);
        for extent in history.extents {
            self.mark_dead(tenant, extent);
        }
        // Includes segments that hold only dropped extents of the tenant, because their bytes are still on disk.
        for entry in &mut self.entries {
            if entry.gaps.remove(&tenant).is_some() {
                entry.deleted.insert(tenant);
            }
        }
        is_in_active
    }

    /// Returns the tenants that have history.
    pub(super) fn tenants(&self) -> Vec<TenantId> {
        self.tenants.keys().copied().collect()
    }

    /// Removes the oldest `count` segments and their extents.
    pub(super) fn remove_oldest(&mut self, count: usize) -> Vec<Arc<Segment>> {
        let dropped: Vec<_> = self
            .entries
            .drain(..count.min(self.entries.len()))
            .map(|entry| entry.segment)
            .collect();
        if !dropped.is_empty() {
            let begin = self.entries.front().map_or(u64::MAX, |entry| entry.segment.first.revision);
            self.tenants.retain(|_, history| {
                while history.extents.front().is_some_and(|extent| extent.segment_start < begin) {
                    let extent = history.extents.pop_front();
                    history.bytes -= extent.map_or(0, |extent| extent.bytes);
                }
                !history.extents.is_empty() || history.dropped_through.revision > begin
            });
        }
        dropped
    }

    /// Removes `segment` and all older ones. Returns `None` if it was already removed.
    pub(super) fn remove_through(&mut self, segment: &Arc<Segment>) -> Option<Vec<Arc<Segment>>> {
        let last = self.entries.iter().position(|entry| Arc::ptr_eq(&entry.segment, segment))?;
        Some(self.remove_oldest(last + 1))
    }

    pub(super) fn remove_all(&mut self) -> Vec<Arc<Segment>> {
        self.tenants.clear();
        self.entries.drain(..).map(|entry| entry.segment).collect()
    }

    pub(super) fn segment_count(&self) -> usize {
        self.entries.len()
    }

    /// Returns the revision after which the segments start.
    pub(super) fn oldest(&self) -> u64 {
        self.entries.front().map_or(self.end, |entry| entry.segment.first.revision)
    }

    /// Returns the total size of all segments.
    pub(super) fn bytes(&self) -> u64 {
        self.entries.iter().map(|entry| entry.segment.end()).sum()
    }

    /// Returns the tenant's last dropped change.
    pub(super) fn dropped_through(&self, tenant: TenantId) -> Position {
        self.tenants.get(&tenant).map(|history| history.dropped_through).unwrap_or_default()
    }

    /// Returns the segments from the one that holds `revision`, or all if that one is gone.
    pub(super) fn segments_around(&self, revision: u64) -> Vec<Arc<Segment>> {
        let first = self.entries.partition_point(|entry| entry.segment.first.revision < revision);
        let entries = self.entries.iter().skip(first.saturating_sub(1));
        entries.map(|entry| Arc::clone(&entry.segment)).collect()
    }

    /// Whether the segments hold all of a tenant's changes in `after + 1..=through`.
    pub(super) fn covers(&self, tenant: TenantId, after: u64, through: u64) -> bool {
        let reaches = self.entries.back().is_some_and(|entry| entry.through.revision >= through);
        reaches && self.oldest().max(self.dropped_through(tenant).revision) <= after
    }

    /// Builds the error for a request for changes that are no longer stored.
    pub(super) fn compacted_error(&self, tenant: TenantId) -> Compacted {
        Compacted {
            oldest: self.oldest().max(self.dropped_through(tenant).revision),
        }
    }

    /// Returns the last segment that satisfies `can_start` and all later ones. The list is empty if there are no segments and no change
    /// follows `after`.
    pub(super) fn segments_from(
        &self,
        tenant: TenantId,
        can_start: impl Fn(&Segment) -> bool,
        after: Option<u64>,
    ) -> Result<Vec<Arc<Segment>>, Compacted> {
        match self.entries.partition_point(|entry| can_start(&entry.segment)).checked_sub(1) {
            Some(first) => Ok(self.entries.iter().skip(first).map(|entry| Arc::clone(&entry.segment)).collect()),
            None if self.entries.is_empty() && after.is_some_and(|after| after >= self.end) => Ok(Vec::new()),
            None => Err(self.compacted_error(tenant)),
        }
    }
}

impl TenantHistory {
    fn pop_oldest(&mut self, tenant: TenantId) -> Option<(TenantId, Extent)> {
        let extent = self.extents.pop_front()?;
        self.bytes -= extent.bytes;
        // Must never move backwards, or readers would silently miss the changes in between.
        self.dropped_through = self.dropped_through.max(extent.last);
        Some((tenant, extent))
    }
}

/// Compaction of sealed segments.
impl SegmentIndex {
    /// Returns the next compaction task, if any. `segment_bytes` is the target size of a segment and `max_bytes` the limit for all
    /// segments.
    ///
    /// A crash rolls the state back to revision `committed` or later. Recovery cannot truncate a segment that has gaps, so later
    /// segments must wait.
    pub(super) fn next_task(&self, committed: u64, segment_bytes: u64, max_bytes: u64, retention_ms: u64) -> Option<CompactionTask> {
        let stable = self.entries.partition_point(|entry| entry.through.revision <= committed);
        let sealed = stable.min(self.entries.len().saturating_sub(1));
        let find = |is_due: fn(&Entry) -> bool| self.entries.iter().take(sealed).position(is_due);
        if let Some(index) = find(|entry| !entry.deleted.is_empty()).or_else(|| find(Entry::is_half_dead)) {
            return Some(CompactionTask::Rewrite(self.plan_rewrite(index, 1)));
        }
        if let Some(entry) = find(|entry| !entry.has_footer).and_then(|index| self.entries.get(index)) {
            return Some(CompactionTask::WriteFooter(Arc::clone(&entry.segment), self.build_footer(entry)));
        }
        // Footers come first: a footer written before an extent is dropped lets the next start account for its bytes.
        if let Some(index) = self.largest_dead(sealed, max_bytes) {
            return Some(CompactionTask::Rewrite(self.plan_rewrite(index, 1)));
        }
        let index =
            (self.entries.len() > MAX_SEGMENTS).then(|| self.cheapest_pair(sealed, segment_bytes, retention_ms / MERGE_SPAN_DIVISOR))?;
        Some(CompactionTask::Rewrite(self.plan_rewrite(index?, 2)))
    }

    /// Returns the segment with the most dead bytes, if the total size exceeds the limit.
    fn largest_dead(&self, sealed: usize, max_bytes: u64) -> Option<usize> {
        let entries = self.entries.iter().take(sealed).enumerate();
        let (index, entry) = entries.max_by_key(|(_, entry)| entry.dead)?;
        (entry.dead > 0 && self.bytes() > max_bytes).then_some(index)
    }

    /// Returns the index of the adjacent pair that is cheapest to merge.
    fn cheapest_pair(&self, sealed: usize, segment_bytes: u64, span_ms: u64) -> Option<usize> {
        let pairs = self
            .entries
            .iter()
            .take(sealed)
            .zip(self.entries.iter().take(sealed).skip(1))
            .enumerate();
        let cost = |(index, (left, right)): (usize, (&Entry, &Entry))| {
            let live = left.live + right.live;
            let is_large = live > segment_bytes || right.through.time_ms.saturating_sub(left.segment.first.time_ms) > span_ms;
            (is_large, live, index)
        };
        pairs.map(cost).min().map(|(_, _, index)| index)
    }

    fn plan_rewrite(&self, index: usize, count: usize) -> Rewrite {
        let mut rewrite = Rewrite {
            old: Vec::new(),
            through: Position::default(),
            live: 0,
            gaps: HashMap::new(),
            deleted: HashSet::new(),
        };
        for entry in self.entries.iter().skip(index).take(count) {
            rewrite.old.push(Arc::clone(&entry.segment));
            rewrite.through = entry.through;
            rewrite.live += entry.live;
            merge_gaps(&mut rewrite.gaps, entry.gaps.iter().map(|(tenant, gap)| (*tenant, *gap)));
            rewrite.deleted.extend(&entry.deleted);
        }
        rewrite
    }

    fn build_footer(&self, entry: &Entry) -> Footer {
        let first = entry.segment.first.revision;
        let extent_of = |history: &TenantHistory| history.extents.iter().find(|extent| extent.segment_start == first).copied();
        let extents = self
            .tenants
            .iter()
            .filter_map(|(tenant, history)| Some((*tenant, extent_of(history)?)));
        Footer {
            through: entry.through,
            extents: extents.collect(),
            gaps: entry.gaps.iter().map(|(tenant, gap)| (*tenant, *gap)).collect(),
        }
    }

    pub(super) fn set_has_footer(&mut self, segment: &Arc<Segment>) {
        if let Some(entry) = self.entries.iter_mut().find(|entry| Arc::ptr_eq(&entry.segment, segment)) {
            entry.has_footer = true;
        }
    }

    /// Returns the index of the rewrite's first source segment, or `None` if a source has been removed since.
    pub(super) fn index_of(&self, rewrite: &Rewrite) -> Option<usize> {
        let first = rewrite.old.first()?;
        let index = self.entries.iter().position(|entry| Arc::ptr_eq(&entry.segment, first))?;
        // Segments are removed oldest first, so the other sources are still present too.
        (index + rewrite.old.len() < self.entries.len()).then_some(index)
    }

    /// Replaces the source segments of a rewrite with `new`.
    pub(super) fn replace(&mut self, index: usize, rewrite: &Rewrite, new: Arc<Segment>) {
        let first = new.first.revision;
        let mut entry = Entry::new(new);
        entry.through = rewrite.through;
        entry.has_footer = true;
        for old in self.entries.drain(index..index + rewrite.old.len()) {
            entry.live += old.live;
            merge_gaps(&mut entry.gaps, old.gaps);
            // Tenants that were deleted during the rewrite.
            entry.deleted.extend(old.deleted.difference(&rewrite.deleted));
        }
        // Bytes that were dropped during the rewrite.
        entry.dead = rewrite.live.saturating_sub(entry.live);
        let through = entry.through.revision;
        self.entries.insert(index, entry);
        if rewrite.old.len() > 1 {
            for history in self.tenants.values_mut() {
                history.merge_extents(first, through);
            }
        }
    }
}

impl TenantHistory {
    /// Combines the extents of segments that were merged.
    fn merge_extents(&mut self, segment_start: u64, through: u64) {
        let begin = self.extents.partition_point(|extent| extent.segment_start < segment_start);
        let end = self.extents.partition_point(|extent| extent.segment_start < through);
        let Some(last) = end
            .checked_sub(1)
            .filter(|last| *last >= begin)
            .and_then(|last| self.extents.get(last))
            .copied()
        else {
            return;
        };
        let bytes = self.extents.drain(begin..end).map(|extent| extent.bytes).sum();
        self.extents.insert(
            begin,
            Extent {
                segment_start,
                bytes,
                last: last.last,
            },
        );
    }
}
