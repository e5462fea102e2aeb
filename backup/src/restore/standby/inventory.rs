//! The tenants of the backup, and the recovery points that an ordinary restore would choose for them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Instant,
};

use kvfleet_api::backup::Position;

use super::stage::SourcePoint;
use crate::{
    catalog::{MAX_POINT_AGE_MS, Scope, TenantCopy},
    clock,
    error::{Error, Reason, Result},
    merge::Source,
    recovery::{Availability, Backup, Selection},
    repository::{Note, names::EndCause},
};

pub(super) struct Inventory {
    pub(super) started: Instant,
    pub(super) backup: Arc<Backup>,
    /// [`Reason::NoBackup`] means that the tenant's full copy is still to come.
    pub(super) tenants: BTreeMap<String, Result<Newest>>,
    /// The number of the primary's shards.
    pub(super) shards: u32,
    /// The storage ids that each shard's newest point lists.
    pub(super) ids: BTreeMap<u32, BTreeSet<u32>>,
    /// The number of those whose full copy has not started, so that their names are unknown.
    pub(super) unnamed: usize,
    /// The reasons why tenants may be missing.
    pub(super) problems: Vec<Error>,
}

pub(super) struct Newest {
    pub(super) point: SourcePoint,
    /// The start of its full copy.
    pub(super) copied: Position,
    /// Whether the tenant has moved since, and has no point on its new shard yet.
    pub(super) has_moved: bool,
    /// Set if it may be a new tenant that has taken the name of a lost one. It then replaces no stage of another timeline.
    pub(super) doubt: Option<Box<Result<Newest>>>,
}

/// Choosing the chains of many tenants takes seconds, in which the other tenants must keep following.
pub(super) async fn in_background<T: Send + 'static>(backup: &Arc<Backup>, work: impl FnOnce(&Backup) -> T + Send + 'static) -> Result<T> {
    let backup = Arc::clone(backup);
    let result = tokio::task::spawn_blocking(move || work(&backup)).await;
    result.map_err(|error| Error::internal(format!("cannot choose the recovery points: {error}")))
}

impl Inventory {
    pub(super) async fn read(source: Source, selection: &Selection, scope: &Scope) -> Result<Self> {
        let started = Instant::now();
        let backup = Arc::new(Box::pin(Backup::open(source, selection, scope)).await?);
        backup.check_history()?;
        let found = backup.inventory(None).await?;
        let names: Vec<_> = found.names.iter().map(|name| (*name).to_owned()).collect();
        let choose = |backup: &Backup| names.into_iter().map(|name| (name.clone(), newest(backup, &name))).collect();
        let mut ids = BTreeMap::<_, BTreeSet<_>>::new();
        for listed in &found.listed {
            ids.entry(listed.index.timeline.shard).or_default().insert(listed.id);
        }
        let lost = backup.check_lost_tenants().err().map(|_| data_loss(&backup, "whole tenants"));
        let shards = count_shards(&backup);
        let silent = silent_shard(&backup, shards, |shard| !ids.contains_key(&shard));
        Ok(Inventory {
            started,
            tenants: in_background(&backup, choose).await?,
            shards,
            ids,
            unnamed: found.listed.iter().filter(|listed| listed.name.is_none()).count(),
            problems: found.unreadable.into_iter().chain(lost).chain(silent).collect(),
            backup: Arc::clone(&backup),
        })
    }

