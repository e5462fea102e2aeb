//! A move, and those of its steps that copy nothing.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use futures::future::{join_all, try_join_all};
use kvfleet_api::{
    backup::ShardListing,
    moves::{Left, MoveRequest, MoveState, MoveStep, conflict},
};

use super::blocked::{Blocked, Cause, MoveResult};
use crate::members::{Members, RequestResult, Shard};

/// The commit waits for the target's clock, so a difference adds to the pause of writes, or makes records expire early.
const MAX_CLOCK_SKEW_MS: u64 = 500;
/// A request that must not wait for an unavailable shard is retried for this long.
pub(super) const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);
pub(super) const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(30);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);
/// Shorter than the grace period of a pod.
const INTERRUPT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone)]
pub(super) struct Move {
    pub(super) id: String,
    pub(super) tenant: String,
    pub(super) source: Shard,
    pub(super) target: Shard,
    members: Members,
}

/// The state of a move in the listing of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Listed {
    Left,
    Departing,
    Staged,
}

pub(super) async fn list(members: &Members, shard: &Shard) -> MoveResult<Vec<(Listed, Move)>> {
    let listing = shard.moves().await?;
    let parse = |state: MoveState| {
        let (listed, from, to) = match state.departure {
            Some(departure) if departure.left.is_some() => (Listed::Left, shard.number(), departure.to),
            Some(departure) => (Listed::Departing, shard.number(), departure.to),
            None => (Listed::Staged, state.arrival?.from, shard.number()),
        };
        Some((listed, Move::new(members, state.id, state.tenant, from, to)))
    };
    Ok(listing.moves.into_iter().filter_map(parse).collect())
}

/// Returns each move once, starting with those in which the tenant has left.
pub(super) async fn moves_of(members: &Members, shards: &[Shard], tenant: &str) -> MoveResult<Vec<(Listed, Move)>> {
    let mut moves = try_join_all(shards.iter().map(|shard| list(members, shard))).await?.concat();
    moves.sort_by_key(|(listed, _)| *listed);
    let mut ids = BTreeSet::new();
    moves.retain(|(_, moving)| moving.tenant == tenant && ids.insert(moving.id.clone()));
    Ok(moves)
}

impl Move {
    pub(super) fn new(members: &Members, id: String, tenant: String, from: u32, to: u32) -> Self {
        Move {
            id,
            tenant,
            source: members.shard(from),
            target: members.shard(to),
            members: members.clone(),
        }
    }

    pub(super) async fn send(&self, shard: &Shard, step: MoveStep) -> RequestResult<MoveState> {
        let id = self.id.clone();
        let tenant = self.tenant.clone();
        shard.move_step(&MoveRequest { id, tenant, step }).await
    }

    /// Sends a step to the source. Returns an empty state if the move has ended there.
    pub(super) async fn send_if_moving(&self, step: MoveStep) -> RequestResult<MoveState> {
        match self.send(&self.source, step).await {
            Err(failed) if failed.conflict() == Some(conflict::NOT_MOVING) => Ok(MoveState::default()),
            result => result,
        }
    }

    pub(super) fn log(&self, step: &str) {
        let from = self.source.number();
        let to = self.target.number();
        tracing::info!(%step, tenant = %self.tenant, id = %self.id, from, to, "completed a step of a move");
    }

    /// Ends any freeze, and returns the source's state. Unless the tenant has left by then, a delayed `Leave` is refused.
    pub(super) async fn thaw(&self) -> RequestResult<MoveState> {
        let state = self.send_if_moving(MoveStep::Read).await?;
        match &state.departure {
            Some(departure) if departure.freeze.is_some() && departure.left.is_none() => self.send_if_moving(MoveStep::Thaw).await,
            _ => Ok(state),
        }
    }

