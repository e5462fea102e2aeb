//! Reads the part of a timeline's index that the agent needs, and corrects the repository where the shard contradicts it.

use std::collections::{BTreeMap, BTreeSet};

use kvfleet_api::backup::{FROM_POINTER, IncrementRequest, Position};

use super::{
    context::Context,
    session::{NO_TENANT, RETRY_TIMEOUT},
    ticks::Tick,
};
use crate::{
    catalog::{Coverage, Increment, Scope, TenantIndex, TimelineIndex},
    clock,
    error::{Error, Result},
    repository::{
        Note, PartRef, Repository,
        names::{FullFile, Object, TenantKey, Timeline},
    },
};

/// The number of manifests, and of increments, from which the scrub draws.
const SAMPLE_SIZE: usize = 256;

pub(super) struct Summary {
    pub(super) position: Option<Position>,
    pub(super) last_view: Position,
    pub(super) newest_view: Position,
    pub(super) last_point_ms: Option<u64>,
    /// The time of the first full copy, if its increments were not listed.
    pub(super) unlisted_since_ms: Option<u64>,
    /// The tenants that have not ended.
    pub(super) tenants: BTreeMap<TenantKey, Vec<Coverage>>,
    pub(super) moved_ids: BTreeSet<u32>,
    pub(super) origin_ids: BTreeSet<u32>,
    /// The storage ids whose newest chain cannot be restored, each with the cause.
    pub(super) damage: BTreeMap<u32, String>,
    pub(super) damage_markers: BTreeSet<String>,
    /// The reaches of the coverages that end at an increment of the shard which omitted their tenant.
    pub(super) omissions: BTreeSet<Position>,
    /// The start of each tenant's first full copy, which may be incomplete. Unix milliseconds.
    pub(super) first_copies: BTreeMap<u32, u64>,
    pub(super) notes: Vec<Note>,
    pub(super) has_encrypted_increments: bool,
    pub(super) clock_offset_ms: i64,
    /// Random manifests and increments of the newest chains.
    pub(super) sample: Vec<PartRef>,
}

pub(super) async fn timelines(context: &Context, repository: &Repository, shard: u32) -> Result<Vec<Timeline>> {
    let cluster = context.members.cluster();
    let names = repository.subdirectories(&format!("{cluster}/{shard}")).await?;
    Ok(names.iter().filter_map(|name| Timeline::parse(cluster, shard, name)).collect())
}

/// `all` has the timelines of the shard. Only one shard's indexes are in memory at a time.
pub(super) async fn read(context: &Context, repository: &Repository, timeline: &Timeline, all: &[Timeline]) -> Result<Summary> {
    let _slot = context.limits.indexes.acquire().await;
    let mut index = load(repository, timeline).await?;
    // Only the start of a later timeline writes markers into this one.
    if all.last() != Some(timeline) && revoke_ends(context, repository, &index).await? {
        index = load(repository, timeline).await?;
    }
    for other in other_writers(all, &timeline.writer) {
        let other = load(repository, other).await?;
        // If the shard has lost this timeline's changes too, a new one is about to start.
        if !index.names_as_diverged(&other) && !continues(context, &other).await? && continues(context, &index).await? {
            note_divergence(repository, timeline, &other.timeline).await?;
        }
    }
    let result = tokio::task::spawn_blocking(move || summarize(&index)).await;
    result.map_err(|error| Error::internal(format!("cannot read the timeline {timeline}: {error}")))
}

pub(super) async fn load(repository: &Repository, timeline: &Timeline) -> Result<TimelineIndex> {
    Box::pin(TimelineIndex::load_for(repository, timeline, &Scope::default())).await
}

/// Returns the newest timeline of each writer but `own`.
pub(super) fn other_writers<'a>(timelines: &'a [Timeline], own: &str) -> Vec<&'a Timeline> {
    let mut newest: BTreeMap<_, _> = timelines.iter().map(|timeline| (timeline.writer.as_str(), timeline)).collect();
    newest.remove(own);
    newest.into_values().collect()
}

/// Whether the shard has all changes that a timeline has read.
pub(super) async fn continues(context: &Context, index: &TimelineIndex) -> Result<bool> {
    let probe = IncrementRequest {
        from: index.newest_view(),
        from_is_view: true,
        tenant: Some(NO_TENANT),
        ..IncrementRequest::default()
    };
    match context
        .members
        .shard(index.timeline.shard)
        .with_retry_timeout(RETRY_TIMEOUT)
        .increment(&probe)
        .await
    {
        Err(failed) if failed.conflict() == Some(FROM_POINTER) => Ok(false),
        result => Ok(result.map(|_| true)?),
    }
}

pub(super) async fn note_divergence(repository: &Repository, own: &Timeline, other: &Timeline) -> Result<()> {
    tracing::warn!("the timeline {other} has changes that this shard lacks; a restore may need --writer");
    let at_ms = clock::now_ms();
    let from = other.directory();
    repository.mark(&own.name(&Object::Note(Note::Diverged { at_ms, from }))).await
}

