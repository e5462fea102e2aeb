//! The backup that a command reads, and the tenants that existed in it at a given time.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    catalog::{Catalog, Chain, Increment, MAX_POINT_AGE_MS, TenantHistory, TenantIndex, TimelineIndex},
    clock,
    error::{Error, Reason, Result},
    merge::{Outline, Source},
    repository::names::{EndCause, TenantKey, Timeline},
};

/// A requested time may come from a clock that is this far ahead.
const CLOCK_TOLERANCE_MS: u64 = 5_000;

/// The backup of one cluster.
pub struct Backup {
    pub source: Source,
    pub cluster: String,
    pub catalog: Catalog,
    /// See [`TimelineIndex::conflicts`].
    pub(super) conflicts: BTreeMap<Timeline, Vec<std::ops::RangeInclusive<u64>>>,
    /// Set if the newest history has diverged from an older one, which has ended. A drill tests it all the same.
    pub(super) ambiguity: Option<Error>,
}

/// The tenants that existed at a time.
#[derive(Default)]
pub struct Inventory<'a> {
    pub names: BTreeSet<&'a str>,
    /// The tenants that each shard's newest recovery point lists.
    pub listed: Vec<ListedTenant<'a>>,
    /// The errors of the points that are damaged. Their shards may have had more tenants.
    pub unreadable: Vec<Error>,
}

pub struct ListedTenant<'a> {
    pub index: &'a TimelineIndex,
    pub id: u32,
    /// `None` if the repository has no object of this storage id.
    pub name: Option<&'a str>,
}

impl ListedTenant<'_> {
    pub fn no_backup(&self) -> Error {
        let id = self.id;
        let shard = self.index.timeline.shard;
        let message = format!(
            "the tenant with the storage id {id} in shard {shard} has no backup, because its first full copy had not started; to restore \
             only the others, name them (--tenant, or tenants)"
        );
        Error::new(Reason::NoBackup, message)
    }
}

pub enum Availability<'a> {
    Recoverable(Chain<'a>),
    /// The tenant existed, but its current storage id had no recovery point yet.
    TooNew(Error),
}

/// Parses `--time` into Unix milliseconds.
pub fn parse_time(text: Option<&str>) -> Result<Option<u64>> {
    let Some(text) = text.map(str::trim) else { return Ok(None) };
    let malformed = || {
        Error::invalid(format!(
            "--time {text:?} is not a time in RFC 3339; give the date, the time and the zone, such as 2026-12-01T09:30:00Z"
        ))
    };
    let time_ms = clock::parse_typed(text).ok_or_else(malformed)?;
    let now_ms = clock::now_ms();
    if time_ms > now_ms + CLOCK_TOLERANCE_MS {
        let now = clock::format(now_ms);
        let message = format!("the time {text} is in the future (it is {now}); check its zone, or omit it for the newest recovery point");
        return Err(Error::new(Reason::PointNotCovered, message));
    }
    Ok(Some(time_ms))
}

