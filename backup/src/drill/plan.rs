//! Finds each tenant's newest recovery point that has its fingerprint, and the later objects of its newest chain.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use crate::{
    catalog::{Chain, Increment, TimelineIndex},
    clock,
    error::{Error, Reason, Result},
    merge::{ChainId, Keep, MergePlan},
    progress::Progress,
    recovery::{Availability, Backup, ListedTenant},
    repository::names::{Ending, FullId, IncrementId, TenantKey},
    transfer::RecoveryPoint,
};

/// A tenant without a recovery point is no longer new once its full copy has had no new object for this long.
const STALLED_COPY_MS: u64 = 3_600_000;

#[derive(Default)]
pub(super) struct DrillPlan {
    pub(super) chains: MergePlan,
    pub(super) tenants: Vec<DrilledTenant>,
}

pub(super) struct DrilledTenant {
    pub(super) name: String,
    /// The point to restore.
    pub(super) point: RecoveryPoint,
    /// The object that records its verification.
    pub(super) marker: String,
    /// The newest chain, unless that is the one to restore. It is only read.
    pub(super) later: Option<LaterChain>,
}

pub(super) struct LaterChain {
    pub(super) chain: ChainId,
    pub(super) has_other_full: bool,
}

/// A storage id whose newest fingerprint is wanted. It does not keep the chain, which may have thousands of increments.
#[derive(Clone, Copy)]
enum Wanted<'a> {
    /// The point and the full copy are those of its newest chain.
    Recoverable(&'a TenantKey, &'a Increment, FullId),
    /// The newest point lists it, but it has no complete full copy. A fingerprint shows that it had one.
    Listed(Option<&'a str>),
}

struct Planner<'a> {
    backup: &'a Backup,
    progress: &'a Progress,
    plan: DrillPlan,
    failed: usize,
}

/// The failures of single tenants go to `progress`.
pub(super) async fn build(backup: &Backup, names: &[String], progress: &Progress) -> Result<DrillPlan> {
    let mut planner = Planner {
        backup,
        progress,
        plan: DrillPlan::default(),
        failed: 0,
    };
    let (mut wanted, mut listed, mut skipped) = (BTreeMap::new(), Vec::new(), None);
    let mut tenants: BTreeSet<&str> = names.iter().map(|name| name.trim()).collect();
    if names.is_empty() {
        let inventory = backup.inventory(None).await?;
        inventory.unreadable.into_iter().for_each(|error| progress.fail(None, error));
        (tenants, listed) = (inventory.names, inventory.listed);
    }
    for name in tenants {
        match backup.availability(name, None) {
            Ok(Availability::Recoverable(chain)) => {
                let newest = Wanted::Recoverable(chain.tenant, chain.point, chain.full);
                wanted.insert((&chain.index.timeline, chain.tenant.id), newest);
            }
            Ok(Availability::TooNew(error)) if names.is_empty() && is_being_copied(backup, name) => {
                tracing::info!(tenant = name, "skipped, because it has no recovery point yet");
                skipped = Some(error);
            }
            Ok(Availability::TooNew(error)) | Err(error) => planner.fail(Some(name), error),
        }
    }
    for tenant @ ListedTenant { index, id, name } in &listed {
        if name.is_none() {
            tracing::info!(
                shard = index.timeline.shard,
                storage_id = id,
                "skipped, because its first full copy has not started"
            );
            skipped = Some(tenant.no_backup());
        }
        let directories = index.tenants.iter().filter(|(key, _)| key.id == *id);
        if directories
            .flat_map(|(_, tenant)| tenant.fulls.values())
            .all(|full| full.completed.is_none())
        {
            wanted.insert((&index.timeline, *id), Wanted::Listed(*name));
        }
    }
    for index in &backup.catalog.timelines {
        let in_timeline = wanted.iter().filter(|((timeline, _), _)| **timeline == index.timeline);
        planner
            .search(index, in_timeline.map(|((_, id), wanted)| (*id, *wanted)).collect())
            .await?;
    }
    progress.set_total(planner.plan.tenants.len() + planner.failed);
    match skipped {
        Some(error) if planner.plan.tenants.is_empty() && planner.failed == 0 => {
            Err(Error::new(Reason::NoBackup, format!("the drill has nothing to restore: {error}")))
        }
        _ => Ok(planner.plan),
    }
}

fn is_being_copied(backup: &Backup, name: &str) -> bool {
    let fulls = backup.catalog.histories(name).flat_map(|history| history.tenant().fulls.values());
    let modified_ms = fulls.map(|full| full.modified_ms).max();
    modified_ms.is_none_or(|modified_ms| clock::now_ms() < modified_ms + STALLED_COPY_MS)
}

