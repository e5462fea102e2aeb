//! The last observations of the backup and the shards, and the state of each tenant.

use std::{
    collections::BTreeMap,
    ops::RangeInclusive,
    time::{Duration, Instant},
};

use kvfleet_api::backup::{Promotion, TenantDetails, TenantSummary};

use super::{
    freshness::FreshPoints,
    inventory::{Inventory, Newest},
    stage::{SourcePoint, Stage},
};
use crate::{
    catalog::{MAX_POINT_AGE_MS, TimelineIndex},
    error::{Error, Reason, Result},
    repository::names::{IncrementId, Timeline},
};

/// A forced promotion goes on without the backup after this long.
pub(super) const FORCE_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Mode {
    /// Load all tenants, and keep applying their changes. They are not served
    #[default]
    Follow,
    /// Follow until the primary is read-only, and then serve the tenants. No write is lost
    Promote,
    /// Serve the tenants now. Writes that are not in the backup are lost
    Force,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) mode: Mode,
    pub(super) tenants: BTreeMap<String, Tenant>,
    pub(super) inventory: Option<Inventory>,
    /// The number of inventories that were read.
    pub(super) inventories: u64,
    /// The time since which a new inventory is needed.
    pub(super) inventory_requested: Option<Instant>,
    pub(super) inventory_error: Option<Error>,
    /// The last time at which an increment had a tenant that the inventory lacked.
    pub(super) unknown_tenant_seen: Option<Instant>,
    /// The timelines of the inventory, with the increments that were listed since.
    pub(super) timelines: BTreeMap<Timeline, FollowedTimeline>,
    /// Whether a forced promotion has stopped reading the backup.
    pub(super) is_source_abandoned: bool,
    pub(super) shards: BTreeMap<u32, TargetShard>,
    /// `None` until every shard has been tried once. An error means that `shards` may lack some.
    pub(super) discovery: Option<Result<()>>,
    /// The recovery points since the last obstacle to a planned promotion.
    pub(super) fresh: Option<FreshPoints>,
    /// The time at which every shard of the primary had such a point.
    pub(super) ready_since: Option<Instant>,
    /// Whether a planned promotion may commit.
    pub(super) is_promoting: bool,
    /// Whether any tenant is committed.
    pub(super) has_promoted: bool,
}

pub(super) struct FollowedTimeline {
    pub(super) index: TimelineIndex,
    /// See [`TimelineIndex::conflicts`].
    pub(super) conflicts: Vec<RangeInclusive<u64>>,
    pub(super) error: Option<Error>,
}

#[derive(Default)]
pub(super) struct TargetShard {
    /// The start of the last successful read.
    pub(super) read: Option<Instant>,
    pub(super) error: Option<Error>,
    pub(super) served: BTreeMap<String, TenantSummary>,
    pub(super) details: BTreeMap<String, TenantDetails>,
    /// The lead of the shard's clock over that of this process, or 0.
    pub(super) clock_lead_ms: u64,
}

#[derive(Default)]
pub(super) struct Tenant {
    pub(super) stage: Option<Stage>,
    pub(super) promoted: Option<Promotion>,
    /// The shard and the size of its last load.
    pub(super) placed: Option<(u32, u64)>,
    /// Whether a job has the tenant. Only that job changes its stage.
    pub(super) is_busy: bool,
    /// The end of its last job. An earlier read of the shard is outdated.
    pub(super) released: Option<Instant>,
    pub(super) failed: Option<Failed>,
    /// An increment that the stage needs and cannot get.
    pub(super) unreadable: Option<(IncrementId, Failed)>,
    pub(super) failed_verification: Option<Failed>,
    /// Whether a promotion has stopped loading the tenant.
    pub(super) is_settled: bool,
    /// Whether its commit was refused, because its recovery point is ahead of the shard's time.
    pub(super) is_early: bool,
}

/// Consecutive failures of a step.
pub(super) struct Failed {
    pub(super) error: Error,
    pub(super) count: u32,
    pub(super) first: Instant,
    pub(super) last: Instant,
}

impl Failed {
    pub(super) fn after(previous: Option<Failed>, error: Error) -> Self {
        let last = Instant::now();
        let previous = previous.filter(|previous| previous.error.reason == error.reason);
        let (count, first) = previous.map_or((1, last), |previous| (previous.count.saturating_add(1), previous.first));
        Failed { error, count, first, last }
    }

    pub(super) fn is_retry_due(&self) -> bool {
        let limit_seconds = if self.error.reason.is_transient() { 5 } else { 60 };
        self.last.elapsed() >= Duration::from_secs(self.count.min(limit_seconds).into())
    }

    /// Whether a forced promotion stops trying. It cannot do without the standby's shard.
    pub(super) fn is_final(&self) -> bool {
        let reason = self.error.reason;
        reason != Reason::ClusterUnavailable && (!reason.is_transient() || self.last - self.first >= FORCE_TIMEOUT)
    }
}

impl Tenant {
    /// Keeps the result of a verification that the shard does not have yet.
    pub(super) fn set_stage(&mut self, mut stage: Stage) {
        match self.stage.take().filter(|old| old.id() == stage.id()) {
            Some(old) => {
                stage.note.verified_ms = stage.note.verified_ms.max(old.note.verified_ms);
                stage.note.differs |= old.note.differs;
            }
            None => {
                self.unreadable = None;
                self.failed_verification = None;
            }
        }
        let point = stage.point();
        self.unreadable
            .take_if(|(id, _)| (point.position, point.time_ms) >= (id.to, id.read_at_ms));
        self.stage = Some(stage);
    }
}

