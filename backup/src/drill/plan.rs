//! Finds each tenant's newest recovery point that has its fingerprint, and the later objects of its newest chain.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{
    catalog::{Chain, Increment, TimelineIndex},
    clock,
    error::{Error, Reason, Result},
    merge::{ChainId, Keep, MergePlan},
    progress::Progress,
    recovery::{Availability, Backup, ListedTenant},
    repository::names::{EndCause, Ending, FullId, IncrementId, TenantKey},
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
pub(super) async fn build(backup: &Backup, names: &[String], max_age: Option<Duration>, progress: &Progress) -> Result<DrillPlan> {
    let mut planner = Planner {
        backup,
        progress,
        plan: DrillPlan::default(),
        failed: 0,
    };
    let mut wanted = BTreeMap::new();
    let mut listed = Vec::new();
    let mut skipped = Vec::new();

    let mut tenants: BTreeSet<&str> = names.iter().map(|name| name.trim()).collect();
    if names.is_empty() {
        let inventory = backup.inventory(None).await?;
        inventory.unreadable.into_iter().for_each(|error| progress.fail(None, error));
        tenants = inventory.names;
        listed = inventory.listed;
    }

    for name in tenants {
        match availability(backup, name) {
            Ok(Availability::Recoverable(chain)) => {
                if let Err(error) = backup.check_conflicts(&chain).and_then(|()| check_age(&chain, max_age, progress)) {
                    planner.fail(Some(name), error);
                    continue;
                }
                let newest = Wanted::Recoverable(chain.tenant, chain.point, chain.full);
                wanted.insert((&chain.index.timeline, chain.tenant.id), newest);
            }
            Ok(Availability::TooNew(error)) if names.is_empty() && last_copy_ms(backup, name).is_none_or(is_recent) => {
                tracing::info!(tenant = name, "skipped, because it has no recovery point yet");
                skipped.push(error);
            }
            Ok(Availability::TooNew(error)) | Err(error) => planner.fail(Some(name), error),
        }
    }

    // The newest point of a shard can also list tenants that have no complete full copy.
    for tenant @ ListedTenant { index, id, name } in &listed {
        if name.is_none() {
            tracing::info!(
                shard = index.timeline.shard,
                storage_id = id,
                "skipped, because its first full copy has not started"
            );
            skipped.push(tenant.no_backup());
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

    progress.set_total(planner.plan.tenants.len() + planner.failed + skipped.len());
    match skipped.pop() {
        Some(error) if planner.plan.tenants.is_empty() && planner.failed == 0 => {
            Err(Error::new(Reason::NoBackup, format!("the drill has nothing to restore: {error}")))
        }
        _ => Ok(planner.plan),
    }
}

/// Without a limit, an old point causes only a warning, because the backup may be that of a cluster which no longer exists.
fn check_age(chain: &Chain<'_>, max_age: Option<Duration>, progress: &Progress) -> Result<()> {
    let age = Duration::from_millis(clock::now_ms().saturating_sub(chain.point_ms()));
    let point = clock::format(chain.point_ms());
    if max_age.is_some_and(|max_age| age > max_age) {
        let message = format!(
            "the newest recovery point, {point}, is older than --max-age; check that the agent runs, or raise --max-age if this age is \
             expected (`none` accepts any)"
        );
        return Err(Error::new(Reason::PointNotCovered, message));
    }
    if max_age.is_none() && age > Duration::from_hours(48) {
        let warning = format!("the newest recovery point, {point}, is more than two days old");
        progress.findings.warn(warning);
    }
    Ok(())
}

/// Accepts a chain that is replaced, moved or behind its shard only while the tenant gets a new full copy.
fn availability<'a>(backup: &'a Backup, name: &str) -> Result<Availability<'a>> {
    let is_being_copied = |chain: &Chain<'_>| {
        let timelines = backup.catalog.timelines.iter().map(|index| &index.timeline);
        // A new timeline queues a full copy of each tenant.
        let starts = timelines.filter(|timeline| timeline.shard == chain.timeline().shard);
        let mut times = starts.map(|timeline| timeline.started_ms).chain(last_copy_ms(backup, name));
        times.any(|time_ms| time_ms > chain.point_ms() && is_recent(time_ms))
    };
    let is_replaced = |chain: &Chain<'_>| backup.end_of(chain, None) == Some(EndCause::Replaced);
    match backup.availability(name, None)? {
        Availability::Recoverable(chain) if chain.has_moved() && !is_being_copied(&chain) => {
            let message = format!("the tenant {name:?} has had no recovery point since its move; check the agent's status and log");
            Err(Error::new(Reason::NoBackup, message))
        }
        Availability::Recoverable(chain) => match backup.describe_lag(&chain) {
            Some(lag) if !is_being_copied(&chain) => {
                let message = format!("{lag}; its backup is stalled or damaged, so check the agent's status and log");
                Err(Error::new(Reason::Damaged, message))
            }
            _ => Ok(Availability::Recoverable(chain)),
        },
        too_new @ Availability::TooNew(_) => match backup.catalog.select(name, None) {
            Ok(chain) if is_replaced(&chain) && is_being_copied(&chain) => Ok(Availability::Recoverable(chain)),
            _ => Ok(too_new),
        },
    }
}

