//! `apply-max-ttl`: gives the tenant's `ttl.max` to the records that would outlive it, because they were written before it was set.

use std::time::Duration;

use kvfleet_api::usage::Usage;
use kvfleet_client::data::Operation;
use kvfleet_units::duration;
use serde::Deserialize;
use serde_json::json;

use crate::{
    connect::TenantConnection,
    error::{Error, Result},
    output::{self, Confirmation, Output, count},
};

/// The number of keys in a page, and thus in a batch.
const PAGE_KEYS: u64 = 100;
/// The number of times that a page is read while other clients change its records.
const MAX_ATTEMPTS: u32 = 10;
/// The statuses of an update whose record was deleted or changed after the scan.
const OVERTAKEN: [u16; 2] = [404, 412];

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Count the records, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Deserialize)]
struct Page {
    items: Vec<Lifetime>,
    cursor: Option<String>,
}

#[derive(Deserialize)]
struct Lifetime {
    key: String,
    revision: u64,
    /// The remaining time by the members' clock. `None` if the record never expires.
    ttl_seconds: Option<u64>,
}

/// One pass over the tenant's keys.
struct Pass<'a> {
    tenant: &'a TenantConnection,
    max_ms: u64,
    page_keys: u64,
    /// The number of records that were changed, or counted by a dry run.
    records: u64,
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let Usage { limits, .. } = tenant.read_json("usage", &()).await?;
    let label = tenant.label();
    let max_ms = limits
        .ttl_max_ms
        .ok_or_else(|| Error::usage(format!("{label} has no maximum TTL; set ttl.max in its Tenant first")))?;
    let max = duration::format(max_ms);
    let mut pass = Pass {
        tenant,
        max_ms,
        page_keys: PAGE_KEYS.min(limits.max_batch_operations),
        records: 0,
    };

    if args.dry_run {
        pass.count_all().await?;
        let text = format!("would set a TTL of {max} on {} of {label}", count(pass.records, "record"));
        return output.result(&json!({"would_change": pass.records}), text);
    }

    args.confirmation
        .ask(&format!("make every record of {label} expire within {max}"))?;
    let result = pass.change_all().await;
    let records = count(pass.records, "record");
    result.map_err(|error| error.context(format_args!("stopped after {records}, so run the command again")))?;
    output.result(
        &json!({"changed": pass.records}),
        format_args!("set a TTL of {max} on {records} of {label}"),
    )
}

impl Pass<'_> {
    async fn count_all(&mut self) -> Result<()> {
        let mut cursor = None;
        loop {
            let page = self.exempt_records(cursor.as_deref()).await?;
            self.records += page.items.len() as u64;
            cursor = page.cursor;
            if cursor.is_none() {
                return Ok(());
            }
        }
    }

    async fn change_all(&mut self) -> Result<()> {
        let mut cursor = self.change_page(None).await?;
        while let Some(next) = cursor {
            cursor = self.change_page(Some(&next)).await?;
        }
        Ok(())
    }

    /// Returns the next cursor. Each update is conditional, so that it cannot extend a TTL that a client has just set. A changed record
    /// may have kept its expiry, so the page is then read again.
    async fn change_page(&mut self, cursor: Option<&str>) -> Result<Option<String>> {
        let max = Duration::from_millis(self.max_ms);
        let mut contended = String::new();
        for _ in 0..MAX_ATTEMPTS {
            let page = self.exempt_records(cursor).await?;
            if page.items.is_empty() {
                return Ok(page.cursor);
            }

            let update = |record: &Lifetime| Operation::update(&record.key).ttl(max).if_revision(record.revision);
            let updates: Vec<_> = page.items.iter().map(update).collect();
            let response = self.tenant.client().await?.batch_non_atomic(&updates).await?;
            self.records += response.updated.len() as u64;

            let failures: Vec<_> = response.results.iter().filter(|result| result.code.is_some()).collect();
            if let Some(refused) = failures.iter().find(|result| !OVERTAKEN.contains(&result.status)) {
                let detail = refused.detail.as_deref().unwrap_or_default();
                return Err(Error::other(format!("key {}: {detail}", output::quoted(&refused.key))));
            }
            let Some(overtaken) = failures.first() else {
                return Ok(page.cursor);
            };
            contended.clone_from(&overtaken.key);
        }
        Err(Error::other(format!(
            "key {} changes too often; set its TTL with `kubectl kv expire`",
            output::quoted(&contended)
        )))
    }

    /// Reads a page, and keeps the records that would outlive the maximum.
    async fn exempt_records(&self, cursor: Option<&str>) -> Result<Page> {
        let limit = self.page_keys.to_string();
        let query = [
            ("keys_only", Some("true")),
            ("consistency", Some("linearizable")),
            ("limit", Some(limit.as_str())),
            ("cursor", cursor),
        ];
        let mut page: Page = self.tenant.read_json("keys", &query).await?;
        let max_seconds = self.max_ms.div_ceil(1_000);
        page.items.retain(|record| record.ttl_seconds.is_none_or(|ttl| ttl > max_seconds));
        Ok(page)
    }
}
