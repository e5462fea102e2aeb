//! `kvbackup abort`.

use kvfleet_identity::Role;

use super::terminal;
use crate::{
    error::Result,
    members::{MemberOptions, Members},
    restore, transfer,
};

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// The transfer id of the restore
    #[arg(value_name = "ID")]
    transfer: String,
    #[command(flatten)]
    members: MemberOptions,
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    let id = transfer::parse_id(&arguments.transfer)?;
    let transfers = restore::abort(&Members::new(&arguments.members, Role::Transfer)?, &id).await?;
    if transfers.is_empty() {
        return terminal::print(format_args!("No tenant is staged or committed under the transfer id {id}."));
    }
    let committed = transfers.iter().filter(|transfer| transfer.committed.is_some()).count();
    let dropped = transfers.len() - committed;
    terminal::print(format_args!(
        "Dropped {dropped} staged tenants. {committed} committed tenants stay restored."
    ))
}
