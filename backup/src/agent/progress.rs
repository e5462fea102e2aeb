//! Tracks which changes of a shard and its tenants are stored, without I/O. It mirrors the rules by which the catalog builds a chain.

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, MutexGuard},
};

use kvfleet_api::backup::{Begin, Position};
use kvfleet_sync::locked::Locked;

use super::{limits::IncrementSize, problem::Problem, ticks::Tick};
use crate::repository::{
    PartRef,
    names::{Moment, TenantKey},
};

/// The completion time of a full copy that must be replaced now.
const OVERDUE: Tick = Tick(i64::MIN);

#[derive(Clone)]
pub(super) struct SharedProgress(Arc<Locked<ShardProgress>>);

impl SharedProgress {
    pub(super) fn new(progress: ShardProgress) -> Self {
        SharedProgress(Arc::new(Locked::new(progress)))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, ShardProgress> {
        self.0.lock()
    }
}

#[derive(Debug, Default)]
pub(super) struct ShardProgress {
    /// The shard's increments are stored without a gap up to this position.
    pub(super) position: Position,
    /// The view of the last of them. Each tenant in `tenants` that is older than this view still existed in it.
    pub(super) last_view: Position,
    /// The newest view from which anything may have been stored.
    pub(super) newest_view: Position,
    /// The start of the last request that returned a recovery point. A tenant that was created later may be unknown.
    pub(super) confirmed: Tick,
    /// The time of the last listing of the tenants.
    pub(super) listed: Option<Tick>,
    /// Whether the last increment succeeded. The other tasks start nothing while it has not.
    pub(super) is_healthy: bool,
    /// Whether this process has stored a recovery point.
    pub(super) has_stored_point: bool,
    /// By storage id.
    pub(super) tenants: BTreeMap<u32, TenantProgress>,
    /// The storage ids that had moved away when the session started. Only a shard with a new log has one of them.
    pub(super) moved_ids: BTreeSet<u32>,
    /// The storage ids whose origin is stored.
    pub(super) origin_ids: BTreeSet<u32>,
    /// The tenants that had left their rows on the shard at the last listing.
    pub(super) left: Vec<String>,
    pub(super) increment_problem: Problem,
    pub(super) fingerprint_problem: Problem,
    pub(super) audit_problem: Problem,
    /// The objects to verify, until the audit takes them.
    pub(super) unscrubbed: Vec<PartRef>,
    /// Whether they are verified, and the chains of any damaged ones abandoned.
    pub(super) is_audited: bool,
    /// The markers that the session started with.
    pub(super) damage_markers: BTreeSet<String>,
    /// The lead of the agent's clock over the shard's, as last stored.
    pub(super) clock_offset_ms: i64,
    /// The number of the cluster's shards, as last stored.
    pub(super) recorded_shards: Option<u32>,
    /// Whether all tenants refused writes at the last listing. `None` if it had no tenant.
    pub(super) is_read_only: Option<bool>,
    /// The revision of that listing.
    pub(super) listed_revision: u64,
}

#[derive(Debug)]
pub(super) struct TenantProgress {
    pub(super) key: TenantKey,
    pub(super) keys: u64,
    /// An estimate of the uncompressed size of a full copy.
    pub(super) stream_bytes: u64,
    pub(super) first_seen: Tick,
    /// The start of the last request that stored or confirmed a recovery point.
    pub(super) point: Option<Tick>,
    /// `None` until a full copy has started.
    pub(super) chain: Option<Chain>,
    /// The chain has no gap up to this position. Unless the tenant is omitted, the shard's increments continue it.
    pub(super) reach: Position,
    /// The end of the last increment that omitted the tenant, until a recovery point of its own has reached that position.
    pub(super) omitted_until: Option<Position>,
    /// The time since which no reachable member has had the history after `reach`.
    pub(super) history_missing_since: Option<Tick>,
    /// The size of its own increments.
    pub(super) increment_size: IncrementSize,
    pub(super) fingerprint_attempted: Option<Tick>,
    pub(super) full_problem: Problem,
    pub(super) increment_problem: Problem,
    /// The reason why its newest chain cannot be restored, until a new one has a recovery point.
    pub(super) damage: Option<String>,
    /// The labels of the other recipients for which objects of its newest recovery point are encrypted.
    pub(super) earlier_recipients: BTreeSet<String>,
    /// The number of chains that were abandoned.
    generation: u64,
}

/// Full copies that increments connect without a gap.
#[derive(Debug, Default)]
pub(super) struct Chain {
    /// The last page of the newest complete copy, and the time of its completion.
    pub(super) full: Option<(Moment, Tick)>,
    /// Whether any of the copies has a recovery point.
    pub(super) has_point: bool,
    /// Whether the newest copy has none yet.
    pub(super) awaits_point: bool,
    /// The time of the last fingerprint that follows the newest copy.
    pub(super) fingerprinted: Option<Tick>,
}

impl Chain {
    fn is_completed_by(&self, begin: &Begin) -> bool {
        let follows = |(last, _): (Moment, Tick)| begin.to >= last.position && begin.read_at_ms >= last.time_ms;
        begin.is_point() && self.full.is_some_and(follows)
    }
}

impl ShardProgress {
    /// Records a stored increment of the shard that starts at `position`. `requested` is the start of its request.
    pub(super) fn record_increment(&mut self, begin: &Begin, requested: Tick) {
        for omitted in &begin.omitted {
            if let Some(tenant) = self.tenants.get_mut(&omitted.id) {
                tenant.record_omission(begin);
            }
        }
        self.position = begin.to;
        self.last_view = begin.view;
        if begin.is_point() {
            self.has_stored_point = true;
            self.confirm(begin, requested);
        }
    }

