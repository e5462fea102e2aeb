//! Lists only the increments that a command needs: those since the newest full copies at its time. Names sort by position.

use std::collections::BTreeMap;

use futures::TryStreamExt;
use kvfleet_api::backup::Position;

use super::index::{Increment, IndexBuilder, MAX_POINT_AGE_MS, TimelineIndex};
use crate::{
    clock,
    error::Result,
    repository::{
        Repository,
        names::{EndCause, FullId, IncrementFile, IncrementId, Moment, Object, TenantKey, Timeline},
    },
};

/// A store cannot list backwards. To find the increment that spans a position, listings start this many revisions before it.
const LOOKBACK_REVISIONS: [u64; 5] = [1 << 7, 1 << 12, 1 << 17, 1 << 22, 1 << 27];
/// A store rounds its times to seconds, and has its own clock.
const MODIFIED_TOLERANCE_MS: u64 = 2_000;
/// A sorted listing ends after this many consecutive objects that are too new.
const LOOKAHEAD_OBJECTS: usize = 500;

/// The recovery points that an index must have. The default is the newest one of each existing tenant.
#[derive(Clone, Debug, Default)]
pub struct Scope {
    pub time_ms: Option<u64>,
    /// The tenants that are needed even if they did not exist at that time.
    pub tenants: Vec<String>,
    /// Includes all points, because a drill may need an older one for its fingerprint.
    pub is_unlimited: bool,
    /// The increments from these positions on are needed too.
    pub positions: BTreeMap<Timeline, Position>,
}

type Copy<'a> = (Moment, FullId, &'a TenantKey);

impl Scope {
    pub fn new(tenants: &[String], time_ms: Option<u64>) -> Self {
        Scope {
            time_ms,
            tenants: tenants.iter().map(|name| name.trim().to_owned()).collect(),
            ..Scope::default()
        }
    }

    fn is_within(&self, time_ms: u64) -> bool {
        self.time_ms.is_none_or(|limit_ms| time_ms <= limit_ms)
    }

    /// Returns the complete full copies of each tenant, oldest first.
    fn copies<'a>(&self, index: &'a TimelineIndex) -> BTreeMap<&'a String, Vec<Copy<'a>>> {
        let mut copies = BTreeMap::<_, Vec<Copy>>::new();
        let mut deleted = BTreeMap::new();
        for (key, tenant) in index.tenants.iter().filter(|(_, tenant)| !tenant.fulls.is_empty()) {
            let complete = tenant.fulls.iter().filter_map(|(id, full)| Some((full.completed?, *id, key)));
            copies.entry(&key.name).or_default().extend(complete);
            // The highest storage id is the last.
            let is_deleted = matches!(tenant.end, Some((EndCause::Deleted, end)) if self.is_within(end.time_ms + MAX_POINT_AGE_MS));
            deleted.insert(&key.name, is_deleted && !self.tenants.contains(&key.name));
        }
        if deleted.values().any(|is_deleted| !is_deleted) {
            copies.retain(|name, _| deleted.get(name) == Some(&false));
        }
        copies.values_mut().for_each(|copies| copies.sort());
        copies
    }

    /// Returns the first page of the oldest copy that is needed, as far as the increments of `index` show.
    fn floor(&self, index: &TimelineIndex) -> Position {
        let may_serve = |(completed, full, key): &&Copy| {
            let points = || index.history(key)?.coverage(*full, *completed).points;
            self.is_within(completed.time_ms)
                && (full.from < index.floor || points().is_some_and(|(first, _)| self.is_within(first.time_ms)))
        };
        let needed = |copies: Vec<Copy>| copies.iter().rfind(may_serve).or(copies.first()).map(|(_, full, _)| full.from);
        let floor = self.copies(index).into_values().filter_map(needed).min().unwrap_or_default();
        self.positions.get(&index.timeline).map_or(floor, |position| floor.min(*position))
    }

    /// Includes the first point of a tenant that had none yet, so that an error can name it.
    fn ceiling_ms(&self, index: &TimelineIndex) -> Option<u64> {
        let copies = self.copies(index);
        let first_ms = |name| Some(copies.get(name)?.first()?.0.time_ms);
        let earliest = copies.keys().copied().filter_map(first_ms).min();
        Some(
            self.tenants
                .iter()
                .filter_map(first_ms)
                .chain(earliest)
                .fold(self.time_ms?, u64::max),
        )
    }
}

