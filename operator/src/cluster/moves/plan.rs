//! Decides the phase and the next step of each move, and which shards are empty, without I/O.
//!
//! The shards' logs are the source of truth. Status adds only the intent to begin or to cancel, and is written before the steps are sent.

use std::collections::{BTreeMap, BTreeSet};

use kvfleet_api::moves::{Arrival, Left, MoveRequest, MoveState, MoveStep, ShardMoves};
use kvfleet_crds::cluster::{MovePhase, MoveStatus};

use super::{
    backups::BackupView,
    input::{Blocker, Commit, MoveInput, MoveKey, has_lingered, key_of},
};
use crate::cluster::placement::{PlannedMove, ShardTenants, TenantSize, plan_moves};

/// The length of `status.moves`. Finishing moves are omitted first: their sources report them, so they delay no other move.
const MAX_LISTED: usize = 100;
/// The number of moves that the Job can work on until the next plan.
const MAX_QUEUED: usize = 50;
/// Entries that only pinned tenants get. A pin may free the space that all other moves wait for.
const RESERVED_FOR_PINS: usize = 10;
const BACKUP_PENDING: &str = "BackupPending";

#[derive(Debug, Default)]
pub struct MovePlan {
    /// The next `status.moves`.
    pub listed: Vec<MoveStatus>,
    /// The requests, each with its shard.
    pub steps: Vec<(u32, MoveRequest)>,
    /// The recorded moves whose phase has changed.
    pub changed: Vec<MoveStatus>,
    /// The number of moves that have no entry yet. `None` unless the tenants were listed.
    pub waiting: Option<usize>,
    /// The surplus shards that nothing depends on, with the shard time of their reports.
    pub empty: BTreeMap<u32, u64>,
}

/// A move with its next step.
struct Move {
    entry: MoveStatus,
    step: Option<MoveStep>,
}

impl Move {
    fn new(mut entry: MoveStatus, phase: MovePhase, blocker: Option<Blocker>) -> Self {
        entry.phase = phase;
        (entry.reason, entry.message) = blocker.map(|blocker| (blocker.reason, blocker.message)).unzip();
        Move { entry, step: None }
    }

    fn source_lost(entry: MoveStatus) -> Self {
        let MoveStatus { from, to, phase, .. } = entry;
        let message = format!(
            "shard {from} has lost the move, so the complete copy on shard {to} is kept: commit or drop it, as \
             docs/operations/moves.md describes"
        );
        Move::new(entry, phase, Some(Blocker::new(MoveStatus::SOURCE_LOST, message)))
    }

    fn request(&self) -> Option<(u32, MoveRequest)> {
        let step = self.step?;
        let (tenant, id) = key_of(&self.entry);
        let is_for_target = matches!(step, MoveStep::Commit(_) | MoveStep::Drop);
        Some((
            if is_for_target { self.entry.to } else { self.entry.from },
            MoveRequest { id, tenant, step },
        ))
    }
}

/// A move as status and its two shards have it.
#[derive(Default)]
struct Found<'a> {
    entry: MoveStatus,
    source: Option<&'a MoveState>,
    stage: Option<&'a MoveState>,
}

pub fn plan(input: &MoveInput) -> MovePlan {
    let mut moves: Vec<Move> = input.find().into_values().filter_map(|found| input.advance(found)).collect();
    let waiting = input.reports.tenants.as_ref().map(|tenants| input.add_new(tenants, &mut moves));
    moves.sort_by_cached_key(|Move { entry, .. }| {
        let is_pinned = input.spec.tenancy.pinned_shard(&entry.tenant).is_some();
        (entry.phase == MovePhase::Finishing, !is_pinned, key_of(entry))
    });
    let entries = || moves.iter().map(|one| &one.entry);
    let has_changed = |new: &&MoveStatus| {
        input
            .recorded
            .iter()
            .any(|old| old.tenant == new.tenant && old.id == new.id && old.phase != new.phase)
    };
    let needs_no_entry = |one: &&Move| matches!(one.step, Some(MoveStep::Commit(_) | MoveStep::Finish));
    let unlisted = moves.iter().skip(MAX_LISTED).filter(needs_no_entry);
    MovePlan {
        listed: entries().take(MAX_LISTED).cloned().collect(),
        steps: moves.iter().take(MAX_LISTED).chain(unlisted).filter_map(Move::request).collect(),
        changed: entries().filter(has_changed).cloned().collect(),
        waiting,
        empty: input.empty_shards(&moves),
    }
}