impl State {
    /// Iterates over the tenants that are not promoted.
    pub(super) fn pending(&self) -> impl Iterator<Item = (&String, &Tenant)> {
        self.tenants.iter().filter(|(_, tenant)| tenant.promoted.is_none())
    }

    pub(super) fn stages(&self) -> impl Iterator<Item = &Stage> {
        self.tenants.values().filter_map(|tenant| tenant.stage.as_ref())
    }

    pub(super) fn newest(&self, name: &str) -> Option<&Result<Newest>> {
        let found = self.inventory.as_ref()?.tenants.get(name)?;
        match (found, self.tenants.get(name).and_then(|tenant| tenant.stage.as_ref())) {
            (
                Ok(Newest {
                    doubt: Some(doubt), point, ..
                }),
                Some(stage),
            ) if stage.point().timeline != point.timeline => Some(doubt),
            _ => Some(found),
        }
    }

    pub(super) fn request_inventory(&mut self) {
        self.inventory_requested.get_or_insert_with(Instant::now);
    }

    pub(super) fn has_inventory_since(&self, time: Option<Instant>) -> bool {
        self.inventory.as_ref().is_some_and(|inventory| Some(inventory.started) >= time)
    }

    /// Whether a shard responds, and was read after `time`.
    pub(super) fn knows_shard(&self, shard: u32, time: Option<Instant>) -> bool {
        self.shards
            .get(&shard)
            .is_some_and(|shard| shard.error.is_none() && shard.read > time)
    }

    pub(super) fn knows_all_shards(&self, time: Option<Instant>) -> bool {
        self.discovery == Some(Ok(())) && self.shards.keys().all(|shard| self.knows_shard(*shard, time))
    }

    /// Whether `tenants` lacks none.
    pub(super) fn is_listed(&self) -> bool {
        let are_named = self.inventory.as_ref().is_some_and(|inventory| inventory.unnamed == 0);
        are_named && self.has_inventory_since(self.unknown_tenant_seen) && self.knows_all_shards(None)
    }

    /// Returns the tenant of this name that the standby serves, and its shard.
    pub(super) fn served(&self, name: &str) -> Option<(u32, &TenantSummary)> {
        self.shards
            .iter()
            .find_map(|(number, shard)| Some((*number, shard.served.get(name)?)))
    }

    /// Returns the reason why a served tenant prevents the promotion of this name.
    pub(super) fn conflict(&self, name: &str) -> Option<Error> {
        let (shard, TenantSummary { owner, keys, .. }) = self.served(name)?;
        let stage = self.tenants.get(name)?.stage.as_ref();
        // A move or a restore gives a promoted tenant a new storage id, so its commit is no longer listed. It may be empty on purpose.
        let details = self.shards.get(&shard)?.details.get(name);
        let is_replaced =
            |details: &TenantDetails| details.restored_point_ms.is_some() || details.origin.is_some_and(|origin| origin.moves > 0);
        if stage.is_none() && details.is_some_and(is_replaced) {
            let message = format!(
                "the standby already serves a tenant {name:?} that was moved or restored; if it was promoted earlier, it needs no further \
                 promotion. For a new standby, use an empty cluster"
            );
            return Some(Error::new(Reason::TenantNotEmpty, message));
        }
        let (reason, problem) = if stage.is_some_and(|stage| *owner != stage.note.settings.owner) {
            (Reason::OtherOwner, format!("of the owner {owner}"))
        } else if *keys > 0 {
            (Reason::TenantNotEmpty, format!("with {keys} records"))
        } else {
            let stage = stage.filter(|stage| stage.shard != shard)?;
            (
                Reason::TenantNotEmpty,
                format!("in shard {shard}, but has loaded it into shard {}", stage.shard),
            )
        };
        Some(Error::new(
            reason,
            format!("the standby already serves a tenant {name:?} {problem}; use an empty cluster, or delete that tenant"),
        ))
    }

    /// Whether the tenant's records continue in another directory than that of `own`. Two agents may back up one cluster, and the standby
    /// stays with one of them while that keeps up.
    pub(super) fn is_superseded(&self, own: &SourcePoint, newest: &SourcePoint) -> bool {
        let is_second_writer =
            (own.timeline.shard, own.id) == (newest.timeline.shard, newest.id) && own.timeline.writer != newest.timeline.writer;
        let last_ms = self
            .timelines
            .get(&own.timeline)
            .and_then(|timeline| timeline.index.last_point_ms(None));
        !(own.has_directory_of(newest) || (is_second_writer && last_ms >= Some(newest.time_ms.saturating_sub(MAX_POINT_AGE_MS))))
    }

    /// Returns the tenant's newest point in the inventory, if the stage can follow to the tenant's present records.
    pub(super) fn followed_point(&self, stage: &Stage) -> Option<&SourcePoint> {
        let newest = self.newest(&stage.stored.tenant)?.as_ref().ok()?;
        (!newest.has_moved && !self.is_superseded(stage.point(), &newest.point)).then_some(&newest.point)
    }

    /// Iterates over the problems that may affect any tenant.
    pub(super) fn problems(&self) -> impl Iterator<Item = &Error> {
        let discovery = self.discovery.iter().filter_map(|result| result.as_ref().err());
        discovery
            .chain(self.shards.values().flat_map(|shard| &shard.error))
            .chain(&self.inventory_error)
            .chain(self.timelines.values().flat_map(|timeline| &timeline.error))
            .chain(self.inventory.iter().flat_map(|inventory| &inventory.problems))
    }
}
