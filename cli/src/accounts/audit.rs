//! `audit`: prints the audit trail.

use std::num::NonZeroUsize;

use kvfleet_api::account::AuditEntry;

use super::listing;
use crate::{
    connect::TenantConnection,
    error::Result,
    output::{Output, whole_seconds},
};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Print only the newest N entries
    #[arg(long, value_name = "N")]
    limit: Option<NonZeroUsize>,
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let entries: Vec<AuditEntry> = listing::read(tenant, "audit", args.limit.map_or(listing::ALL, NonZeroUsize::get)).await?;
    listing::print(output, &entries, ["TIME", "ACTOR", "ACTION", "TARGET"], |entry| {
        [
            whole_seconds(&entry.time),
            entry.actor.clone(),
            entry.action.clone(),
            entry.target.clone(),
        ]
    })
}
