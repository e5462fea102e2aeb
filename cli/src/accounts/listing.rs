//! Reads and prints the paged lists of tokens, users and audit entries.

use std::num::NonZeroUsize;

use kvfleet_api::account::{AuditEntry, Listing};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;

use crate::{
    connect::TenantConnection,
    error::Result,
    output::{Output, whole_seconds},
};

/// More than a tenant can have of any of these lists.
pub const ALL: usize = 10_000;

/// Returns the first `limit` entries of `resource`.
pub async fn read<T: DeserializeOwned>(tenant: &TenantConnection, resource: &str, limit: usize) -> Result<Vec<T>> {
    let mut items = Vec::new();
    let mut cursor = None;
    loop {
        let page_size = (limit - items.len()).min(1_000).to_string();
        let page: Listing<T> = tenant
            .read_json(resource, &[("limit", Some(page_size)), ("cursor", cursor)])
            .await?;
        items.extend(page.items);
        cursor = page.cursor;
        if cursor.is_none() || items.len() >= limit {
            return Ok(items);
        }
    }
}

pub fn print<T: Serialize, const N: usize>(output: Output, items: &[T], header: [&str; N], row: impl Fn(&T) -> [String; N]) -> Result<()> {
    if output.is_json() {
        return output.json(&json!({"items": items}));
    }
    output.table(&header, &items.iter().map(|item| row(item).into()).collect::<Vec<_>>())
}

#[derive(Debug, clap::Args)]
pub struct AuditArgs {
    /// Print only the newest N entries
    #[arg(long, value_name = "N")]
    limit: Option<NonZeroUsize>,
}

pub async fn audit(args: &AuditArgs, tenant: &TenantConnection, output: Output) -> Result<()> {
    let entries: Vec<AuditEntry> = read(tenant, "audit", args.limit.map_or(ALL, NonZeroUsize::get)).await?;
    print(output, &entries, ["TIME", "ACTOR", "ACTION", "TARGET"], |entry| {
        [
            whole_seconds(&entry.time),
            entry.actor.clone(),
            entry.action.clone(),
            entry.target.clone(),
        ]
    })
}
