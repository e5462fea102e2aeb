//! The objects of one timeline, grouped into increments and full copies. An increment takes about 100 bytes.

use std::{collections::BTreeMap, ops::Range};

use futures::TryStreamExt;
use kvfleet_api::{backup::Position, moves::Origin};

use crate::{
    error::Result,
    repository::{
        Note, ObjectInfo, PartRef, Repository,
        names::{EndCause, Ending, FullFile, FullId, IncrementFile, IncrementId, Moment, Object, TenantKey, Timeline},
    },
};

/// A recovery point serves a requested time that is at most this much later. An idle shard has a point every minute.
pub const MAX_POINT_AGE_MS: u64 = 120_000;

/// An increment whose last part exists. Reading it reveals whether an earlier part is missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Increment {
    pub id: IncrementId,
    pub ending: Ending,
    /// The storage ids that it does not cover.
    pub omitted: Box<[u32]>,
    /// Whether it is an increment of one tenant.
    pub is_own: bool,
    last_part: u32,
    pub encrypted: bool,
    /// The time of its last part, by the clock of the store.
    pub stored_ms: u64,
}

impl Increment {
    /// Returns the view that its entries come from.
    pub fn view(&self) -> Position {
        match self.ending {
            Ending::Cut(view) => view,
            Ending::Point | Ending::Checked => self.id.to,
        }
    }

    pub fn is_point(&self) -> bool {
        !matches!(self.ending, Ending::Cut(_))
    }

    pub fn moment(&self) -> Moment {
        let position = self.id.to;
        let time_ms = self.id.read_at_ms;
        Moment { position, time_ms }
    }

    /// Whether both are recovery points of the same tenants, without a gap in positions or times.
    pub(super) fn is_continued_by(&self, next: &Increment) -> bool {
        let own = self.id;
        let other = next.id;
        let is_adjacent = (other.from..=other.to).contains(&own.to)
            && (own.read_at_ms..=own.read_at_ms.saturating_add(MAX_POINT_AGE_MS)).contains(&other.read_at_ms);
        is_adjacent && self.is_point() && next.is_point() && self.omitted == next.omitted
    }

    /// Returns its parts in order. `tenant` is ignored for an increment of the whole shard.
    pub fn parts(&self, timeline: &Timeline, tenant: &TenantKey) -> Vec<PartRef> {
        let part = |number| {
            let last = (number == self.last_part).then_some(self.ending);
            let encrypted = self.encrypted;
            let file = IncrementFile::Part { number, last, encrypted };
            PartRef {
                name: timeline.name(&Object::Increment(self.is_own.then(|| tenant.clone()), self.id, file)),
                last: last.is_some(),
                checksum: None,
            }
        };
        (0..=self.last_part).map(part).collect()
    }
}

/// A full copy, which may be incomplete or retired.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Full {
    /// The moment of the last page. `None` if there is no manifest.
    pub completed: Option<Moment>,
    /// The newest point that a drill has restored from it.
    pub verified: Option<Moment>,
    /// The time at which it was pruned.
    pub retired_ms: Option<u64>,
    /// The size of its objects.
    pub bytes: u64,
    /// The time of its newest object, by the clock of the store.
    pub modified_ms: u64,
}

/// The objects in a tenant's directory.
#[derive(Clone, Debug, Default)]
pub struct TenantIndex {
    pub fulls: BTreeMap<FullId, Full>,
    /// Ordered by id.
    pub increments: Vec<Increment>,
    pub end: Option<(EndCause, Moment)>,
    /// The end by a move, even if a later marker has replaced it.
    pub left: Option<Moment>,
    /// The time at which a move created the storage id.
    pub arrived_ms: Option<u64>,
    /// `None` if it is implied, or the agent or the members were of release 0.4.0.
    pub origin: Option<Origin>,
}

impl TenantIndex {
    pub fn has_moved(&self) -> bool {
        matches!(self.end, Some((EndCause::Moved, _)))
    }

    /// Whether the records have come from another shard.
    pub fn has_arrived(&self) -> bool {
        self.arrived_ms.is_some() || self.origin.is_some_and(|origin| origin.moves > 0)
    }

    pub fn has_copy(&self) -> bool {
        self.fulls.values().any(|full| full.completed.is_some())
    }
}

#[derive(Clone, Debug)]
pub struct TimelineIndex {
    pub timeline: Timeline,
    /// The increments of the whole shard, ordered by id.
    pub increments: Vec<Increment>,
    pub tenants: BTreeMap<TenantKey, TenantIndex>,
    /// The size of the listed objects.
    pub bytes: u64,
    /// The time of the newest one, by the clock of the store.
    pub(super) modified_ms: u64,
    /// Sorted.
    pub notes: Vec<Note>,
    /// The objects that are marked as damaged. A restore still tries them, because they may have been recovered.
    pub damaged: Vec<Object>,
    /// The shard's increments before this position may not be listed, so an older full copy has no recovery point here.
    pub floor: Position,
    /// Divides `increments` into sequences in which each continues the one before. A tenant's history is computed from these.
    pub(super) runs: Vec<Range<usize>>,
}

