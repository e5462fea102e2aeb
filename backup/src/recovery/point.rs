//! Checks that a recovery point has the records that a restore or an export is meant to return.

use kvfleet_api::backup::REVISION_GAP;

use super::backup::{Backup, replaced};
use crate::{
    catalog::{Chain, TimelineIndex},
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

    /// Fails if two clusters have written the chain's increments.
    pub fn check_conflicts(&self, chain: &Chain<'_>) -> Result<()> {
        let mut times = self.conflicts.get(chain.timeline()).into_iter().flatten();
        let Some(period) = times.find(|period| *period.start() <= chain.point_ms() && chain.completed.time_ms <= *period.end()) else {
            return Ok(());
        };
        let (timeline, time) = (chain.timeline(), clock::format(*period.start()));
        let message = format!(
            "two copies of the cluster wrote to the timeline {timeline} at {time}; choose a --time before the copy started, and give each \
             agent its own --writer"
        );
        Err(Error::new(Reason::AmbiguousSource, message))
    }

    pub fn check_point(&self, chain: &Chain<'_>, time_ms: Option<u64>) -> Result<()> {
        self.check_conflicts(chain)?;
        let findings = &self.source.findings;
        if self.end_of(chain, time_ms) == Some(EndCause::Moved) {
            let (name, point) = (&chain.tenant.name, clock::format(chain.point_ms()));
            findings.warn(format!(
                "the tenant {name:?} had moved, and had no recovery point on its new shard yet; its writes after {point} are missing"
            ));
        }
        let Some(time_ms) = time_ms else {
            if let Some(lag) = self.describe_lag(chain) {
                findings.warn(format!("{lag}; the tenant's later writes are missing"));
            }
            return self.check_loss(chain);
        };
        let (offset_ms, shard) = (chain.index.clock_offset_ms(chain.point_ms()), chain.timeline().shard);
        if offset_ms != 0 {
            let (offset, corrected) = (
                clock::describe_offset(offset_ms),
                clock::format(time_ms.saturating_sub_signed(offset_ms)),
            );
            findings.warn(format!(
                "the time of shard {shard}, which dates its recovery points, was {offset}; if the requested time is by that clock, use \
                 --time {corrected} (time in a KvRestore)"
            ));
        }
        Ok(())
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
            let copied = before.tenants.iter().filter(|(_, tenant)| tenant.has_copy());
            if let Some(name) = copied.map(|(key, _)| key.name.as_str()).find(is_lost) {
                let error = lost(name, &[before], after.last_point_ms(None).unwrap_or_default());
                if after.newest_revision() < before.newest_revision() + RESTORE_STEP {
                    return Err(error);
                }
                self.source.findings.warn(format!("the tenant {name:?} is left out: {error}"));
            }
        }
        Ok(())
    }

    /// Fails while the backup has records of the tenant from before a loss, unless the tenant has been restored since.
    fn check_loss(&self, chain: &Chain<'_>) -> Result<()> {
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
        let first_copy = chain.index.tenants.get(chain.tenant).and_then(|tenant| tenant.fulls.keys().next());
        let follows_restore = first_copy.is_some_and(|full| full.from.revision >= before.newest_revision() + RESTORE_STEP);
        if !follows_restore {
            return Err(lost(name, &losses, chain.point_ms()));
        }
        // Without an earlier storage id in this timeline, the restore may have been that of another tenant.
        if chain.index.tenants.keys().all(|key| key.name != *name || key == chain.tenant) {
            self.source.findings.warn(lost(name, &losses, chain.point_ms()).message);
        }
        Ok(())
    }

    fn losses(&self) -> impl Iterator<Item = (&TimelineIndex, &TimelineIndex)> {
        let all = &self.catalog.timelines;
        all.iter()
            .filter_map(|before| Some((before, all.iter().rfind(|after| after.follows(before))?)))
    }
}

fn lost(tenant: &str, losses: &[&TimelineIndex], newest_ms: u64) -> Error {
    let times: Vec<_> = losses
        .iter()
        .filter_map(|before| before.last_point_ms(None))
        .map(clock::format)
        .collect();
    let (times, newest) = (times.join(" or --time "), clock::format(newest_ms));
    let message = format!(
        "the shard of the tenant {tenant:?} has lost data, and its backup has continued; choose --time {times} (time in a KvRestore) for \
         the last recovery point before a loss, or --time {newest} for the newest. Name the affected tenants, or all return to that time"
    );
    Error::new(Reason::PointNotCovered, message)
}