impl MoveInput<'_> {
    /// Joins status and the reports. A departure or a stage that status does not list is adopted.
    fn find(&self) -> BTreeMap<MoveKey, Found<'_>> {
        let new = |entry| Found { entry, ..Found::default() };
        let mut all: BTreeMap<_, _> = self.recorded.iter().map(|entry| (key_of(entry), new(entry.clone()))).collect();
        for report in self.reports.shards.iter().flat_map(|shard| &shard.report) {
            for state in &report.moves {
                let (from, to) = match (&state.departure, state.arrival) {
                    (Some(departure), _) => (report.shard, departure.to),
                    (None, Some(arrival)) => (arrival.from, report.shard),
                    (None, None) => continue,
                };
                let adopted = MoveStatus {
                    id: state.id.clone(),
                    tenant: state.tenant.clone(),
                    phase: MovePhase::Copying,
                    ..MoveStatus::default()
                };
                let found = all.entry(key_of(&adopted)).or_insert_with(|| new(adopted));
                found.entry.from = from;
                found.entry.to = to;
                match state.departure {
                    Some(_) => found.source = Some(state),
                    None => found.stage = Some(state),
                }
            }
        }
        all
    }

    /// Returns `None` if the move has ended, or has not begun and is planned again.
    fn advance(&self, Found { mut entry, source, stage }: Found) -> Option<Move> {
        if entry.phase == MovePhase::Pending {
            if source.or(stage).is_none() {
                return self.reports.tenants.is_none().then_some(Move { entry, step: None });
            }
            entry.phase = MovePhase::Copying;
        }
        if entry.bytes == 0 {
            entry.bytes = source.map_or(0, |source| source.bytes);
        }
        entry.copied_bytes = stage.map_or(entry.copied_bytes, |stage| stage.bytes.min(entry.bytes));
        let phase = entry.phase;
        let arrival = stage.and_then(|stage| stage.arrival);
        let report = match self.reports.of(entry.from) {
            Ok(report) => report,
            Err(blocker) => return Some(Move::new(entry, phase, Some(blocker))),
        };
        match (
            source.and_then(|source| source.departure.as_ref()).map(|departure| departure.left),
            arrival,
        ) {
            (Some(Some(left)), _) => Some(self.after_leave(entry, report, left, arrival)),
            (Some(None), _) => Some(self.before_leave(entry, arrival)),
            (None, Some(arrival)) => Some(self.without_departure(entry, arrival)),
            // A target that has not reported may have a stage.
            (None, None) => {
                let blocker = self.reports.shards.get(entry.to as usize)?.report.as_ref().err()?;
                Some(Move::new(entry, phase, Some(blocker.clone())))
            }
        }
    }

    fn before_leave(&self, entry: MoveStatus, arrival: Option<Arrival>) -> Move {
        let blocker = self.copy_blocker(&entry);
        let reasons = [entry.reason.as_deref(), blocker.as_ref().map(|blocker| blocker.reason.as_str())];
        let has_regressed = entry.phase == MovePhase::Switching || reasons.contains(&Some(MoveStatus::SOURCE_LOST));
        if has_regressed && entry.phase != MovePhase::Cancelling && arrival.is_some_and(|arrival| arrival.sealed.is_some()) {
            // The stage is newer than the source. Without the departure, the Job cannot replace it.
            return Move {
                step: Some(MoveStep::Cancel),
                ..Move::source_lost(entry)
            };
        }
        let count = self.spec.shards.unsigned_abs();
        let is_wanted = match self.spec.tenancy.pinned_shard(&entry.tenant) {
            Some(pin) => pin == entry.to,
            None => entry.from >= count && entry.to < count,
        };
        // The Job takes every departure, so only a cancellation holds a queued move back. A started copy outlasts a restart of a voter.
        let is_queued = arrival.is_none() && self.reports.of(entry.to).is_ok();
        let is_held = self.hold.is_some() || (is_queued && self.start_blocker(&entry).is_some());
        if !is_wanted || is_held || entry.phase == MovePhase::Cancelling {
            return self.with_step(entry, MovePhase::Cancelling, MoveStep::Cancel);
        }
        Move::new(entry, MovePhase::Copying, blocker)
    }

    fn after_leave(&self, mut entry: MoveStatus, source: &ShardMoves, left: Left, arrival: Option<Arrival>) -> Move {
        let commit = self.reports.commits.get(&key_of(&entry)).copied();
        if commit.map_or(entry.phase == MovePhase::Finishing, |commit| commit != Commit::Missing) {
            entry.copied_bytes = entry.bytes;
            let pause = if self.spec.maintenance.paused { self.hold.clone() } else { None };
            let is_due = has_lingered(source, left);
            let stale = (is_due && self.reports.has_stale_member).then(|| {
                Blocker::new(
                    "AccessFilesStale",
                    "a member has not loaded the current access.json: check the Secrets and the kubelets",
                )
            });
            let unconfirmed = if commit == Some(Commit::Confirmed) {
                None
            } else {
                self.reports.of(entry.to).err()
            };
            let blocker = pause.or(unconfirmed).or(stale);
            return if blocker.is_none() && commit == Some(Commit::Confirmed) && is_due {
                self.finish(entry)
            } else {
                Move::new(entry, MovePhase::Finishing, blocker)
            };
        }
        // No shard serves the tenant, so no hold applies.
        if arrival.is_some_and(|arrival| arrival.sealed == Some(left.freeze)) {
            return self.with_step(entry, MovePhase::Switching, MoveStep::Commit(left));
        }
        let blocker = self.copy_blocker(&entry);
        Move::new(entry, MovePhase::Switching, blocker)
    }

    /// Deletes the source's rows once every backup has the tenant from its new shard.
    fn finish(&self, entry: MoveStatus) -> Move {
        let Some((backups, holders)) = self.reports.backups.as_ref().zip(self.reports.holders(&entry.tenant)) else {
            let known = entry.reason.as_deref().zip(entry.message.clone());
            let blocker = known.map(|(reason, message)| Blocker::new(reason, message));
            return Move::new(entry, MovePhase::Finishing, blocker);
        };
        let pending: Vec<_> = backups.iter().filter(|backup| !backup.covers(&entry.tenant, &holders)).collect();
        if pending.is_empty() {
            return self.with_step(entry, MovePhase::Finishing, MoveStep::Finish);
        }
        let obstacle = pending.into_iter().find_map(BackupView::obstacle);
        Move::new(
            entry,
            MovePhase::Finishing,
            obstacle.map(|message| Blocker::new(BACKUP_PENDING, message)),
        )
    }

    /// Handles a stage whose source has no such move: it was cancelled, the tenant was deleted, or the source has lost log entries.
    fn without_departure(&self, entry: MoveStatus, arrival: Arrival) -> Move {
        let MoveStatus { from, phase, .. } = entry;
        if arrival.sealed.is_some() {
            let Some(holders) = self.reports.holders(&entry.tenant) else {
                return Move { entry, step: None };
            };
            let has_same_log = self
                .reports
                .shards
                .get(from as usize)
                .is_some_and(|source| entry.id.starts_with(&source.id_prefix));
            let is_redundant = if holders.contains(&from) {
                phase == MovePhase::Cancelling
            } else {
                has_same_log && phase != MovePhase::Switching && !(self.is_claimed)(&entry.tenant)
            };
            if !is_redundant {
                return Move::source_lost(entry);
            }
        }
        // The two reports are not simultaneous, so a second poll must confirm the first.
        match phase {
            MovePhase::Cancelling => self.with_step(entry, phase, MoveStep::Drop),
            _ => Move::new(entry, MovePhase::Cancelling, None),
        }
    }

    /// Adds the moves that the spec asks for, one per tenant at a time. Returns the number of those that must wait for an entry.
    fn add_new(&self, tenants: &[ShardTenants], moves: &mut Vec<Move>) -> usize {
        let busy: BTreeSet<String> = moves.iter().map(|one| one.entry.tenant.clone()).collect();
        let mut projected = tenants.to_vec();
        for ShardTenants { shard, tenants, .. } in &mut projected {
            tenants.retain(|tenant| !busy.contains(&tenant.name));
            for Move { entry, .. } in moves.iter() {
                let destination = if entry.phase == MovePhase::Cancelling {
                    entry.from
                } else {
                    entry.to
                };
                tenants.extend((destination == *shard).then(|| TenantSize {
                    name: entry.tenant.clone(),
                    bytes: entry.bytes,
                }));
            }
        }
        let unfinished = || moves.iter().filter(|one| one.entry.phase != MovePhase::Finishing);
        let mut listed = unfinished().count();
        let mut queued = unfinished().filter(|one| one.entry.reason.is_none()).count();
        let mut waiting = 0;
        for planned in plan_moves(self.spec, &projected) {
            let is_full = match self.spec.tenancy.pinned_shard(&planned.tenant) {
                Some(_) => listed >= MAX_LISTED,
                None => listed >= MAX_LISTED - RESERVED_FOR_PINS || queued >= MAX_QUEUED,
            };
            if is_full || busy.contains(&planned.tenant) {
                waiting += 1;
                continue;
            }
            let new = self.begin(planned);
            listed += 1;
            queued += usize::from(new.step.is_some());
            moves.push(new);
        }
        waiting
    }

    fn begin(&self, PlannedMove { tenant, from, to, bytes }: PlannedMove) -> Move {
        let mut pending = self.recorded.iter().filter(|old| old.phase == MovePhase::Pending);
        let recorded = pending.find(|old| (&old.tenant, old.from, old.to) == (&tenant, from, to));
        let prefix = self.reports.shards.get(from as usize).map_or("", |source| &source.id_prefix);
        let entry = recorded
            .filter(|old| old.id.starts_with(prefix))
            .cloned()
            .unwrap_or_else(|| MoveStatus {
                id: format!("{prefix}{}", self.nonce),
                tenant,
                from,
                to,
                bytes,
                ..MoveStatus::default()
            });
        // A shard that has not reported may have a newer copy.
        let missing = self.reports.first_missing().or(self.reports.of(to).err());
        match self.hold.clone().or(missing).or_else(|| self.start_blocker(&entry)) {
            None => self.with_step(entry, MovePhase::Pending, MoveStep::Begin { to }),
            blocker => Move::new(entry, MovePhase::Pending, blocker),
        }
    }

    fn start_blocker(&self, entry: &MoveStatus) -> Option<Blocker> {
        if let Some([first, second, ..]) = self.reports.holders(&entry.tenant).as_deref() {
            let message = format!(
                "shards {first} and {second} both have this tenant: delete the outdated copy, as docs/operations/moves.md describes"
            );
            return Some(Blocker::new("SecondCopy", message));
        }
        [entry.from, entry.to]
            .into_iter()
            .find_map(|shard| self.reports.shards.get(shard as usize)?.voter_down.clone())
    }

    fn copy_blocker(&self, entry: &MoveStatus) -> Option<Blocker> {
        let reported = self
            .failures
            .copies
            .iter()
            .find(|copy| copy.id == entry.id && copy.tenant == entry.tenant);
        let reported = reported.map(|copy| Blocker::new(&copy.reason, &copy.message));
        self.reports.of(entry.to).err().or(reported).or_else(|| self.failures.job.clone())
    }

    /// A step that has failed is reported, and sent again.
    fn with_step(&self, entry: MoveStatus, phase: MovePhase, step: MoveStep) -> Move {
        let failure = if entry.phase == phase {
            self.failures.steps.get(&key_of(&entry)).cloned()
        } else {
            None
        };
        Move {
            step: Some(step),
            ..Move::new(entry, phase, failure)
        }
    }

    /// Needs every report: a source that has not reported may depend on the shard's record of a commit.
    fn empty_shards(&self, moves: &[Move]) -> BTreeMap<u32, u64> {
        if self.hold.is_some() || self.reports.first_missing().is_some() {
            return BTreeMap::new();
        }
        let is_involved = |shard| moves.iter().any(|one| one.entry.from == shard || one.entry.to == shard);
        let surplus = self.reports.shards.iter().skip(self.spec.shards.unsigned_abs().max(1) as usize);
        let empty = surplus
            .flat_map(|shard| &shard.report)
            .filter(|report| report.tenants == 0 && !is_involved(report.shard));
        empty.map(|report| (report.shard, report.read_at_ms)).collect()
    }
}

#[cfg(test)]
mod tests;
