//! Begins, resumes, finishes or cancels the move of one tenant, without the operator.

use std::{cell::RefCell, collections::BTreeSet, time::Duration};

use futures::future::try_join_all;
use kvfleet_api::moves::{MoveStep, conflict};

use super::{
    attempt::{self, Outcome},
    blocked::{Blocked, Cause},
    steps::{self, Listed, Move},
};
use crate::{
    error::{Error, Reason, Result},
    members::{Members, Shard},
    progress, transfer,
};

const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// The shards are not read at one instant, so they are read again if another mover may have come in between.
const READS: u32 = 3;

#[derive(Clone, Copy)]
pub struct MoveOptions {
    pub to: u32,
    pub freeze: Duration,
    /// The time between the commit and the deletion of the source's rows.
    pub linger: Duration,
}

/// Returns when the tenant is on the shard `options.to`, and on no other.
pub async fn run(members: &Members, tenant: &str, options: MoveOptions, stop: impl Future<Output = ()>) -> Result<()> {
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

/// Returns whether the tenant had a move.
pub async fn cancel(members: &Members, tenant: &str) -> Result<bool> {
    let mut moves = moves_of(members, &members.all_shards(DISCOVERY_TIMEOUT).await?, tenant).await?;
    // The rows of an earlier move do not prevent the cancellation of a later one.
    if moves.iter().any(|(listed, _)| *listed == Listed::Departing) {
        moves.retain(|(listed, _)| *listed != Listed::Left);
    }
    for (_, moving) in &moves {
        let has_left = match moving.send_if_moving(MoveStep::Cancel).await {
            Err(failed) if failed.conflict() == Some(conflict::WRONG_PHASE) => true,
            state => state?.departure.is_some() || moving.send(&moving.target, MoveStep::Read).await?.committed,
        };
        if has_left {
            let (from, to) = (moving.source.number(), moving.target.number());
            return Err(Error::invalid(format!(
                "--cancel: the tenant {tenant:?} has already left shard {from}; finish the move with --to {to}, and then move it back"
            )));
        }
        moving.check_source().await?;
        moving.send(&moving.target, MoveStep::Drop).await?;
    }
    Ok(!moves.is_empty())
}

/// Returns each move once, starting with those in which the tenant has left.
async fn moves_of(members: &Members, shards: &[Shard], tenant: &str) -> Result<Vec<(Listed, Move)>> {
    let mut moves = try_join_all(shards.iter().map(|shard| steps::list(members, shard))).await?.concat();
    moves.sort_by_key(|(listed, _)| *listed);
    let mut ids = BTreeSet::new();
    moves.retain(|(_, moving)| moving.tenant == tenant && ids.insert(moving.id.clone()));
    Ok(moves)
}

struct Mover<'a> {
    members: &'a Members,
    tenant: &'a str,
    options: MoveOptions,
    current: RefCell<Option<Move>>,
}

impl Mover<'_> {
    async fn run(&self) -> Result<()> {
        let (shards, to) = (self.members.all_shards(DISCOVERY_TIMEOUT).await?, self.options.to);
        if shards.iter().all(|shard| shard.number() != to) {
            let message = format!("--to: no member of shard {to} was found; choose another shard, or add its members to --member");
            return Err(Error::invalid(message));
        }
        self.relocate(&shards).await?;
        let mut moves = moves_of(self.members, &shards, self.tenant).await?;
        moves.retain(|(listed, _)| *listed == Listed::Left);
        if !moves.is_empty() && !self.options.linger.is_zero() {
            tracing::info!(
                "shard {to} serves the tenant; its old rows are deleted in {:?}",
                self.options.linger
            );
            tokio::time::sleep(self.options.linger).await;
        }
        for (_, moving) in moves {
            // The target may have lost its data meanwhile.
            self.advance(&moving).await?;
            moving.send_if_moving(MoveStep::Finish).await?;
            moving.log("finish");
        }
        Ok(())
    }

    async fn relocate(&self, shards: &[Shard]) -> Result<()> {
        let (tenant, to, mut homes) = (self.tenant, self.options.to, Vec::new());
        for _ in 0..READS {
            let mut begun = None;
            for (listed, moving) in moves_of(self.members, shards, tenant).await? {
                match listed {
                    Listed::Departing => begun = Some(moving),
                    Listed::Left | Listed::Staged => _ = self.advance(&moving).await?,
                }
            }
            let mut listings = try_join_all(shards.iter().map(Shard::tenants)).await?;
            listings.retain(|listing| listing.tenants.iter().any(|other| other.name == tenant));
            homes = listings.iter().map(|listing| listing.shard).collect();
            let moving = match (begun, homes.as_slice()) {
                (Some(moving), _) if moving.target.number() == to => moving,
                (Some(moving), _) => {
                    let other = moving.target.number();
                    let message = format!("the tenant {tenant:?} is moving to shard {other}; use --to {other} or --cancel first");
                    return Err(Cause::TenantBusy.with(message).into());
                }
                (None, [from]) if *from == to => return Ok(()),
                (None, [from]) => match self.begin(*from).await? {
                    Some(moving) => moving,
                    None => continue,
                },
                (None, _) => continue,
            };
            return match self.advance(&moving).await? {
                Outcome::Committed => Ok(()),
                Outcome::Cancelled => Err(Error::internal("the move was cancelled, or the tenant was deleted")),
            };
        }
        let problem = match homes.as_slice() {
            [] => {
                return Err(Error::new(
                    Reason::TargetNotFound,
                    format!("no shard has the tenant {tenant:?}; check its name"),
                ));
            }
            [_] => "is being moved by another process; try again".to_owned(),
            _ => format!("exists on the shards {homes:?}; delete the outdated copy first"),
        };
        Err(Cause::TenantBusy.with(format!("the tenant {tenant:?} {problem}")).into())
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