impl<'a> Planner<'a> {
    fn fail(&mut self, tenant: Option<&str>, error: Error) {
        self.failed += 1;
        self.progress.fail(tenant, error);
    }

    /// Reads the points with fingerprints, newest first and each once, until every storage id is planned.
    async fn search(&mut self, index: &'a TimelineIndex, mut wanted: BTreeMap<u32, Wanted<'a>>) -> Result<()> {
        let own = index.tenants.iter();
        let own = own.flat_map(|(key, tenant)| tenant.increments.iter().map(move |increment| (increment, Some(key))));
        let all = index.increments.iter().map(|increment| (increment, None)).chain(own);
        let mut points: Vec<_> = all.filter(|(increment, _)| increment.ending == Ending::Checked).collect();
        points.sort_by_key(|(point, _)| Reverse((point.id.read_at_ms, point.id.to)));
        for (point, owner) in points {
            let is_candidate = |id: u32, wanted: &Wanted<'_>| {
                let is_covered = owner.map_or(!point.omitted.contains(&id), |owner| owner.id == id);
                is_covered && wanted.may_have_fingerprint(index, point.id)
            };
            let candidates: Vec<u32> = wanted
                .iter()
                .filter(|(id, wanted)| is_candidate(**id, wanted))
                .map(|(id, _)| *id)
                .collect();
            if candidates.is_empty() {
                continue;
            }
            let outline = match self.backup.outline(index, point, owner).await {
                Err(error) if error.reason != Reason::Damaged => return Err(error),
                outline => outline,
            };
            for id in candidates {
                let Some(tenant) = wanted.remove(&id) else { continue };
                let is_settled = match &outline {
                    Err(error) => Err(error.clone()),
                    Ok(outline) if outline.fingerprints.iter().any(|fingerprint| fingerprint.id == id) => {
                        self.add_at(index, id, tenant, point)
                    }
                    // The storage id did not exist yet.
                    Ok(outline) => Ok(matches!(tenant, Wanted::Listed(_)) && !outline.begin.tenants.contains(&id)),
                };
                match is_settled {
                    Ok(true) => {}
                    Ok(false) => drop(wanted.insert(id, tenant)),
                    Err(error) => self.fail(tenant.name(), error),
                }
            }
        }
        for (id, tenant) in wanted {
            if let Wanted::Recoverable(_, newest, _) = tenant {
                self.add_at(index, id, tenant, newest)?;
            }
        }
        Ok(())
    }

    /// Plans to restore `point`. Returns `false` if it has no chain.
    fn add_at(&mut self, index: &'a TimelineIndex, id: u32, tenant: Wanted<'a>, point: &'a Increment) -> Result<bool> {
        let Wanted::Recoverable(key, newest, newest_full) = tenant else {
            let message = format!(
                "the manifest of the full copy of the storage id {id} is missing from {}/tenants, although a recovery point follows that \
                 copy; recover it from a copy of the repository, or restart the agent, which makes a new full copy",
                index.timeline
            );
            return Err(Error::new(Reason::Damaged, message));
        };
        let chain_of = |point| -> Result<Option<Chain<'a>>> { index.history(key).map_or(Ok(None), |history| history.chain(point)) };
        let Some(chain) = chain_of(point)? else { return Ok(false) };
        let later = if point.id == newest.id { None } else { chain_of(newest)? };
        self.plan.tenants.push(DrilledTenant {
            name: key.name.clone(),
            point: RecoveryPoint::plan(&mut self.plan.chains, &chain),
            marker: chain.verified_name(),
            later: later.map(|later| LaterChain {
                chain: self.plan.chains.add(&later, Keep::Settings),
                has_other_full: newest_full != chain.full,
            }),
        });
        Ok(true)
    }
}

impl<'a> Wanted<'a> {
    fn name(&self) -> Option<&'a str> {
        match *self {
            Wanted::Recoverable(key, ..) => Some(&key.name),
            Wanted::Listed(name) => name,
        }
    }

    fn may_have_fingerprint(&self, index: &TimelineIndex, point: IncrementId) -> bool {
        let Wanted::Recoverable(key, newest, _) = self else { return true };
        let fulls = index.tenants.get(key).into_iter().flat_map(|tenant| tenant.fulls.values());
        let mut completions = fulls.filter_map(|full| full.completed);
        point.to <= newest.id.to && completions.any(|completed| completed.position <= point.to)
    }
}
