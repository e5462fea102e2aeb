//! Takes a move from any state to its commit.

use std::time::{Duration, Instant};

use kvfleet_api::moves::{Departure, Left, MoveState, MoveStep, conflict};
use tokio::time::sleep;

use super::{
    blocked::{self, Blocked, Cause, MoveResult},
    stage::Stage,
    steps::Move,
};

/// The freeze follows a round of copying that is this short, or a small one once the rounds have stopped shrinking.
const SHORT_ROUND: Duration = Duration::from_millis(100);
const SMALL_ROUND: Duration = Duration::from_millis(500);
const SMALL_ROUND_BYTES: usize = 1 << 20;
const MAX_ROUNDS: u32 = 1_000;
/// Maximum number of rounds that do not shrink, and of freezes that time out.
const MAX_SETBACKS: u32 = 10;
/// Maximum time for which the tenant is left to work between two freezes.
const FREEZE_RETRY_DELAY: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const MAX_RANGE_DELETE_POLLS: u32 = 600;
/// Another mover is taken to be dead once its stage has not changed for this long. The time triples with each lost stage, so that one of
/// two movers finishes.
const OTHER_MOVER_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_LOST_STAGES: u32 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Committed,
    Cancelled,
}

/// After a failure the tenant is served by its source, unless it has left.
pub(super) async fn run(moving: &Move, freeze: Duration) -> MoveResult<Outcome> {
    let mut lost_stages = 0;
    loop {
        let mut attempt = Attempt {
            moving,
            freeze,
            staged: None,
            range_delete_polls: 0,
        };
        match Box::pin(attempt.advance()).await {
            Ok(outcome) => return Ok(outcome),
            Err(blocked) if blocked.cause == Cause::StageLost && lost_stages < MAX_LOST_STAGES => {
                wait_for_other_mover(moving, OTHER_MOVER_TIMEOUT * 3_u32.pow(lost_stages)).await?;
                lost_stages += 1;
            }
            Err(blocked) => return Box::pin(attempt.clean_up(blocked)).await,
        }
    }
}