impl Backup {
    /// Returns the tenants at a time, or at the end of the backup. Fails if it has neither a tenant nor a recovery point there.
    pub async fn inventory(&self, time_ms: Option<u64>) -> Result<Inventory<'_>> {
        let names = self.catalog.names_at(time_ms);
        let points = self.newest_points(time_ms);
        if names.is_empty() && points.is_empty() {
            return Err(self.no_point(time_ms));
        }
        let mut inventory = Inventory {
            names,
            ..Inventory::default()
        };
        for (index, point) in points {
            let ids = match self.outline(index, point, None).await {
                Ok(outline) => outline.begin.tenants,
                Err(error) if error.reason == Reason::Damaged => {
                    inventory.unreadable.push(error);
                    continue;
                }
                Err(error) => return Err(error),
            };
            // A new timeline lists its tenants before it has copied them.
            let shard = self
                .catalog
                .timelines
                .iter()
                .filter(|other| other.timeline.shard == index.timeline.shard);
            let known = shard
                .chain([index])
                .flat_map(|index| index.tenants.keys().map(move |key| (key.id, (index, key))));
            let known: BTreeMap<_, _> = known.collect();
            for id in ids {
                let found = known.get(&id);
                if found.is_none_or(|(index, key)| !has_ended(index.tenants.get(*key), time_ms)) {
                    let name = found.map(|(_, key)| key.name.as_str());
                    inventory.names.extend(name);
                    inventory.listed.push(ListedTenant { index, id, name });
                }
            }
        }
        Ok(inventory)
    }

    /// Selects the chain of a tenant of the inventory. It is never that of a deleted or replaced storage id. After a move, the last
    /// recovery point of the old shard serves until the new shard has one.
    pub fn availability(&self, name: &str, time_ms: Option<u64>) -> Result<Availability<'_>> {
        let had_point = || {
            let coverages = self.catalog.histories(name).flat_map(|history| history.coverages());
            let mut firsts = coverages.filter_map(|coverage| Some(coverage.points?.0.time_ms));
            firsts.any(|first_ms| time_ms.is_none_or(|time_ms| first_ms <= time_ms))
        };
        let replaced = |point_ms| Ok(Availability::TooNew(replaced(name, point_ms)));
        match self.catalog.select(name, time_ms) {
            Ok(chain) if self.end_of(&chain, time_ms).is_some_and(|cause| cause != EndCause::Moved) => replaced(chain.point_ms()),
            Ok(chain) => Ok(Availability::Recoverable(chain)),
            Err(error) if error.reason != Reason::Damaged && !had_point() => Ok(Availability::TooNew(error)),
            Err(error) if error.reason == Reason::PointNotCovered => match last_point(self.catalog.histories(name), time_ms) {
                Some((_, tenant)) if tenant.has_moved() && has_ended(Some(tenant), time_ms) => Ok(Availability::TooNew(error)),
                Some((point_ms, tenant)) if has_ended(Some(tenant), time_ms) => replaced(point_ms),
                _ => Err(error),
            },
            Err(error) => Err(error),
        }
    }

    /// Returns the cause for which a chain had ended at a time. A move counts only if the tenant was not restored or deleted afterwards.
    pub fn end_of(&self, chain: &Chain<'_>, time_ms: Option<u64>) -> Option<EndCause> {
        let end = |tenant: &TenantIndex| if has_ended(Some(tenant), time_ms) { tenant.end } else { None };
        let (cause, _) = end(chain.index.tenants.get(chain.tenant)?)?;
        if cause != EndCause::Moved {
            return Some(cause);
        }
        let ends = self
            .catalog
            .histories(&chain.tenant.name)
            .filter_map(|history| end(history.tenant()));
        let later = ends.filter(|(cause, end)| *cause != EndCause::Moved && end.time_ms > chain.point_ms());
        Some(later.min_by_key(|(_, end)| end.time_ms).map_or(cause, |(cause, _)| cause))
    }

    /// Describes the lag of an existing tenant's newest chain, if that ends more than 2 minutes before its shard's newest point.
    pub fn describe_lag(&self, chain: &Chain<'_>) -> Option<String> {
        let shard = self
            .catalog
            .timelines
            .iter()
            .filter(|index| index.timeline.shard == chain.timeline().shard);
        let newest_ms = shard.filter_map(|index| index.last_point_ms(None)).max()?;
        let is_behind = newest_ms > chain.point_ms() + MAX_POINT_AGE_MS && !has_ended(chain.index.tenants.get(chain.tenant), None);
        is_behind.then(|| {
            let name = &chain.tenant.name;
            let point = clock::format(chain.point_ms());
            let newest = clock::format(newest_ms);
            format!("the newest recovery point of the tenant {name:?} is {point}, but that of its shard is {newest}")
        })
    }

    /// Returns the error for a time at which the backup has no tenant.
    pub fn no_tenant(&self, time_ms: Option<u64>) -> Error {
        let histories = self.catalog.timelines.iter().flat_map(TimelineIndex::histories);
        let remedy = last_point(histories, time_ms).map_or("`kvbackup list` shows its tenants".to_owned(), |(point_ms, _)| {
            let point = clock::format(point_ms);
            format!("for the last recovery point that has one, use --time {point} (time in a KvRestore)")
        });
        let time = time_ms.map_or("its newest recovery point".to_owned(), clock::format);
        Error::new(Reason::NoBackup, format!("the backup has no tenant at {time}; {remedy}"))
    }

    /// Reads an increment of the whole shard, or of `owner`.
    pub async fn outline(&self, index: &TimelineIndex, increment: &Increment, owner: Option<&TenantKey>) -> Result<Outline> {
        let name = String::new();
        let id = 0;
        let parts = increment.parts(&index.timeline, owner.unwrap_or(&TenantKey { name, id }));
        self.source.outline(increment, parts).await
    }

    fn points(&self) -> impl Iterator<Item = (&TimelineIndex, &Increment)> {
        let timelines = self.catalog.timelines.iter();
        timelines.flat_map(|index| index.points().map(move |point| (index, point)))
    }

    /// Returns each shard's newest recovery point that serves the time.
    fn newest_points(&self, time_ms: Option<u64>) -> Vec<(&TimelineIndex, &Increment)> {
        let serves = |at_ms| time_ms.is_none_or(|time_ms| (time_ms.saturating_sub(MAX_POINT_AGE_MS)..=time_ms).contains(&at_ms));
        let mut newest = BTreeMap::new();
        for (index, point) in self.points().filter(|(_, point)| serves(point.id.read_at_ms)) {
            let known = newest.entry(index.timeline.shard).or_insert((index, point));
            if known.1.id.read_at_ms <= point.id.read_at_ms {
                *known = (index, point);
            }
        }
        newest.into_values().collect()
    }

    fn no_point(&self, time_ms: Option<u64>) -> Error {
        let histories = self.catalog.timelines.iter().flat_map(TimelineIndex::histories);
        let spans = histories
            .flat_map(|history| history.coverages())
            .filter_map(|coverage| coverage.points);
        match (time_ms, spans.map(|(first, _)| first.time_ms).min()) {
            (Some(time_ms), Some(earliest_ms)) => {
                let time = clock::format(time_ms);
                let earliest = clock::format(earliest_ms);
                let message = format!(
                    "the backup has no recovery point in the 2 minutes up to {time}; its earliest is {earliest}, and `kvbackup list` shows all"
                );
                Error::new(Reason::PointNotCovered, message)
            }
            _ => {
                let cluster = &self.cluster;
                let message = format!("the backup of the cluster {cluster} has no recovery point yet; wait for its first full copy");
                Error::new(Reason::NoBackup, message)
            }
        }
    }
}

