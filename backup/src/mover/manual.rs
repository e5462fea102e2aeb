//! Begins, resumes, finishes or cancels the move of one tenant, without the operator.

use std::{
    cell::RefCell,
    time::{Duration, Instant},
};

use futures::future::try_join_all;
use kvfleet_api::moves::{MoveStep, conflict};

use super::{
    attempt::{self, Outcome},
    blocked::{Blocked, Cause},
    recovery_point::{self, Found},
    steps::{DISCOVERY_TIMEOUT, Listed, Move, moves_of},
};
use crate::{
    catalog,
    error::{Error, Reason, Result},
    members::{Members, Shard},
    progress,
    repository::Repository,
    transfer,
};

const FIRST_BACKUP_POLL_INTERVAL: Duration = Duration::from_millis(250);
const MAX_BACKUP_POLL_INTERVAL: Duration = Duration::from_secs(15);
const BACKUP_TIMEOUT: Duration = Duration::from_hours(24);
/// The shards are not read at one instant, so they are read again if another mover may have come in between.
const READS: u32 = 3;

pub struct MoveOptions {
    pub to: u32,
    pub freeze: Duration,
    /// The time between the commit and the deletion of the source's rows.
    pub linger: Duration,
    /// The source also keeps its rows until this backup has a recovery point from the new shard.
    pub repository: Option<Repository>,
}

/// The state in which a command has left the tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// No other shard has the tenant.
    OnShard(u32),
    /// The tenant had been deleted, and nothing remains of its move.
    Deleted,
    Cancelled,
    NotMoving,
}

/// Returns when no shard but `options.to` has the tenant.
pub async fn run(members: &Members, tenant: &str, options: MoveOptions, stop: impl Future<Output = ()>) -> Result<Ended> {
    let mover = Mover {
        members,
        tenant,
        options,
        current: RefCell::default(),
    };
    tokio::select! {
        result = Box::pin(mover.run()) => return result,
        () = stop => {}
    }
    if let Some(moving) = mover.current.take() {
        moving.interrupt().await;
    }
    Err(progress::interrupted("run the same command to resume the move"))
}

/// Also finishes a committed move whose tenant has been deleted.
pub async fn cancel(members: &Members, tenant: &str) -> Result<Ended> {
    let shards = members.all_shards(DISCOVERY_TIMEOUT).await?;
    let mut moves = moves_of(members, &shards, tenant).await?;
    // The rows of an earlier move do not prevent the cancellation of a later one.
    if moves.iter().any(|(listed, _)| *listed == Listed::Departing) {
        moves.retain(|(listed, _)| *listed != Listed::Left);
    }
    let mut ended = Ended::NotMoving;
    for (_, moving) in &moves {
        let has_left = match moving.send_if_moving(MoveStep::Cancel).await {
            Err(failed) if failed.conflict() == Some(conflict::WRONG_PHASE) => true,
            state => state?.departure.is_some() || moving.send(&moving.target, MoveStep::Read).await?.committed,
        };
        if has_left {
            // The commit is read on both sides of the listing: the target may commit, or lose its data, at any time.
            let is_committed = async || moving.send(&moving.target, MoveStep::Read).await.map(|state| state.committed);
            let was_committed = is_committed().await?;
            let homes = homes_of(&shards, tenant).await?;
            if was_committed && homes.is_empty() && is_committed().await? {
                moving.finish().await?;
                ended = Ended::Deleted;
                continue;
            }
            if homes.len() > 1 {
                return Err(second_copy(tenant, &homes));
            }
            let from = moving.source.number();
            let to = moving.target.number();
            return Err(Error::invalid(format!(
                "--cancel: the tenant {tenant:?} has already left shard {from}; finish the move with --to {to}, and then move it back"
            )));
        }
        moving.check_source().await?;
        moving.send(&moving.target, MoveStep::Drop).await?;
        ended = Ended::Cancelled;
    }
    Ok(ended)
}

/// Returns the shards that serve the tenant.
async fn homes_of(shards: &[Shard], tenant: &str) -> Result<Vec<u32>> {
    let mut listings = try_join_all(shards.iter().map(Shard::listing)).await?;
    listings.retain(|listing| listing.tenants.iter().any(|other| other.name == tenant));
    Ok(listings.iter().map(|listing| listing.shard).collect())
}

fn second_copy(tenant: &str, homes: &[u32]) -> Error {
    let message = format!("the tenant {tenant:?} exists on the shards {homes:?}; delete the outdated copy with --keep SHARD");
    Cause::TenantBusy.with(message).into()
}

struct Mover<'a> {
    members: &'a Members,
    tenant: &'a str,
    options: MoveOptions,
    current: RefCell<Option<Move>>,
}

