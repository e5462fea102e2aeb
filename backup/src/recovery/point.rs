//! Checks that a recovery point has the records that a restore or an export is meant to return.

use kvfleet_api::backup::REVISION_GAP;

use super::backup::{Backup, replaced};
use crate::{
    catalog::{Chain, TenantCopy, TimelineIndex},
    clock,
    error::{Error, Reason, Result},
    repository::names::EndCause,
};

/// Only a restore raises a revision this far above those of the backup. It may not have listed the newest ones.
const RESTORE_STEP: u64 = REVISION_GAP / 2;

impl Backup {
    /// Selects the chain of a tenant that the user has named, which may be deleted.
    pub fn named_chain(&self, name: &str, time_ms: Option<u64>) -> Result<Chain<'_>> {
        let chain = self.catalog.select(name, time_ms)?;
        match self.end_of(&chain, time_ms) {
            Some(EndCause::Replaced) => Err(replaced(name, chain.point_ms())),
            _ => Ok(chain),
        }
    }

    /// Fails if the user must choose a history.
    pub fn check_history(&self) -> Result<()> {
        self.ambiguity.clone().map_or(Ok(()), Err)
    }

    /// Fails if two clusters have written the chain's increments, or another shard may have served the tenant.
    pub fn check_conflicts(&self, chain: &Chain<'_>) -> Result<()> {
        self.check_second_copy(chain)?;
        let mut times = self.conflicts.get(chain.timeline()).into_iter().flatten();
        let Some(period) = times.find(|period| *period.start() <= chain.point_ms() && chain.completed.time_ms <= *period.end()) else {
            return Ok(());
        };
        let timeline = chain.timeline();
        let time = clock::format(*period.start());
        let message = format!(
            "two copies of the cluster wrote to the timeline {timeline} at {time}; choose a --time before the copy started, and give each \
             agent its own --writer"
        );
        Err(Error::new(Reason::AmbiguousSource, message))
    }

    fn check_second_copy(&self, chain: &Chain<'_>) -> Result<()> {
        let name = &chain.tenant.name;
        let copies = self.catalog.copies(name);
        let own = copies.get(chain.timeline(), chain.tenant);
        let Some((own, rival)) = own.and_then(|own| Some((own, copies.rival(own, chain.point_ms())?))) else {
            return Ok(());
        };
        let describe = |copy: &TenantCopy<'_>| {
            let shard = copy.shard();
            let directory = copy.index.timeline.directory();
            let is_unique = own.index.timeline.directory() != rival.index.timeline.directory();
            let value = if is_unique { directory } else { format!("{shard}-{directory}") };
            let arrival = copy
                .tenant
                .arrived_ms
                .map(|at_ms| format!("moved there at {}, ", clock::format(at_ms)));
            let arrival = arrival.unwrap_or_default();
            let last = clock::format(copy.last_ms);
            format!("--writer {value} for shard {shard} ({arrival}seen at {last})")
        };
        let choices = [own, rival].map(describe).join(" or ");
        let message = format!(
            "two shards had the tenant {name:?}, and the backup cannot tell which one served it; choose {choices}. In a KvRestore, set \
             from.writer"
        );
        Err(Error::new(Reason::AmbiguousSource, message))
    }

    /// Warns if the tenant was on another shard at the requested time.
    fn warn_of_move(&self, chain: &Chain<'_>, time_ms: Option<u64>) {
        let name = &chain.tenant.name;
        let point = clock::format(chain.point_ms());
        let copies = self.catalog.copies(name);
        let own = copies.get(chain.timeline(), chain.tenant);
        let later = copies.iter().find(|other| {
            let existed = other.until_ms() >= chain.point_ms() && time_ms.is_none_or(|time_ms| other.from_ms <= time_ms);
            existed && own.is_some_and(|own| other.is_later_than(own))
        });
        if let Some(shard) = later.filter(|later| later.from_ms < chain.point_ms()).map(TenantCopy::shard) {
            self.source.findings.warn(format!(
                "the chosen copy of the tenant {name:?} is outdated, because the tenant had moved to shard {shard}"
            ));
        } else if later.is_some() || self.end_of(chain, time_ms) == Some(EndCause::Moved) {
            self.source.findings.warn(format!(
                "the tenant {name:?} had moved, and had no recovery point on its new shard yet; its writes after {point} are missing"
            ));
        }
    }

    pub fn check_point(&self, chain: &Chain<'_>, time_ms: Option<u64>) -> Result<()> {
        self.check_conflicts(chain)?;
        let findings = &self.source.findings;
        self.warn_of_move(chain, time_ms);
        let Some(time_ms) = time_ms else {
            if let Some(lag) = self.describe_lag(chain) {
                findings.warn(format!("{lag}; the tenant's later writes are missing"));
            }
            let warn = |message| findings.warn(message);
            self.check_lost_arrival(chain, warn)?;
            return self.check_loss(chain, warn);
        };
        let offset_ms = chain.index.clock_offset_ms(chain.point_ms());
        let shard = chain.timeline().shard;
        if offset_ms != 0 {
            let offset = clock::describe_offset(offset_ms);
            let corrected = clock::format(time_ms.saturating_sub_signed(offset_ms));
            findings.warn(format!(
                "the time of shard {shard}, which dates its recovery points, was {offset}; if the requested time is by that clock, use \
                 --time {corrected} (time in a KvRestore)"
            ));
        }
        Ok(())
    }

    /// Whether the chain follows a loss of data, and the backup does not prove that this tenant was restored since.
    pub fn may_be_lost(&self, chain: &Chain<'_>) -> bool {
        let mut has_warning = false;
        self.check_lost_arrival(chain, |_| has_warning = true).is_err()
            || self.check_loss(chain, |_| has_warning = true).is_err()
            || has_warning
    }

    /// Fails if a shard has lost whole tenants, which a restore of all tenants would omit, and none has been restored since.
    pub fn check_lost_tenants(&self) -> Result<()> {
        let existing = self.catalog.names_at(None);
        for (before, after) in self.losses() {
            let is_lost = |name: &&str| {
                let ends = before
                    .tenants
                    .iter()
                    .filter(|(key, tenant)| key.name == *name && !tenant.has_moved())
                    .filter_map(|(_, tenant)| tenant.end);
                !existing.contains(name) && ends.map(|(_, end)| end.time_ms).max() > before.last_point_ms(None)
            };
            let missing = before.tenants.iter().filter(|(key, _)| is_lost(&key.name.as_str()));
            let mut points = missing.filter_map(|(key, tenant)| {
                if tenant.has_copy() {
                    Some((&key.name, before.last_point_ms(None)?))
                } else {
                    Some((&key.name, self.catalog.copies(&key.name).awaiting_copy()?.last_ms))
                }
            });
            if let Some((name, point_ms)) = points.next() {
                let error = lost(name, &[point_ms], after.last_point_ms(None).unwrap_or_default());
                if after.newest_revision() < before.newest_revision() + RESTORE_STEP {
                    return Err(error);
                }
                self.source.findings.warn(format!("the tenant {name:?} is left out: {error}"));
            }
        }
        Ok(())
    }

    /// Fails if the chain is that of a new tenant, which took the name of one that was lost between a move and its next full copy.
    fn check_lost_arrival(&self, chain: &Chain<'_>, warn: impl FnOnce(String)) -> Result<()> {
        let name = &chain.tenant.name;
        let copies = self.catalog.copies(name);
        let Some(own) = copies.get(chain.timeline(), chain.tenant) else {
            return Ok(());
        };
        let (first, others) = copies.before_moves_of(own);
        let Some(source) = others.awaiting_copy() else { return Ok(()) };
        if first.tenant.has_arrived() || own.tenant.left.is_some() || first.last_ms.min(chain.point_ms()) <= source.last_ms {
            return Ok(());
        }
        let error = lost(name, &[source.last_ms], chain.point_ms());
        let timelines = self.catalog.timelines.iter();
        let earlier = timelines
            .flat_map(TimelineIndex::points)
            .filter(|point| point.id.read_at_ms <= source.last_ms);
        let revisions = earlier
            .map(|point| point.id.to.revision)
            .chain(source.tenant.left.map(|left| left.position.revision));
        let restored_from = revisions.max().unwrap_or_default() + RESTORE_STEP;
        if own.tenant.fulls.keys().any(|full| full.from.revision < restored_from) {
            return Err(error);
        }
        // Only a restore in place leaves this marker. Any other may have been that of another tenant.
        if own.tenant.origin.is_none() {
            warn(error.message);
        }
        Ok(())
    }

    /// Fails while the backup has records of the tenant from before a loss, unless the tenant has been restored since.
    fn check_loss(&self, chain: &Chain<'_>, warn: impl FnOnce(String)) -> Result<()> {
        let name = &chain.tenant.name;
        let had_tenant = |index: &TimelineIndex| {
            let directories = index.tenants.iter().filter(|(key, _)| key.name == *name).map(|(_, tenant)| tenant);
            let end = directories.clone().next_back().and_then(|tenant| tenant.end);
            let was_deleted = matches!(end, Some((EndCause::Deleted, end)) if Some(end.time_ms) <= index.last_point_ms(None));
            let has_moved = matches!(end, Some((EndCause::Moved, _)));
            !was_deleted && !has_moved && directories.into_iter().any(|tenant| tenant.has_copy())
        };
        let earlier = self
            .catalog
            .timelines
            .iter()
            .filter(|before| chain.index.follows(before) && had_tenant(before));
        // A tenant that is created again may be placed in another shard.
        let moved = self
            .losses()
            .map(|(before, _)| before)
            .filter(|before| before.timeline.shard != chain.timeline().shard && had_tenant(before));
        let mut losses: Vec<_> = earlier.chain(moved).collect();
        losses.sort_by_key(|before| before.timeline.started_ms);
        let Some(before) = losses.last() else { return Ok(()) };
        let times: Vec<_> = losses.iter().filter_map(|before| before.last_point_ms(None)).collect();
        let first_copy = chain.index.tenants.get(chain.tenant).and_then(|tenant| tenant.fulls.keys().next());
        let follows_restore = first_copy.is_some_and(|full| full.from.revision >= before.newest_revision() + RESTORE_STEP);
        if !follows_restore {
            return Err(lost(name, &times, chain.point_ms()));
        }
        // Without an earlier storage id in this timeline, the restore may have been that of another tenant.
        if chain.index.tenants.keys().all(|key| key.name != *name || key == chain.tenant) {
            warn(lost(name, &times, chain.point_ms()).message);
        }
        Ok(())
    }

    fn losses(&self) -> impl Iterator<Item = (&TimelineIndex, &TimelineIndex)> {
        let all = &self.catalog.timelines;
        all.iter()
            .filter_map(|before| Some((before, all.iter().rfind(|after| after.follows(before))?)))
    }
}

/// `points_ms` has the last recovery point before each loss.
fn lost(tenant: &str, points_ms: &[u64], newest_ms: u64) -> Error {
    let times: Vec<_> = points_ms.iter().copied().map(clock::format).collect();
    let times = times.join(" or --time ");
    let newest = clock::format(newest_ms);
    let message = format!(
        "the shard of the tenant {tenant:?} has lost data, and its backup has continued; choose --time {times} (time in a KvRestore) for \
         the last recovery point before a loss, or --time {newest} for the newest. Name the affected tenants, or all return to that time"
    );
    Error::new(Reason::PointNotCovered, message)
}