/// Returns the error for a tenant whose newest recovery point has records that it no longer has.
pub fn replaced(name: &str, point_ms: u64) -> Error {
    let point = clock::format(point_ms);
    let message = format!(
        "the tenant {name:?} was restored, deleted or created again, and has had no recovery point since; for its earlier records, use \
         --time {point} (time in a KvRestore)"
    );
    Error::new(Reason::NoBackup, message)
}

/// Whether a storage id had been deleted, replaced or moved at a time, or at the end of the backup.
fn has_ended(tenant: Option<&TenantIndex>, time_ms: Option<u64>) -> bool {
    let end = tenant.and_then(|tenant| tenant.end);
    end.is_some_and(|(_, end)| time_ms.is_none_or(|time_ms| end.time_ms <= time_ms))
}

/// Returns the time of the last recovery point at or before a time, however old, and the directory that has it.
fn last_point<'a>(histories: impl Iterator<Item = TenantHistory<'a>>, time_ms: Option<u64>) -> Option<(u64, &'a TenantIndex)> {
    let points = histories.filter_map(|history| {
        let chain = history.newest_chain(|point| time_ms.is_none_or(|time_ms| point.id.read_at_ms <= time_ms));
        Some((chain.ok()??.point_ms(), history.tenant()))
    });
    points.max_by_key(|(point_ms, _)| *point_ms)
}