impl Mover<'_> {
    async fn run(&self) -> Result<Ended> {
        let shards = self.members.all_shards(DISCOVERY_TIMEOUT).await?;
        let to = self.options.to;
        if shards.iter().all(|shard| shard.number() != to) {
            let message = format!("--to: no member of shard {to} was found; choose another shard, or add its members to --member");
            return Err(Error::invalid(message));
        }
        if let Some(repository) = &self.options.repository {
            catalog::source_cluster(repository, Some(self.members.cluster())).await?;
        }
        let ended = self.relocate(&shards).await?;
        let mut moves = moves_of(self.members, &shards, self.tenant).await?;
        moves.retain(|(listed, _)| *listed == Listed::Left);
        let linger = self.options.linger;
        if !moves.is_empty() && !linger.is_zero() && ended != Ended::Deleted {
            let condition = match self.options.repository {
                Some(_) => "if it has a recovery point by then",
                None => "even if its backup is incomplete, because --repository is not set",
            };
            tracing::info!("shard {to} serves the tenant; its old rows are deleted in {linger:?}, {condition}");
            tokio::time::sleep(linger).await;
        }
        for (_, moving) in moves {
            self.wait_for_backup(&moving).await?;
            moving.finish().await?;
        }
        // A source that has lost the move serves the tenant again.
        match homes_of(&shards, self.tenant).await?.as_slice() {
            [] => Ok(Ended::Deleted),
            [home] if *home == to => Ok(Ended::OnShard(to)),
            [home] => Err(Cause::TenantBusy
                .with(format!(
                    "shard {home} has the tenant now, after another move or a loss of data; try again"
                ))
                .into()),
            homes => Err(second_copy(self.tenant, homes)),
        }
    }

    /// Returns once the source's rows are no longer needed.
    async fn wait_for_backup(&self, moving: &Move) -> Result<()> {
        let started = Instant::now();
        let mut interval = FIRST_BACKUP_POLL_INTERVAL;
        let tenant = self.tenant;
        let shard = self.members.shard(self.options.to);
        let mut was_absent = false;
        while started.elapsed() < BACKUP_TIMEOUT {
            // The target may have lost its data meanwhile.
            self.advance(moving).await?;
            let Some(repository) = &self.options.repository else {
                return Ok(());
            };
            let found = recovery_point::find(repository, self.members.cluster(), &shard.listing().await?, tenant).await?;
            // A tenant that is absent on both sides of a confirmed commit was not lost.
            if found == Found::Point || (found == Found::NoTenant && was_absent) {
                return Ok(());
            }
            was_absent = found == Found::NoTenant;
            if interval == FIRST_BACKUP_POLL_INTERVAL && !was_absent {
                tracing::info!("waiting for the tenant's first recovery point on its new shard, which `kvbackup run` stores");
            }
            tokio::time::sleep(interval).await;
            interval = MAX_BACKUP_POLL_INTERVAL.min(interval * 3 / 2);
        }
        Err(Error::internal(format!(
            "--repository has had no recovery point of the tenant {tenant:?} from its new shard for a day, so its old rows are kept; check \
             the agent and run the same command again, or omit --repository"
        )))
    }

    async fn relocate(&self, shards: &[Shard]) -> Result<Ended> {
        let tenant = self.tenant;
        let to = self.options.to;
        let mut homes = Vec::new();
        let mut had_move = false;
        for _ in 0..READS {
            // Left and staged moves are advanced first. A departing move is continued below if it has the requested target.
            let mut begun = None;
            for (listed, moving) in moves_of(self.members, shards, tenant).await? {
                had_move = true;
                match listed {
                    Listed::Departing => begun = Some(moving),
                    Listed::Left | Listed::Staged => _ = self.advance(&moving).await?,
                }
            }

            homes = homes_of(shards, tenant).await?;
            let moving = match (begun, homes.as_slice()) {
                (Some(moving), _) if moving.target.number() == to => moving,
                (Some(moving), _) => {
                    let other = moving.target.number();
                    let message = format!("the tenant {tenant:?} is moving to shard {other}; use --to {other} or --cancel first");
                    return Err(Cause::TenantBusy.with(message).into());
                }
                (None, [from]) if *from == to => return Ok(Ended::OnShard(to)),
                (None, [from]) => match self.begin(*from).await? {
                    Some(moving) => moving,
                    None => continue,
                },
                (None, _) => continue,
            };

            return match self.advance(&moving).await? {
                Outcome::Committed => Ok(Ended::OnShard(to)),
                Outcome::Cancelled => Err(Error::internal(
                    "the move was cancelled, the tenant was deleted, or its shard has lost data",
                )),
            };
        }

        // No read has led to a move. The last one shows why.
        match homes.as_slice() {
            [] if had_move => Ok(Ended::Deleted),
            [] => Err(Error::new(
                Reason::TargetNotFound,
                format!("no shard has the tenant {tenant:?}; check its name"),
            )),
            [_] => Err(Cause::TenantBusy
                .with(format!("the tenant {tenant:?} is being moved by another process; try again"))
                .into()),
            homes => Err(second_copy(tenant, homes)),
        }
    }

    /// Returns `None` if another mover was faster.
    async fn begin(&self, from: u32) -> Result<Option<Move>> {
        let to = self.options.to;
        let moving = Move::new(self.members, transfer::random_id()?, self.tenant.to_owned(), from, to);
        match moving.send(&moving.source, MoveStep::Begin { to }).await {
            Err(failed) if failed.conflict().is_some() => return Ok(None),
            state => state.map_err(Blocked::from)?,
        };
        moving.log("begin");
        Ok(Some(moving))
    }

    async fn advance(&self, moving: &Move) -> Result<Outcome> {
        self.current.replace(Some(moving.clone()));
        let outcome = attempt::run(moving, self.options.freeze).await;
        self.current.take();
        Ok(outcome?)
    }
}
