//! A round brings stages to later recovery points. All its increments are verified before the first change is loaded.

use std::{cell::OnceCell, collections::BTreeMap, sync::Arc, time::Instant};

use futures::{StreamExt, TryStreamExt, future::join_all, stream};
use kvfleet_api::backup::{MAX_SEALS, SealRequest};
use tokio::sync::OwnedSemaphorePermit;

use super::{
    context::{Context, JobClass, stage_changed},
    stage::{SettingsSummary, SourcePoint, Stage, round_of},
    state::Failed,
};
use crate::{
    catalog::{Increment, TenantHistory},
    error::{Error, Reason, Result},
    merge::{ChainId, Keep, MergePlan, Merger},
    recovery::Backup,
    repository::names::{IncrementId, Object},
    transfer::CONCURRENT_LOADS,
};

/// The stages of a group are sealed together. They are incomplete until then, so a group has few changes.
const GROUP_BYTES: u64 = 1 << 20;
/// A member reads this many small loads at once.
const CONCURRENT_TENANTS: usize = 32;

pub(super) struct Round {
    class: JobClass,
    _permit: OwnedSemaphorePermit,
    plan: MergePlan,
    /// The note of each stage has its new point.
    stages: Vec<(Stage, ChainId)>,
    /// The tenants whose increments do not lead to this point.
    unlinked: Vec<(String, IncrementId)>,
}

impl Round {
    pub(super) fn new(class: JobClass, permit: OwnedSemaphorePermit) -> Self {
        Round {
            class,
            _permit: permit,
            plan: MergePlan::default(),
            stages: Vec::new(),
            unlinked: Vec::new(),
        }
    }

    pub(super) fn add<'h>(&mut self, stage: &Stage, history: &TenantHistory<'h>, point: &'h Increment) {
        // If an increment is missing, the inventory reports it.
        let Ok(Some(chain)) = history.changes(stage.point().moment(), point) else {
            return self.unlinked.push((stage.stored.tenant.clone(), point.id));
        };
        let mut stage = stage.clone();
        stage.note.point = SourcePoint::of(&chain);
        self.stages.push((stage, self.plan.add(&chain, Keep::Changes)));
    }

    pub(super) async fn run(self, context: &Context<'_>, backup: Arc<Backup>) {
        for (name, point) in &self.unlinked {
            block(
                context,
                name,
                *point,
                Error::new(Reason::NoBackup, "the tenant's increments are not complete yet"),
            );
        }

        let merger = match context.read(self.class, &backup.source, self.plan).await {
            Ok(merger) => merger,
            Err(error) => {
                return self
                    .stages
                    .iter()
                    .for_each(|(stage, _)| context.release(&stage.stored.tenant, Err(error.clone())));
            }
        };

        let mut by_shard = BTreeMap::<_, Vec<_>>::new();
        let mut listings = BTreeMap::new();
        for (stage, chain) in self.stages {
            match merger.point(chain) {
                Ok(point) => {
                    // Tenants at the same point share its list, which is therefore examined only once.
                    listings.insert(Arc::as_ptr(&point.listed).addr(), (stage.point().clone(), &point.listed));
                    by_shard.entry(stage.shard).or_default().push((stage, chain));
                }
                Err(error) => match error.object.as_deref().and_then(|name| stage.point().timeline.object(name)) {
                    Some(Object::Increment(_, id, _)) => block(context, &stage.stored.tenant, id, error),
                    _ => context.release(&stage.stored.tenant, Err(error)),
                },
            }
        }
        for (point, listed) in listings.values() {
            notice_tenants(context, point, listed);
        }

        let loader = Loader {
            context,
            backup: &backup,
            merger: &merger,
        };
        join_all(by_shard.into_iter().map(|(shard, stages)| loader.load_shard(shard, stages))).await;
    }
}