    /// Reads the target's clock between two readings of the source's, so that a slow request does not count as a difference.
    pub(super) async fn check_clocks(&self) -> MoveResult<()> {
        let before_ms = self.source.moves().await?.read_at_ms;
        let target_ms = self.target.moves().await?.read_at_ms;
        let after_ms = self.source.moves().await?.read_at_ms;
        let skew_ms = before_ms.saturating_sub(target_ms).max(target_ms.saturating_sub(after_ms));
        if skew_ms > MAX_CLOCK_SKEW_MS {
            let from = self.source.number();
            let to = self.target.number();
            return Err(Cause::ClockSkew.with(format!(
                "the clocks of shards {from} and {to} are more than {MAX_CLOCK_SKEW_MS} ms apart; synchronize the clocks of their members"
            )));
        }
        Ok(())
    }

    pub(super) async fn commit(&self, left: Left) -> MoveResult<()> {
        let started = Instant::now();
        while let Err(failed) = self.send(&self.target, MoveStep::Commit(left)).await {
            if failed.conflict() != Some(conflict::TOO_EARLY) || started.elapsed() > COMMIT_TIMEOUT {
                return Err(failed.into());
            }
            tokio::time::sleep(started.elapsed() / 8).await;
        }
        self.log("commit");
        Ok(())
    }

    /// Deletes the rows that the tenant has left on the source.
    pub(super) async fn finish(&self) -> RequestResult<()> {
        self.send_if_moving(MoveStep::Finish).await?;
        self.log("finish");
        Ok(())
    }

    /// Fails if the stage is sealed with a state that the source has evidently lost.
    pub(super) async fn check_source(&self) -> MoveResult<()> {
        let arrival = self.send(&self.target, MoveStep::Read).await?.arrival;
        let Some(freeze) = arrival.and_then(|arrival| arrival.sealed) else {
            return Ok(());
        };
        let ShardListing { tenants, view, moves, .. } = self.source.listing().await?;
        let has_left = moves.left_ms.contains_key(&self.tenant);
        let has_tenant = has_left || tenants.iter().any(|tenant| tenant.name == self.tenant);
        if !has_tenant || view.revision < freeze {
            return Err(self.source_lost());
        }
        Ok(())
    }

    pub(super) fn source_lost(&self) -> Blocked {
        let id = &self.id;
        let from = self.source.number();
        let to = self.target.number();
        Cause::SourceLost.with(format!(
            "shard {from} has cancelled or lost the move {id}, so its stage on shard {to} is kept, and may be the only copy of some \
             writes; run `kvbackup move` with --keep {to} to serve that copy, or with --keep {from} to drop it"
        ))
    }

    /// Fails if a third shard has a later copy of a tenant that has left. Old volumes can bring back the rows of a finished move.
    pub(super) async fn check_later_copies(&self) -> MoveResult<()> {
        let count = |listing: &ShardListing| listing.moves.counts.get(&self.tenant).copied();
        let own = count(&self.source.listing().await?);
        let from = self.source.number();
        let mut others = self.members.topology().shards.clone();
        others.retain(|shard| ![from, self.target.number()].contains(shard));
        let list = async |shard| self.members.shard(shard).with_retry_timeout(ELECTION_TIMEOUT).listing().await;
        // An unrelated shard that is down must not keep the tenant unavailable.
        let mut listings = join_all(others.into_iter().map(list)).await.into_iter().flatten();
        let Some(later) = listings.find(|listing| count(listing) > own) else {
            return Ok(());
        };
        let shard = later.shard;
        Err(Cause::TenantBusy.with(format!(
            "shard {shard} has a later copy of the tenant; to delete the outdated rows on shard {from}, run `kvbackup move` with \
             --keep {shard}"
        )))
    }

    /// Leaves the tenant served by one of its shards, before the process exits.
    pub(super) async fn interrupt(&self) {
        let serve = async {
            match self.thaw().await?.departure.and_then(|departure| departure.left) {
                Some(left) => self.commit(left).await,
                None => Ok(()),
            }
        };
        if !matches!(tokio::time::timeout(INTERRUPT_TIMEOUT, serve).await, Ok(Ok(()))) {
            tracing::warn!("the tenant {} may be unavailable until its move is resumed", self.tenant);
        }
    }
}