impl TimelineIndex {
    /// Like [`Self::load`], but without the shard's increments that `scope` does not need.
    pub async fn load_for(repository: &Repository, timeline: &Timeline, scope: &Scope) -> Result<Self> {
        if scope.is_unlimited {
            return TimelineIndex::load(repository, timeline).await;
        }
        let started_ms = clock::now_ms();
        let builder = list_tenants(repository, timeline).await?;
        let revision = u64::MAX;
        let time_ms = u64::MAX;
        let mut index = builder.clone().finish(Position { revision, time_ms });
        let mut floor = scope.floor(&index);
        let ceiling_ms = scope.ceiling_ms(&index);
        // The second listing is for a copy that has no point yet, and the third has everything.
        for is_second in [false, true, false] {
            index = list_from(repository, timeline, builder.clone(), floor, ceiling_ms).await?;
            // An increment that starts before the listing may close a gap.
            floor = if index.has_gap() {
                Position::default()
            } else {
                scope.floor(&index)
            };
            if floor >= index.floor {
                break;
            }
            if is_second {
                floor = Position::default();
            }
        }
        // The manifest or the end of a tenant that precedes a new increment may have been written after the tenants were listed.
        if index.modified_ms + MODIFIED_TOLERANCE_MS >= started_ms {
            index.tenants = list_tenants(repository, timeline).await?.finish(index.floor).tenants;
        }
        Ok(index)
    }

    /// Like [`Self::load`], but without any of the shard's increments.
    pub async fn load_tenants(repository: &Repository, timeline: &Timeline) -> Result<Self> {
        Ok(list_tenants(repository, timeline).await?.finish(Position::default()))
    }

    /// Lists the shard's increments that follow `last`.
    pub async fn list_later(repository: &Repository, timeline: &Timeline, last: Option<IncrementId>) -> Result<Vec<Increment>> {
        // This name follows those of the increment's parts.
        let after = last.map(|last| timeline.name(&Object::Increment(None, last, IncrementFile::Without(0))));
        let mut objects = repository.list_after(&format!("{timeline}/changes"), &after.unwrap_or_default());
        let mut builder = IndexBuilder::new(timeline);
        while let Some(object) = objects.try_next().await? {
            builder.add(&object);
        }
        Ok(builder.finish(Position::default()).increments)
    }

    fn has_gap(&self) -> bool {
        let mut reach = self.floor;
        self.increments.iter().any(|increment| {
            let is_gap = increment.id.from > reach;
            reach = reach.max(increment.id.to);
            is_gap
        })
    }
}

/// Lists everything but the shard's increments.
async fn list_tenants(repository: &Repository, timeline: &Timeline) -> Result<IndexBuilder> {
    let mut builder = IndexBuilder::new(timeline);
    // `0` follows `/`, and `changes` precedes all other directories.
    let mut objects = repository.list_after(&timeline.to_string(), &format!("{timeline}/changes0"));
    while let Some(object) = objects.try_next().await? {
        builder.add(&object);
    }
    Ok(builder)
}

async fn list_from(
    repository: &Repository,
    timeline: &Timeline,
    mut builder: IndexBuilder,
    mut floor: Position,
    ceiling_ms: Option<u64>,
) -> Result<TimelineIndex> {
    let directory = format!("{timeline}/changes");
    let mut distances = LOOKBACK_REVISIONS.into_iter();
    let (mut objects, mut next) = loop {
        let revision = distances.next().map_or(0, |distance| floor.revision.saturating_sub(distance));
        let mut objects = repository.list_after(&directory, &format!("{directory}/{revision:016}"));
        let first = objects.try_next().await?;
        if revision == 0 {
            floor = Position::default();
        }
        let parsed = first.as_ref().and_then(|first| timeline.object(&first.name));
        if revision == 0 || matches!(parsed, Some(Object::Increment(_, id, _)) if id.from <= floor) {
            break (objects, first);
        }
    };
    let mut too_new = 0;
    let mut is_sorted = true;
    while (too_new < LOOKAHEAD_OBJECTS || !is_sorted)
        && let Some(object) = next
    {
        let is_too_new = builder
            .add(&object)
            .zip(ceiling_ms)
            .is_some_and(|(id, ceiling_ms)| id.from.time_ms > ceiling_ms);
        too_new = if is_too_new { too_new + 1 } else { 0 };
        next = objects.try_next().await?;
        is_sorted &= next.as_ref().is_none_or(|next| next.name > object.name);
    }
    Ok(builder.finish(floor))
}