impl TimelineIndex {
    pub async fn load(repository: &Repository, timeline: &Timeline) -> Result<Self> {
        let mut builder = IndexBuilder::new(timeline);
        let mut objects = repository.list(&builder.prefix);
        while let Some(object) = objects.try_next().await? {
            builder.add(&object);
        }
        Ok(builder.finish(Position::default()))
    }

    /// Returns the position up to which the shard's increments reach.
    pub fn position(&self) -> Option<Position> {
        self.increments.iter().map(|increment| increment.id.to).max()
    }

    /// Returns the highest revision that any object has read.
    pub fn newest_revision(&self) -> u64 {
        self.newest_view().revision
    }

    pub fn newest_view(&self) -> Position {
        let own = self.tenants.values().flat_map(|tenant| &tenant.increments);
        let views = self.increments.iter().chain(own).map(Increment::view);
        let fulls = self.tenants.values().flat_map(|tenant| tenant.fulls.values());
        let pages = fulls.filter_map(|full| Some(full.completed?.position));
        views.chain(pages).max().unwrap_or_default()
    }

    /// Iterates over the shard's recovery points.
    pub fn points(&self) -> impl Iterator<Item = &Increment> {
        self.increments.iter().filter(|increment| increment.is_point())
    }

    pub(super) fn runs(&self) -> impl Iterator<Item = &[Increment]> {
        self.runs.iter().filter_map(|run| self.increments.get(run.clone()))
    }

    /// Returns the time of the shard's last recovery point, or of the last one up to a time.
    pub fn last_point_ms(&self, limit_ms: Option<u64>) -> Option<u64> {
        let is_within = |point: &Increment| point.is_point() && limit_ms.is_none_or(|limit_ms| point.id.read_at_ms <= limit_ms);
        self.runs()
            .filter_map(|run| Some(run.get(..run.partition_point(is_within))?.last()?.id.read_at_ms))
            .max()
    }

    /// Returns the time of the oldest complete full copy.
    pub fn first_copy_ms(&self) -> Option<u64> {
        let fulls = self.tenants.values().flat_map(|tenant| tenant.fulls.values());
        fulls.filter_map(|full| Some(full.completed?.time_ms)).min()
    }

    /// Whether moves had emptied the shard by a time.
    pub fn is_drained(&self, time_ms: u64) -> bool {
        let has_ended = |tenant: &TenantIndex| tenant.end.is_some_and(|(_, end)| end.time_ms <= time_ms);
        self.tenants.values().any(TenantIndex::has_moved) && self.tenants.values().all(has_ended)
    }

    /// Whether the writer of `earlier` has left it for this timeline, because the shard has lost data, or was removed and added again.
    pub fn follows(&self, earlier: &TimelineIndex) -> bool {
        let own = &self.timeline;
        let other = &earlier.timeline;
        (own.shard, &own.writer) == (other.shard, &other.writer)
            && other < own
            && earlier.last_point_ms(None).is_some_and(|last_ms| last_ms <= own.started_ms)
    }

    /// Returns the lead of the agent's clock over the shard's at a time, or 0 if it was within an interval.
    pub fn clock_offset_ms(&self, time_ms: u64) -> i64 {
        let offset = |note: &Note| match *note {
            Note::Clock { at_ms, offset_ms } if at_ms <= time_ms => Some(offset_ms),
            _ => None,
        };
        self.notes.iter().rev().find_map(offset).unwrap_or_default()
    }

    /// Removes the objects that are marked as damaged, and with them the recovery points that need them.
    pub fn remove_damaged(&mut self) {
        for object in &self.damaged {
            match object {
                Object::Increment(None, id, _) => self.increments.retain(|increment| increment.id != *id),
                Object::Increment(Some(key), id, _) => {
                    self.tenants
                        .entry(key.clone())
                        .and_modify(|tenant| tenant.increments.retain(|increment| increment.id != *id));
                }
                Object::Full(key, id, _) => {
                    if let Some(full) = self.tenants.get_mut(key).and_then(|tenant| tenant.fulls.get_mut(id)) {
                        full.completed = None;
                    }
                }
                _ => {}
            }
        }
        self.find_runs();
    }

    /// Adds increments of the shard that follow the last one.
    pub fn append(&mut self, increments: Vec<Increment>) {
        self.increments.extend(increments);
        self.find_runs();
    }

