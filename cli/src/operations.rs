//! Commands that preview or change a cluster, that show and restore its backups, and that promote a standby.

mod backups;
mod cluster;
mod failover;
mod ownership;
mod placement;
mod plan;
mod promote;
mod purge;
mod restart;
mod restore;
mod standby;
mod wait;

pub use self::restore::TypedTime;
use crate::{context::Context, error::Result};

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Print the steps and the moves that applying a KvCluster would cause. Changes nothing
    Plan(plan::Args),
    /// Hand a shard's leadership to another member, and wait for the new primary
    Failover(failover::Args),
    /// Move a tenant to another shard, and wait until that shard serves it
    Move(placement::Args),
    /// Destroy the data that is retained from a deleted Tenant
    Purge(purge::Args),
    /// Restart the members one at a time, and follow the rollout
    Restart(restart::Args),
    /// Show the state, recovery points and drills of backups, and the lag of standbys
    Backups(backups::Args),
    /// Replace the records of tenants with those of a backup
    Restore(restore::Args),
    /// Make a standby serve its tenants
    Promote(promote::Args),
}

pub async fn run(command: Command, context: &Context) -> Result<()> {
    match command {
        Command::Plan(args) => Box::pin(plan::run(args, context)).await,
        Command::Failover(args) => Box::pin(failover::run(args, context)).await,
        Command::Move(args) => Box::pin(placement::run(args, context)).await,
        Command::Purge(args) => Box::pin(purge::run(args, context)).await,
        Command::Restart(args) => Box::pin(restart::run(args, context)).await,
        Command::Backups(args) => Box::pin(backups::run(args, context)).await,
        Command::Restore(args) => Box::pin(restore::run(args, context)).await,
        Command::Promote(args) => Box::pin(promote::run(args, context)).await,
    }
}