/// Keeps the tenant before an increment until a retry succeeds. Its stage is unchanged.
fn block(context: &Context<'_>, name: &str, increment: IncrementId, error: Error) {
    context.release(name, Ok(()));
    let mut tenant = context.tenant(name);
    let previous = tenant.unreadable.take().map(|(_, failed)| failed);
    tenant.unreadable = Some((increment, Failed::after(previous, error)));
}

/// Records if a recovery point has a tenant that the inventory lacks.
fn notice_tenants(context: &Context<'_>, point: &SourcePoint, listed: &[u32]) {
    let mut state = context.change();
    let known = state
        .inventory
        .as_ref()
        .and_then(|inventory| inventory.ids.get(&point.timeline.shard));
    if listed.iter().any(|id| known.is_none_or(|known| !known.contains(id))) {
        state.unknown_tenant_seen = Some(Instant::now());
    }
}

struct Loader<'a> {
    context: &'a Context<'a>,
    backup: &'a Backup,
    merger: &'a Merger,
}

impl Loader<'_> {
    async fn load_shard(&self, shard: u32, mut stages: Vec<(Stage, ChainId)>) {
        let size = |(_, chain): &(Stage, ChainId)| self.merger.changed_bytes(*chain);
        stages.sort_by_cached_key(size);
        let mut stages = stages.into_iter().peekable();
        // If the shard is down, its other tenants do not each wait as long again.
        let outage = OnceCell::<Error>::new();
        while let Some(first) = stages.next() {
            let mut bytes = size(&first);
            let mut group = vec![first];
            while let Some(next) = stages.next_if(|next| group.len() < MAX_SEALS && bytes + size(next) <= GROUP_BYTES) {
                bytes += size(&next);
                group.push(next);
            }
            let loads = stream::iter(group).map(async |(mut stage, chain)| {
                let error = match outage.get() {
                    Some(error) => error.clone(),
                    None => match self.load(&mut stage, chain).await {
                        Ok(request) => return Some((stage, request)),
                        Err(error) if error.reason == Reason::ClusterUnavailable => outage.get_or_init(|| error).clone(),
                        Err(error) => error,
                    },
                };
                self.context.release(&stage.stored.tenant, Err(error));
                None
            });
            let seals: Vec<_> = loads.buffer_unordered(CONCURRENT_TENANTS).collect().await;
            self.context
                .seal(&self.context.shard(shard), seals.into_iter().flatten().collect())
                .await;
        }
    }

    async fn load(&self, stage: &mut Stage, chain: ChainId) -> Result<SealRequest> {
        let shard = self.context.shard(stage.shard);
        let round = round_of(stage.point().position);
        let tenant = stage.stored.tenant.clone();
        let storage_id = stage.stored.storage_id;
        let mut entries = 0;
        let mut settings = None;
        if self.merger.changed_bytes(chain) > 0 {
            let mut changes = self.merger.changes(chain)?;
            // No key repeats, so the order of the loads does not matter.
            let loads = changes.batches().map(|batch| {
                entries += batch.entries;
                shard.load_round(storage_id, round, None, &tenant, batch.lines.into())
            });
            let loaded = loads.buffer_unordered(CONCURRENT_LOADS).map_ok(drop).try_collect::<()>().await;
            loaded.map_err(|failed| {
                if failed.conflict().is_some() {
                    stage_changed(&tenant)
                } else {
                    failed.error
                }
            })?;
            settings = changes.finish().await?.map(Box::new);
        }
        if let Some(settings) = &settings {
            stage.note.settings = SettingsSummary::of(settings);
        }
        let previous = &stage.stored.seal;
        let newest_revision = self.backup.catalog.newest_revision(stage.point().timeline.shard);
        Ok(SealRequest {
            tenant,
            storage_id,
            continues: Some(previous.round),
            entries,
            seal: stage
                .note
                .seal(self.merger.point(chain)?, newest_revision.max(previous.newest_revision)),
            settings,
        })
    }
}