    /// Whether a user has deleted the tenant after this point. A tenant that its shard has lost gets the same marker.
    pub(super) fn is_deleted(&self, name: &str, point: &SourcePoint) -> bool {
        let catalog = &self.backup.catalog;
        let is_deleted = |copy: &TenantCopy<'_>| {
            let Some((EndCause::Deleted, end)) = copy.tenant.end.filter(|(_, end)| end.time_ms >= point.time_ms) else {
                return false;
            };
            let mut later = catalog
                .timelines
                .iter()
                .filter(|index| index.last_point_ms(None) >= Some(end.time_ms));
            later.any(|index| index.timeline == copy.index.timeline || (!index.follows(copy.index) && copy.index.is_taken_over_by(index)))
        };
        match self.tenants.get(name) {
            Some(Ok(newest)) if newest.point.has_directory_of(point) => false,
            Some(_) => catalog.copies(name).get(&point.timeline, &point.key(name)).is_some_and(is_deleted),
            None => catalog.copies(name).iter().any(is_deleted),
        }
    }
}

/// Returns the shards that have a recovery point of the last 2 minutes, at or after `since_ms`.
fn active_shards(backup: &Backup, since_ms: u64) -> BTreeSet<u32> {
    let oldest_ms = Some(clock::now_ms().saturating_sub(MAX_POINT_AGE_MS).max(since_ms));
    let active = backup
        .catalog
        .timelines
        .iter()
        .filter(|index| index.last_point_ms(None) >= oldest_ms);
    active.map(|index| index.timeline.shard).collect()
}

/// Counts the shards that the agent has recorded, and those that were active since. An agent of release 0.5.0 records none.
fn count_shards(backup: &Backup) -> u32 {
    let first = backup.catalog.timelines.iter().filter(|index| index.timeline.shard == 0);
    let newest = first.max_by_key(|index| index.last_point_ms(None));
    let (at_ms, recorded) = newest.and_then(|index| Note::last_shards(&index.notes)).unwrap_or((0, 1));
    active_shards(backup, at_ms).last().map_or(recorded, |last| recorded.max(last + 1))
}

/// Finds an empty shard whose backup has stopped. No tenant's lag shows that, and the shard may have got a tenant since.
fn silent_shard(backup: &Backup, shards: u32, is_empty: impl Fn(u32) -> bool) -> Option<Error> {
    let active = active_shards(backup, 0);
    let shard = (0..shards).find(|shard| is_empty(*shard) && !active.contains(shard))?;
    let message = format!("shard {shard} of the primary has no recovery point of the last 2 minutes; check the primary's backup");
    Some(Error::new(Reason::NoBackup, message))
}

fn newest(backup: &Backup, name: &str) -> Result<Newest> {
    let chain = match backup.availability(name, None)? {
        Availability::Recoverable(chain) => chain,
        Availability::TooNew(_) => {
            return Err(Error::new(
                Reason::NoBackup,
                format!("the full copy of the tenant {name:?} is not complete yet"),
            ));
        }
    };
    backup.check_point(&chain, None).map_err(|error| match error.reason {
        Reason::PointNotCovered => data_loss(backup, &format!("data of the tenant {name:?}")),
        _ => error,
    })?;
    Ok(Newest {
        point: SourcePoint::of(&chain),
        copied: chain.full.from,
        has_moved: chain.has_moved(),
        doubt: backup
            .may_be_lost(&chain)
            .then(|| Box::new(Err(data_loss(backup, &format!("data, possibly of the tenant {name:?}"))))),
    })
}

/// The error of an ordinary restore advises `--time`, which a standby lacks.
fn data_loss(backup: &Backup, lost: &str) -> Error {
    let catalog = &backup.catalog;
    let after_loss = catalog
        .current_timelines(None)
        .filter(|index| catalog.timelines.iter().any(|before| index.follows(before)));
    let names: Vec<_> = after_loss
        .map(|index| format!("{}-{}", index.timeline.shard, index.timeline.directory()))
        .collect();
    let accept = (!names.is_empty()).then(|| format!(", or accept the loss with --writer {} (from.writer)", names.join(",")));
    let message = format!(
        "the primary has lost {lost}, and the standby keeps what it had loaded; restore each lost tenant into an existing one on the \
         primary, or force a promotion{}",
        accept.unwrap_or_default()
    );
    Error::new(Reason::PointNotCovered, message)
}