    /// Records that the last stored increment is a recovery point with the state of `begin`.
    pub(super) fn confirm(&mut self, begin: &Begin, requested: Tick) {
        self.confirmed = requested;
        let omitted: BTreeSet<u32> = begin.omitted.iter().map(|omitted| omitted.id).collect();
        for (id, tenant) in &mut self.tenants {
            if tenant.omitted_until.is_none() && !omitted.contains(id) {
                tenant.record_point(begin, requested);
            }
        }
    }

    /// Whether a full copy needs the next increment of the shard, even if that is empty.
    pub(super) fn awaits_point(&self) -> bool {
        let awaits = |tenant: &TenantProgress| tenant.chain.as_ref().is_some_and(|chain| chain.awaits_point);
        self.tenants.values().any(|tenant| tenant.omitted_until.is_none() && awaits(tenant))
    }

    /// Returns the position up to which a tenant's chain has no gap.
    pub(super) fn reach(&self, tenant: &TenantProgress) -> Position {
        match tenant.omitted_until {
            Some(_) => tenant.reach,
            None => tenant.reach.max(self.position),
        }
    }
}

impl TenantProgress {
    pub(super) fn new(key: TenantKey, first_seen: Tick) -> Self {
        TenantProgress {
            key,
            keys: 0,
            stream_bytes: 0,
            first_seen,
            point: None,
            chain: None,
            reach: Position::default(),
            omitted_until: None,
            history_missing_since: None,
            increment_size: IncrementSize::default(),
            fingerprint_attempted: None,
            full_problem: Problem::default(),
            increment_problem: Problem::default(),
            damage: None,
            earlier_recipients: BTreeSet::new(),
            generation: 0,
        }
    }

    /// Returns the time from which its lag counts.
    pub(super) fn lag_start(&self) -> Tick {
        self.point.unwrap_or(self.first_seen)
    }

    /// Returns the time at which the newest full copy of its chain was completed.
    pub(super) fn last_full(&self) -> Option<Tick> {
        Some(self.chain.as_ref()?.full?.1)
    }

    pub(super) fn has_intact_point(&self) -> bool {
        self.chain.as_ref().is_some_and(|chain| chain.has_point)
    }

    pub(super) fn needs_own_increments(&self) -> bool {
        self.chain.is_some() && self.omitted_until.is_some()
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    fn record_omission(&mut self, begin: &Begin) {
        if begin.to < self.reach {
            return;
        }
        if self.omitted_until.is_none() {
            self.reach = self.reach.max(begin.from);
        }
        self.omitted_until = Some(begin.to);
    }

    fn record_point(&mut self, begin: &Begin, requested: Tick) {
        let Some(chain) = &mut self.chain else { return };
        if chain.is_completed_by(begin) {
            chain.has_point = true;
            chain.awaits_point = false;
            self.damage = None;
            if chain.full.is_some_and(|(_, completed)| completed != OVERDUE) {
                self.earlier_recipients.clear();
            }
        }
        if chain.has_point {
            self.point = self.point.max(Some(requested));
        }
    }

    /// Records a stored increment that covers the tenant and starts within its chain, other than one of the shard's regular ones.
    pub(super) fn record_own_increment(&mut self, begin: &Begin, requested: Tick) {
        self.reach = self.reach.max(begin.to);
        self.history_missing_since = None;
        // The entries of any other increment are newer than its end, so no recovery point of the shard may build on it yet.
        if begin.is_point() {
            self.omitted_until.take_if(|until| *until <= begin.to);
            self.record_point(begin, requested);
        }
    }

    pub(super) fn record_fingerprint(&mut self, begin: &Begin, requested: Tick) {
        self.record_own_increment(begin, requested);
        if let Some(chain) = self.chain.as_mut().filter(|chain| chain.is_completed_by(begin)) {
            chain.fingerprinted = Some(requested);
        }
    }

    /// Records the view of a full copy's first page. A chain that has no complete copy needs no changes before it.
    pub(super) fn start_full(&mut self, from: Position) {
        if self.chain.get_or_insert_default().full.is_none() {
            self.reach = self.reach.max(from);
            self.omitted_until.take_if(|until| *until <= from);
            self.history_missing_since = None;
        }
    }

    /// Records a stored manifest, unless the chain was abandoned after the copy started in `generation`.
    pub(super) fn complete_full(&mut self, generation: u64, last_page: Moment, now: Tick) {
        if generation == self.generation
            && let Some(chain) = self.chain.as_mut()
        {
            chain.full = Some((last_page, now));
            chain.awaits_point = true;
            chain.fingerprinted = None;
        }
    }

    /// Makes its full copy due, unless that was completed after `until_ms`. Its chain continues in the meantime.
    pub(super) fn request_full(&mut self, until_ms: u64) {
        let copy = self.chain.as_mut().and_then(|chain| chain.full.as_mut());
        if let Some((_, completed)) = copy.filter(|(last_page, _)| last_page.time_ms <= until_ms) {
            *completed = OVERDUE;
        }
    }

    /// Makes the tenant need a new full copy. Its lag keeps counting from its last recovery point.
    pub(super) fn abandon_chain(&mut self) {
        self.chain = None;
        self.history_missing_since = None;
        self.increment_problem = Problem::default();
        self.generation += 1;
    }
}