/// Returns the last time at which a full copy of the tenant advanced, or became necessary because its storage id ended.
fn last_copy_ms(backup: &Backup, name: &str) -> Option<u64> {
    let times = backup.catalog.histories(name).flat_map(|history| {
        let fulls = history.tenant().fulls.values().filter(|full| full.retired_ms.is_none());
        // A drill's marker changes the modification time of a complete copy.
        let copies = fulls.map(|full| full.completed.map_or(full.modified_ms, |last| last.time_ms));
        copies.chain(history.tenant().end.map(|(_, end)| end.time_ms))
    });
    times.max()
}

fn is_recent(time_ms: u64) -> bool {
    clock::now_ms() < time_ms + STALLED_COPY_MS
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
                 copy; recover it from a copy of the repository, or wait for the agent's new full copy",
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        catalog::tests::Names,
        merge::Source,
        repository::{
            keys::Identities,
            names::FullFile,
            tests::{in_memory, tenant},
        },
    };

    /// Starts a timeline two hours ago, with one revision per minute and a recovery point of `acme` at the first.
    async fn start() -> (Names, TenantKey) {
        let names = Names::new(&in_memory(), clock::now_ms() - 7_200_000, 60_000);
        let acme = tenant("acme", 1);
        names.full(&acme, 0, 0).await;
        names.point(0, 1).await;
        (names, acme)
    }

    async fn open(names: &Names) -> Backup {
        let repository = names.repository.clone();
        let identities = Identities::default();
        Backup::open(Source::new(repository, identities), &Default::default(), &Default::default())
            .await
            .unwrap()
    }

    async fn plan(names: &Names) -> Result<usize> {
        let progress = Progress::default();
        let plan = build(&open(names).await, &["acme".to_owned()], None, &progress).await?;
        progress.finish().map(|()| plan.tenants.len())
    }

    #[tokio::test]
    async fn tenant_behind_its_shard_fails_unless_it_is_being_copied() {
        let (names, acme) = start().await;
        names.point_without(1, 3, &acme).await;
        assert_eq!(plan(&names).await, Ok(1));
        names.point_without(3, 4, &acme).await;
        let error = plan(&names).await.unwrap_err();
        let has_time = |revision| error.message.contains(&clock::format(names.moment(revision).time_ms));
        assert!(error.reason == Reason::Damaged && has_time(1) && has_time(4), "{error}");
        let number = 0;
        let encrypted = false;
        names.full_file(&acme, 4, FullFile::Part { number, encrypted }).await;
        assert_eq!(plan(&names).await, Ok(1));
    }

    #[tokio::test]
    async fn replaced_tenant_fails_only_after_an_hour_without_a_new_copy() {
        let (names, acme) = start().await;
        names.end(&acme, EndCause::Replaced, 1).await;
        assert_eq!(plan(&names).await.unwrap_err().reason, Reason::NoBackup);
        let backup = open(&names).await;
        let point_ms = names.moment(1).time_ms;
        let at = |time_ms| backup.availability("acme", Some(time_ms)).unwrap();
        assert!(matches!(at(point_ms), Availability::Recoverable(_)));
        for time_ms in [point_ms + 1, point_ms + 600_000] {
            assert!(matches!(at(time_ms), Availability::TooNew(error) if error.message.contains(&clock::format(point_ms))));
        }
        names.end(&acme, EndCause::Replaced, 119).await;
        assert_eq!(plan(&names).await, Ok(1));
    }
}
