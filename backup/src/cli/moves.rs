//! `kvbackup move`.

use std::time::Duration;

use kvfleet_api::moves::MoverStatus;
use kvfleet_identity::Role;

use super::{terminal, values};
use crate::{
    error::Result,
    members::{MemberOptions, Members},
    mover::{
        keep,
        manual::{self, Ended, MoveOptions},
        pending::PendingMoves,
    },
    repository::{Access, Repository, RepositoryOptions},
    status_server::{self, StatusOptions},
};

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("action").required(true))]
#[command(mut_arg("repository", optional_repository))]
pub(super) struct Arguments {
    /// The tenant's name
    #[arg(required_unless_present = "pending", conflicts_with = "pending")]
    tenant: Option<String>,
    /// Move the tenant to this shard, or resume that move
    #[arg(long, value_name = "SHARD", group = "action")]
    to: Option<u32>,
    /// Cancel the tenant's move, unless it has left its shard
    #[arg(long, group = "action")]
    cancel: bool,
    /// After a shard has lost data: keep what this shard has of the tenant, and delete its other copies
    #[arg(long, value_name = "SHARD", group = "action", conflicts_with_all = ["freeze", "linger"])]
    keep: Option<u32>,
    /// Copy and commit all moves that the operator begins, until a signal
    #[arg(long, group = "action")]
    pending: bool,
    /// The longest time for which one freeze pauses the tenant's writes, up to 1m
    #[arg(long, default_value = "3s", value_name = "DURATION", value_parser = values::freeze, conflicts_with = "cancel")]
    freeze: Duration,
    /// The time for which the old shard keeps the tenant's rows after the commit, up to 24h
    #[arg(long, default_value = "60s", value_name = "DURATION", value_parser = values::linger, conflicts_with_all = ["cancel", "pending"])]
    linger: Duration,
    #[command(flatten)]
    members: MemberOptions,
    #[command(flatten)]
    status: StatusOptions,
    #[command(flatten)]
    repository: Option<RepositoryOptions>,
}

/// clap fills an optional struct if an argument of its group is present, and leaves that group empty if the struct flattens others.
fn optional_repository(argument: clap::Arg) -> clap::Arg {
    let help = "The cluster's backup. With --to, the old shard keeps the tenant's rows until it has a recovery point from the new one";
    argument.required(false).group("RepositoryOptions").help(help)
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    let members = Members::new(&arguments.members, Role::Transfer)?;
    let freeze = arguments.freeze;
    let linger = arguments.linger;
    let Some(tenant) = arguments.tenant.as_deref().map(str::trim) else {
        let mover = PendingMoves::new(members, freeze);
        let stop = terminal::termination()?;
        let served = mover.clone();
        status_server::start(&arguments.status, move || served.status()).await?;
        mover.run(stop).await;
        return Ok(());
    };
    // A move of one tenant exits when it is blocked.
    status_server::start(&arguments.status, MoverStatus::default).await?;
    let ended = match (arguments.to, arguments.keep) {
        (Some(to), _) => {
            let open = |options| Repository::open(options, Access::Existing);
            let repository = arguments.repository.as_ref().map(open).transpose()?;
            let options = MoveOptions {
                to,
                freeze,
                linger,
                repository,
            };
            manual::run(&members, tenant, options, terminal::termination()?).await?
        }
        (None, Some(kept)) => keep::run(&members, tenant, kept).await?,
        (None, None) => manual::cancel(&members, tenant).await?,
    };
    terminal::print(match ended {
        Ended::OnShard(shard) => format!("The tenant {tenant} is on shard {shard}."),
        Ended::Deleted => format!("The tenant {tenant} no longer exists. Deleted the rows that its move had left."),
        Ended::Cancelled => format!("Cancelled the move of the tenant {tenant}."),
        Ended::NotMoving => format!("No tenant named {tenant} is moving."),
    })
}