/// Revokes the end of each storage id that still exists. Returns whether there is one.
async fn revoke_ends(context: &Context, repository: &Repository, index: &TimelineIndex) -> Result<bool> {
    let listing = context
        .members
        .shard(index.timeline.shard)
        .with_retry_timeout(RETRY_TIMEOUT)
        .listing()
        .await?;
    let keys = listing.tenants.into_iter().map(|tenant| TenantKey {
        name: tenant.name,
        id: tenant.id,
    });
    let wrong: Vec<_> = keys.filter_map(|key| Some((index.tenants.get(&key)?.end?.1, key))).collect();
    if wrong.is_empty() || !continues(context, index).await? {
        return Ok(false);
    }
    for (end, key) in wrong {
        tracing::warn!(
            "the tenant {} exists, although another writer has marked it as deleted; revoking the marker",
            key.name
        );
        repository.mark(&index.timeline.name(&Object::Exists(key, end))).await?;
    }
    Ok(true)
}

pub(super) fn last_point(coverages: &[Coverage]) -> Option<Tick> {
    let times = coverages.iter().filter_map(|coverage| Some(coverage.points?.1.time_ms));
    times.max().map(Tick::from_unix_ms)
}

pub(super) fn last_view(index: &TimelineIndex) -> Position {
    index.increments.iter().map(Increment::view).max().unwrap_or_default()
}

fn summarize(index: &TimelineIndex) -> Summary {
    let existing = index.histories().filter(|history| history.tenant().end.is_none());
    let first_copy = |(key, tenant): (&TenantKey, &TenantIndex)| Some((key.id, tenant.fulls.keys().next()?.from.time_ms));
    let tenants: BTreeMap<_, _> = existing.map(|history| (history.key().clone(), history.coverages())).collect();

    // If a chain ends where the shard's increments continue, the next increment has omitted its tenant.
    let mut omissions: BTreeSet<_> = tenants.values().flatten().map(|coverage| coverage.reach).collect();
    omissions.retain(|reach| {
        index
            .increments
            .iter()
            .any(|increment| (increment.id.from..increment.id.to).contains(reach))
    });

    let newest_copies: Vec<_> = tenants
        .iter()
        .filter_map(|(key, coverages)| Some((key, *coverages.last()?)))
        .collect();
    let conflict_ms = index.conflicts().last().map(|period| *period.end());
    let damage = |(key, copy): &(&TenantKey, Coverage)| {
        let is_mixed = conflict_ms >= Some(copy.completed.time_ms);
        let conflict = is_mixed.then(|| "a copy of the cluster writes to its timeline: give each agent its own --writer".to_owned());
        let object = index.damaged.iter().find(|object| copy.may_need(key, object));
        Some((
            key.id,
            conflict.or(object.map(|object| format!("the object {} is damaged", index.timeline.name(object))))?,
        ))
    };
    let markers = index.damaged.iter().map(|object| Object::Damaged(Box::new(object.clone())));

    Summary {
        first_copies: index.tenants.iter().filter_map(first_copy).collect(),
        moved_ids: index
            .tenants
            .iter()
            .filter_map(|(key, tenant)| tenant.has_moved().then_some(key.id))
            .collect(),
        origin_ids: index
            .tenants
            .iter()
            .filter_map(|(key, tenant)| tenant.origin.map(|_| key.id))
            .collect(),
        position: index.position(),
        last_view: last_view(index),
        newest_view: index.newest_view(),
        last_point_ms: index.last_point_ms(None),
        unlisted_since_ms: index.first_copy_ms().filter(|first_ms| *first_ms < index.floor.time_ms),
        damage: newest_copies.iter().filter_map(damage).collect(),
        damage_markers: markers.map(|marker| index.timeline.name(&marker)).collect(),
        sample: sample(index, &newest_copies),
        notes: index.notes.clone(),
        has_encrypted_increments: index.increments.iter().any(|increment| increment.encrypted),
        clock_offset_ms: index.clock_offset_ms(u64::MAX),
        tenants,
        omissions,
    }
}

fn sample(index: &TimelineIndex, copies: &[(&TenantKey, Coverage)]) -> Vec<PartRef> {
    let oldest = copies
        .iter()
        .min_by_key(|(_, copy)| copy.full)
        .map(|copy| (copy, &index.increments));
    let own = copies
        .iter()
        .filter_map(|copy| Some((copy, &index.tenants.get(copy.0)?.increments)));
    let increments = oldest.into_iter().chain(own).flat_map(|((key, copy), increments)| {
        let needed = increments
            .iter()
            .filter(|increment| !increment.encrypted && increment.id.to > copy.full.from);
        needed.map(move |increment| (*key, increment))
    });
    let increments = fastrand::choose_multiple(increments, SAMPLE_SIZE).into_iter();
    let manifests = fastrand::choose_multiple(copies.iter(), SAMPLE_SIZE)
        .into_iter()
        .map(|(key, copy)| PartRef {
            name: index
                .timeline
                .name(&Object::Full((*key).clone(), copy.full, FullFile::Manifest(copy.completed))),
            last: true,
            checksum: None,
        });
    let mut sample: Vec<_> = increments
        .flat_map(|(key, increment)| increment.parts(&index.timeline, key))
        .chain(manifests)
        .collect();
    fastrand::shuffle(&mut sample);
    sample
}
