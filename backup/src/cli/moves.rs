//! `kvbackup move`.

use std::time::Duration;

use kvfleet_api::moves::MoverStatus;
use kvfleet_identity::Role;

use super::{terminal, values};
use crate::{
    error::Result,
    members::{MemberOptions, Members},
    mover::{
        manual::{self, MoveOptions},
        pending::PendingMoves,
    },
    status_server::{self, StatusOptions},
};

#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("action").required(true))]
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
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    let (members, freeze, linger) = (
        Members::new(&arguments.members, Role::Transfer)?,
        arguments.freeze,
        arguments.linger,
    );
    let Some(tenant) = arguments.tenant.as_deref().map(str::trim) else {
        let (mover, stop) = (PendingMoves::new(members, freeze), terminal::termination()?);
        let served = mover.clone();
        status_server::start(&arguments.status, move || served.status()).await?;
        mover.run(stop).await;
        return Ok(());
    };
    // A move of one tenant exits when it is blocked.
    status_server::start(&arguments.status, MoverStatus::default).await?;
    if let Some(to) = arguments.to {
        manual::run(&members, tenant, MoveOptions { to, freeze, linger }, terminal::termination()?).await?;
        terminal::print(format_args!("The tenant {tenant} is on shard {to}."))
    } else if manual::cancel(&members, tenant).await? {
        terminal::print(format_args!("Cancelled the move of the tenant {tenant}."))
    } else {
        terminal::print(format_args!("No tenant named {tenant} is moving."))
    }
}
