//! `kvbackup move --keep`: ends a move about which the shards disagree, in favour of one of them. Safe to repeat.

use futures::future::try_join_all;
use kvfleet_api::{
    backup::{ShardListing, TenantSummary},
    moves::{Left, MAX_FREEZE_MS, MoveStep},
};

use super::{
    blocked::Cause,
    manual::Ended,
    steps::{DISCOVERY_TIMEOUT, Listed, Move, moves_of},
};
use crate::{
    error::{Error, Result},
    members::{Members, Shard},
    transfer,
};

/// The rows of the tenant on one shard, other than a stage.
struct Rows {
    shard: u32,
    moves: u64,
    /// `None` if the tenant has left.
    served: Option<TenantSummary>,
    /// The first shard and id of a served tenant. One that is created again keeps its uid, but counts its moves from 0.
    identity: Option<(u32, u32)>,
}

/// Deletes everything that other shards than `kept` have of the tenant. Of committed copies, it deletes only earlier ones of the same tenant.
pub async fn run(members: &Members, tenant: &str, kept: u32) -> Result<Ended> {
    let shards = members.all_shards(DISCOVERY_TIMEOUT).await?;
    let moves = moves_of(members, &shards, tenant).await?;
    let mut all = rows_of(&shards, tenant).await?;
    for (listed, moving) in moves.iter().filter(|(_, moving)| moving.target.number() == kept) {
        let has_third_copy = all.iter().any(|rows| rows.served.is_some() && rows.shard != moving.source.number());
        if !has_third_copy && is_lost(*listed, moving).await? {
            commit_stage(moving).await?;
            all = rows_of(&shards, tenant).await?;
        }
    }
    let own = all.iter().find(|rows| rows.shard == kept && rows.served.is_some());
    let is_deleted = all.is_empty() && moves.iter().any(|(_, moving)| moving.source.number() == kept);
    if own.is_none() && !is_deleted {
        return Err(Error::invalid(format!(
            "--keep: shard {kept} does not serve the tenant {tenant:?}; choose another shard, or resume the move with --to"
        )));
    }
    let others = || all.iter().filter(|rows| rows.shard != kept);
    if let Some(other) = others().find(|other| !own.is_some_and(|own| own.supersedes(other))) {
        let shard = other.shard;
        let remedy = match other.served {
            None => "resume its move with --to".to_owned(),
            Some(_) if own.is_some_and(|own| other.supersedes(own)) => format!("use --keep {shard}"),
            Some(_) => "either may be the current one, so compare their records, and delete one on its admin port".to_owned(),
        };
        return Err(Error::invalid(format!(
            "--keep: the tenant {tenant:?} on shard {shard} is not an earlier copy of that on shard {kept}; {remedy}"
        )));
    }
    for (listed, moving) in &moves {
        match listed {
            Listed::Left => moving.finish().await?,
            Listed::Departing => _ = moving.send_if_moving(MoveStep::Cancel).await?,
            Listed::Staged => {}
        }
        // The target may have been removed.
        if shards.iter().any(|shard| shard.number() == moving.target.number()) {
            moving.send(&moving.target, MoveStep::Drop).await?;
        }
    }
    for (shard, served) in others().filter_map(|rows| Some((rows.shard, rows.served.as_ref()?))) {
        let moving = Move::new(members, transfer::random_id()?, tenant.to_owned(), shard, kept);
        delete_outdated(&moving, served.id).await?;
    }
    Ok(if is_deleted { Ended::Deleted } else { Ended::OnShard(kept) })
}

impl Rows {
    fn supersedes(&self, other: &Rows) -> bool {
        let both = self.served.as_ref().zip(other.served.as_ref());
        let is_same = self.identity.is_some() && self.identity == other.identity;
        other.moves < self.moves && both.is_none_or(|(own, other)| own.uid == other.uid && is_same)
    }
}

async fn rows_of(shards: &[Shard], tenant: &str) -> Result<Vec<Rows>> {
    let find = |listing: ShardListing| {
        let moved = listing.moves;
        let served = listing.tenants.into_iter().find(|other| other.name == tenant);
        let origin = listing.details.get(tenant).and_then(|details| details.origin);
        (served.is_some() || moved.left_ms.contains_key(tenant)).then(|| Rows {
            shard: listing.shard,
            moves: moved.counts.get(tenant).copied().unwrap_or_default(),
            served,
            identity: origin.map(|origin| (origin.shard, origin.id)),
        })
    };
    let listings = try_join_all(shards.iter().map(Shard::listing)).await?;
    Ok(listings.into_iter().filter_map(find).collect())
}

/// Whether the source cannot continue the move. Otherwise it may have writes that the stage lacks.
async fn is_lost(listed: Listed, moving: &Move) -> Result<bool> {
    if listed != Listed::Departing {
        return Ok(listed == Listed::Staged);
    }
    match moving.check_source().await {
        Err(blocked) if blocked.cause == Cause::SourceLost => Ok(true),
        result => Ok(result.map(|()| false)?),
    }
}

/// Commits the stage if it is complete, without waiting for the source's clock.
async fn commit_stage(moving: &Move) -> Result<()> {
    let arrival = moving.send(&moving.target, MoveStep::Read).await?.arrival;
    if let Some(freeze) = arrival.and_then(|arrival| arrival.sealed) {
        let revision = freeze;
        let at_ms = 0;
        moving.commit(Left { freeze, revision, at_ms }).await?;
    }
    Ok(())
}

/// Takes only the source's steps of a move. Unlike a deletion, they keep a member from creating the tenant again from its file.
async fn delete_outdated(moving: &Move, storage_id: u32) -> Result<()> {
    let to = moving.target.number();
    let duration_ms = MAX_FREEZE_MS;
    moving.send(&moving.source, MoveStep::Begin { to }).await?;
    let frozen = moving.send(&moving.source, MoveStep::Freeze { storage_id, duration_ms }).await?;
    let freeze = frozen.departure.and_then(|departure| departure.freeze);
    let freeze = freeze.ok_or_else(|| Error::internal("the outdated copy was not frozen; run the same command again"))?;
    moving.send(&moving.source, MoveStep::Leave { freeze: freeze.id }).await?;
    Ok(moving.finish().await?)
}