/// Returns when the move has no stage, or one that has not grown for `timeout`.
async fn wait_for_other_mover(moving: &Move, timeout: Duration) -> MoveResult<()> {
    let mut furthest = (0, 0);
    let mut advanced = Instant::now();
    loop {
        let state = moving.send(&moving.target, MoveStep::Read).await?;
        if (state.storage_id, state.bytes) > furthest {
            furthest = (state.storage_id, state.bytes);
            advanced = Instant::now();
        }
        if state.arrival.is_none() || advanced.elapsed() >= timeout {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}

struct Attempt<'a> {
    moving: &'a Move,
    freeze: Duration,
    /// The storage id of this attempt's stage.
    staged: Option<u32>,
    range_delete_polls: u32,
}

impl Attempt<'_> {
    async fn advance(&mut self) -> MoveResult<Outcome> {
        let moving = self.moving;
        let source = moving.thaw().await?;
        let Some(departure) = &source.departure else {
            return self.ended().await;
        };
        if let Some(left) = departure.left {
            if moving.send(&moving.target, MoveStep::Read).await?.committed {
                return Ok(Outcome::Committed);
            }
            match moving.commit(left).await {
                Err(blocked) if blocked.cause == Cause::StageLost => {
                    moving.check_later_copies().await?;
                    tracing::warn!("the tenant {} is unavailable until its lost stage is copied again", moving.tenant);
                }
                result => return result.map(|()| Outcome::Committed),
            }
        } else {
            moving.check_source().await?;
            moving.check_clocks().await?;
        }
        let from = moving.source.number();
        let bytes = source.bytes;
        let target = moving.send(&moving.target, MoveStep::Stage { from, bytes }).await?;
        if target.committed {
            return self.committed_by_another().await;
        }
        self.staged = Some(target.storage_id);
        moving.log("stage");
        let mut stage = Stage::new(moving, source.storage_id, target.storage_id);
        stage.copy_full().await?;
        self.verify(&mut stage).await?;
        moving.log("copy");
        let left = self.switch(&mut stage).await?;
        moving.commit(left).await.map(|()| Outcome::Committed)
    }

    /// Drops the stage of a move that the source no longer has.
    async fn ended(&self) -> MoveResult<Outcome> {
        let moving = self.moving;
        let mut state = moving.send(&moving.target, MoveStep::Read).await?;
        match state.arrival {
            // Only the caller that cancelled the move knows that the source has not lost it.
            Some(arrival) if arrival.sealed.is_some() => return Err(moving.source_lost()),
            Some(_) => state = moving.send(&moving.target, MoveStep::Drop).await?,
            None => {}
        }
        Ok(if state.committed { Outcome::Committed } else { Outcome::Cancelled })
    }

    async fn committed_by_another(&self) -> MoveResult<Outcome> {
        match self.moving.send_if_moving(MoveStep::Read).await?.departure {
            Some(Departure { left: None, .. }) => Err(Cause::TenantBusy.with(
                "the target has committed this move, but the source still serves the tenant: the id was used before, or the source has \
                 lost data; end the move with `kvbackup move --keep` and the target's number",
            )),
            _ => Ok(Outcome::Committed),
        }
    }

    async fn verify(&mut self, stage: &mut Stage<'_>) -> MoveResult<()> {
        for _ in 0..MAX_SETBACKS {
            self.catch_up(stage).await?;
            if stage.verify().await? {
                return Ok(());
            }
        }
        Err(writes_too_fast(
            "new writes or range deletes keep preventing the comparison of the copy",
        ))
    }

    /// Copies rounds of rows and increments, until the next one should fit into a freeze.
    async fn catch_up(&mut self, stage: &mut Stage<'_>) -> MoveResult<()> {
        let mut previous_backlog = u64::MAX;
        let mut setbacks = 0;
        for _ in 0..MAX_ROUNDS {
            let started = Instant::now();
            let has_all_rows = stage.copy_rows(None).await?;
            let increment = stage.copy_increment(None).await?;
            if increment.has_range_delete {
                wait_for_range_delete(&mut self.range_delete_polls).await?;
            } else if has_all_rows {
                let backlog = increment.begin.view.revision.saturating_sub(increment.begin.from.revision);
                let has_shrunk = backlog < std::mem::replace(&mut previous_backlog, backlog);
                let is_small = increment.bytes < SMALL_ROUND_BYTES || started.elapsed() < SMALL_ROUND;
                if increment.begin.is_point() && (started.elapsed() < SHORT_ROUND || (is_small && !has_shrunk)) {
                    return Ok(());
                }
                setbacks += u32::from(!has_shrunk);
                if setbacks == MAX_SETBACKS {
                    break;
                }
            }
        }
        Err(writes_too_fast("the tenant changes as fast as it is copied"))
    }

    /// Returns once the tenant has left, under a freeze with which the stage is sealed.
    async fn switch(&mut self, stage: &mut Stage<'_>) -> MoveResult<Left> {
        let moving = self.moving;
        let mut timeouts = 0;
        while timeouts < MAX_SETBACKS {
            self.catch_up(stage).await?;
            let Some(state) = self.freeze(stage.source_id).await? else {
                wait_for_range_delete(&mut self.range_delete_polls).await?;
                continue;
            };
            let is_same_tenant = state.storage_id == stage.source_id;
            let departure = if is_same_tenant { state.departure } else { None };
            let (freeze, until_ms) = match departure.ok_or_else(blocked::restored)? {
                Departure { left: Some(left), .. } => (left.freeze, u64::MAX),
                Departure { freeze: Some(freeze), .. } => (freeze.id, freeze.until_ms),
                Departure { .. } => return Err(Cause::Internal.with("the source did not freeze the tenant; check its log")),
            };
            if stage.copy_last_increments(until_ms).await?
                && let Some(left) = self.seal_and_leave(stage, freeze).await?
            {
                return Ok(left);
            }
            timeouts += 1;
            tracing::warn!(
                "the freeze of the tenant {} ended before its last changes were copied",
                moving.tenant
            );
            sleep(self.freeze.min(FREEZE_RETRY_DELAY)).await;
        }
        Err(writes_too_fast("the last changes were not copied within any of ten freezes"))
    }

    /// Freezes the tenant unless it has left, and returns the source's state. Returns `None` if a range delete is pending.
    async fn freeze(&self, storage_id: u32) -> MoveResult<Option<MoveState>> {
        let moving = self.moving;
        // A mover that has lost its stage must not replace the freeze of the one that took over.
        if !self.has_stage().await? {
            return Err(Cause::StageLost.with("the stage keeps being dropped or replaced; run only one mover"));
        }
        let state = moving.send(&moving.source, MoveStep::Read).await?;
        if state.departure.as_ref().is_some_and(|departure| departure.left.is_some()) {
            return Ok(Some(state));
        }
        moving.check_clocks().await?;
        let duration_ms = u64::try_from(self.freeze.as_millis()).unwrap_or(u64::MAX);
        match moving.send(&moving.source, MoveStep::Freeze { storage_id, duration_ms }).await {
            Err(failed) if failed.conflict() == Some(conflict::RANGE_DELETE) => Ok(None),
            Err(failed) if failed.conflict() == Some(conflict::WRONG_PHASE) => Ok(Some(moving.send(&moving.source, MoveStep::Read).await?)),
            frozen => Ok(Some(frozen.inspect(|_| moving.log("freeze"))?)),
        }
    }

    /// Returns `None` if the freeze has ended, or the stage is not sealed with it.
    async fn seal_and_leave(&self, stage: &mut Stage<'_>, freeze: u64) -> MoveResult<Option<Left>> {
        let moving = self.moving;
        match stage.copy_rows(Some(freeze)).await {
            Err(failed) if failed.conflict() == Some(conflict::THAWED) => return Ok(None),
            result => result?,
        };
        if stage.sealed != Some(freeze) {
            return Ok(None);
        }
        moving.log("seal");
        match moving.send(&moving.source, MoveStep::Leave { freeze }).await {
            Err(failed) if failed.conflict() == Some(conflict::THAWED) => Ok(None),
            state => Ok(state?
                .departure
                .and_then(|departure| departure.left)
                .inspect(|_| moving.log("leave"))),
        }
    }

    async fn has_stage(&self) -> MoveResult<bool> {
        let state = self.moving.send(&self.moving.target, MoveStep::Read).await?;
        Ok(state.arrival.is_some() && Some(state.storage_id) == self.staged)
    }

    /// Thaws the tenant and frees the target's space. Returns `blocked`, unless the attempt failed because the move had ended.
    async fn clean_up(&self, blocked: Blocked) -> MoveResult<Outcome> {
        let moving = self.moving;
        let steps = async {
            let Some(departure) = moving.thaw().await?.departure else {
                return MoveResult::Ok(Some(self.ended().await));
            };
            // An unavailable target would only delay the other moves.
            if departure.left.is_none() && blocked.cause != Cause::ClusterUnavailable && self.has_stage().await? {
                moving.check_source().await?;
                moving.send(&moving.target, MoveStep::Drop).await?;
            }
            Ok(None)
        };
        // If this fails too, the freeze ends by itself, and the next attempt replaces the stage.
        steps.await.ok().flatten().unwrap_or(Err(blocked))
    }
}

async fn wait_for_range_delete(polls: &mut u32) -> MoveResult<()> {
    *polls += 1;
    if *polls > MAX_RANGE_DELETE_POLLS {
        return Err(Cause::RangeDeletePending.with("the tenant has had pending range deletes for a minute; wait until they end"));
    }
    sleep(POLL_INTERVAL).await;
    Ok(())
}

fn writes_too_fast(symptom: &str) -> Blocked {
    Cause::WritesTooFast.with(format!("{symptom}; lower the tenant's rate of writes, or the load of both shards"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn range_deletes_block_the_move_after_a_minute() {
        let mut polls = u32::try_from(60_000 / POLL_INTERVAL.as_millis()).unwrap() - 1;
        wait_for_range_delete(&mut polls).await.unwrap();
        assert_eq!(
            wait_for_range_delete(&mut polls).await.unwrap_err().cause,
            Cause::RangeDeletePending
        );
    }
}