    fn find_runs(&mut self) {
        self.runs.clear();
        for run in self.increments.chunk_by(Increment::is_continued_by) {
            let start = self.runs.last().map_or(0, |last| last.end);
            self.runs.push(start..start + run.len());
        }
    }
}

#[derive(Clone)]
pub(super) struct IndexBuilder {
    index: TimelineIndex,
    prefix: String,
    omitted: BTreeMap<IncrementId, Vec<u32>>,
    revoked: Vec<(TenantKey, Moment)>,
    origins: BTreeMap<TenantKey, Origin>,
}

impl IndexBuilder {
    pub(super) fn new(timeline: &Timeline) -> Self {
        IndexBuilder {
            index: TimelineIndex {
                timeline: timeline.clone(),
                increments: Vec::new(),
                tenants: BTreeMap::new(),
                bytes: 0,
                modified_ms: 0,
                notes: Vec::new(),
                damaged: Vec::new(),
                floor: Position::default(),
                runs: Vec::new(),
            },
            prefix: format!("{timeline}/"),
            omitted: BTreeMap::new(),
            revoked: Vec::new(),
            origins: BTreeMap::new(),
        }
    }

    /// Returns the increment that the object belongs to.
    pub(super) fn add(&mut self, info: &ObjectInfo) -> Option<IncrementId> {
        let object = Object::parse(info.name.strip_prefix(&self.prefix)?)?;
        let increment = if let Object::Increment(_, id, _) = object { Some(id) } else { None };
        self.index.bytes += info.bytes;
        self.index.modified_ms = self.index.modified_ms.max(info.modified_ms);
        match object {
            Object::Exists(tenant, moment) => self.revoked.push((tenant, moment)),
            Object::Note(note) => self.index.notes.push(note),
            Object::Damaged(object) => self.index.damaged.push(*object),
            Object::Gap(_) => {}
            Object::Arrived(tenant, time_ms) => {
                let arrived_ms = &mut self.index.tenants.entry(tenant).or_default().arrived_ms;
                *arrived_ms = Some(time_ms).max(*arrived_ms);
            }
            Object::Origin(tenant, origin) => _ = self.origins.insert(tenant, origin),
            Object::Increment(_, id, IncrementFile::Without(omitted)) => self.omitted.entry(id).or_default().push(omitted),
            Object::Increment(tenant, id, IncrementFile::Part { number, last, encrypted }) => {
                let Some(ending) = last else { return increment };
                let increment = Increment {
                    id,
                    ending,
                    omitted: Box::default(),
                    is_own: tenant.is_some(),
                    last_part: number,
                    encrypted,
                    stored_ms: info.modified_ms,
                };
                match tenant {
                    Some(tenant) => self.index.tenants.entry(tenant).or_default().increments.push(increment),
                    None => self.index.increments.push(increment),
                }
            }
            Object::Full(tenant, id, file) => {
                let full = self.index.tenants.entry(tenant).or_default().fulls.entry(id).or_default();
                full.bytes += info.bytes;
                full.modified_ms = full.modified_ms.max(info.modified_ms);
                match file {
                    FullFile::Part { .. } => {}
                    FullFile::Manifest(moment) => full.completed = Some(moment),
                    FullFile::Verified(moment) => full.verified = full.verified.max(Some(moment)),
                    FullFile::Retired(time_ms) => full.retired_ms = full.retired_ms.max(Some(time_ms)),
                }
            }
            // Of two markers, the later one knows of a longer existence. Releases up to 0.7.0 store a move as `replaced` and
            // `moved` of the same moment.
            Object::End(tenant, cause, moment) => {
                let TenantIndex { end, left, .. } = self.index.tenants.entry(tenant).or_default();
                *left = (cause == EndCause::Moved).then_some(moment).max(*left);
                if end.is_none_or(|(_, other)| other < moment || (other == moment && cause == EndCause::Moved)) {
                    *end = Some((cause, moment));
                }
            }
        }
        increment
    }

    pub(super) fn finish(mut self, floor: Position) -> TimelineIndex {
        for (key, revoked) in self.revoked {
            if let Some(tenant) = self.index.tenants.get_mut(&key) {
                tenant.end.take_if(|(_, end)| *end <= revoked);
            }
        }
        for (key, tenant) in &mut self.index.tenants {
            tenant.origin = self.origins.remove(key);
        }
        let own = self.index.tenants.values_mut().map(|tenant| &mut tenant.increments);
        for increments in own.chain([&mut self.index.increments]) {
            increments.sort_unstable_by_key(|increment| increment.id);
            increments.shrink_to_fit();
            for increment in increments {
                increment.omitted = self.omitted.remove(&increment.id).unwrap_or_default().into();
            }
        }
        self.index.floor = floor;
        self.index.notes.sort();
        self.index.find_runs();
        self.index
    }
}
