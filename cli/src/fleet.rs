//! Shows the health and the load of clusters, and collects support bundles. Nothing here changes a cluster.

mod bundle;
pub mod costs;
pub mod diagnosis;
mod members;
pub mod moves;
pub mod page;
pub mod quotas;
pub mod related;
pub mod retained;
mod shards;
mod status;
pub mod summary;
pub mod target;
mod top;

use crate::{context::Context, error::Result};

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Show the health of a cluster and the cause of high latency, or list all clusters
    Status(status::Args),
    /// List the members of a cluster
    Members(target::TargetOptions),
    /// List the tenants of each shard by size and load
    Shards(shards::Args),
    /// Rank the tenants by cost, and show the request rates, errors and latency of the members
    Top(top::Args),
    /// Collect a cluster's resources, events, logs and metrics in an archive, without Secrets, keys or values
    SupportBundle(bundle::Args),
}

pub async fn run(command: Command, context: &Context) -> Result<()> {
    match command {
        Command::Status(args) => Box::pin(status::run(&args, context)).await,
        Command::Members(target) => Box::pin(members::run(&target, context)).await,
        Command::Shards(args) => Box::pin(shards::run(&args, context)).await,
        Command::Top(args) => Box::pin(top::run(&args, context)).await,
        Command::SupportBundle(args) => Box::pin(bundle::run(&args, context)).await,
    }
}
