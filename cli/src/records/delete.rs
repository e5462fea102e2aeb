//! `del`: deletes a key, or a range after showing it.

use std::time::{Duration, Instant};

use clap::builder::NonEmptyStringValueParser;
use kvfleet_api::{
    header,
    range::{RangeDeleted, RangeLeft},
};
use kvfleet_client::data::{Client, ScanOptions};
use reqwest::{Method, RequestBuilder};
use serde_json::json;

use super::{
    flags::WriteFlags,
    put::{at_revision, revision_of},
};
use crate::{
    connect::TenantConnection,
    error::{Error, ErrorKind, Result},
    output::{self, Confirmation, Output},
};

/// The number of keys that are shown before a range is deleted.
const EXAMPLES: u32 = 5;
const WAIT_INTERVAL: Duration = Duration::from_millis(250);
const WAIT_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The flags that apply only to the delete of one key.
const CONDITIONS: [&str; 3] = ["if_revision", "if_exists", "timestamp"];

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("selection").required(true))]
pub struct Args {
    /// The key. Put `--` before one that starts with `-`
    #[arg(group = "selection", allow_negative_numbers = true, value_parser = NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// Delete all keys that start with this text
    #[arg(long, group = "selection", conflicts_with_all = CONDITIONS, value_parser = parse_prefix)]
    prefix: Option<String>,
    /// Delete all keys of the tenant
    #[arg(long, group = "selection", conflicts_with_all = CONDITIONS)]
    all: bool,
    /// Show what would be deleted, and change nothing
    #[arg(long, conflicts_with_all = CONDITIONS)]
    dry_run: bool,
    #[command(flatten)]
    write: WriteFlags,
    /// After deleting more than 1,000 keys, wait until their share of the quota is free
    #[arg(long, conflicts_with_all = ["key", "dry_run"])]
    wait: bool,
    /// Succeed if the key does not exist
    #[arg(long)]
    ignore_not_found: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

fn parse_prefix(text: &str) -> std::result::Result<String, &'static str> {
    if text.is_empty() {
        return Err("an empty prefix matches every key; to delete them all, use --all");
    }
    Ok(text.to_owned())
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let Some(key) = &args.key else {
        return delete_range(args, tenant, output).await;
    };
    let (existed, revision) = if args.dry_run {
        match tenant.read("keys", &[("key", key)]).await {
            Err(error) if error.is_missing_key() => (false, None),
            result => result.map(|_| (true, None))?,
        }
    } else {
        let build = |request| args.write.apply(request, key);
        let response = tenant.write(Method::DELETE, "keys", build).await?;
        let existed = response.headers().get(header::EXISTED).is_none_or(|existed| existed != "false");
        let revision = if existed { revision_of(&response) } else { None };
        (existed, revision)
    };
    if !existed && !args.ignore_not_found {
        return Err(Error::not_found(format!("key {} does not exist", output::quoted(key))));
    }
    let action = match (existed, args.dry_run) {
        (false, _) => "does not exist".to_owned(),
        (true, true) => "would be deleted".to_owned(),
        (true, false) => format!("deleted{}", at_revision(revision)),
    };
    let document = if args.dry_run {
        json!({"would_delete": u8::from(existed)})
    } else {
        json!({"deleted": u8::from(existed), "revision": revision})
    };
    output.result(&document, format_args!("{} {action}", output::key(key)))
}

async fn delete_range(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let client = tenant.client().await?;
    let (count, examples) = preview(&client, args.prefix.as_deref()).await?;
    let selection = args
        .prefix
        .as_ref()
        .map(|prefix| format!(" with the prefix {}", output::quoted(prefix)));
    let describe = |count| {
        let keys = output::count(count, "key");
        let selection = selection.as_deref().unwrap_or_default();
        format!("{keys}{selection} of {}", tenant.label())
    };
    if args.dry_run {
        let text = format!("would delete {}{examples}", describe(count));
        return output.result(&json!({"would_delete": count}), text);
    }
    if count == 0 {
        return output.result(&json!({"deleted": 0, "revision": null}), format_args!("deleted {}", describe(0)));
    }
    let all = if args.all { "all " } else { "" };
    args.confirmation.ask(&format!("delete {all}{}{examples}", describe(count)))?;
    let selector = args.prefix.as_deref().map_or(("all", "true"), |prefix| ("prefix", prefix));
    let build = |request: RequestBuilder| request.query(&[selector]).query(&args.write.ack.query());
    let response = tenant.write(Method::DELETE, "keys", build).await?;
    let deletion: RangeDeleted = response.json().await.map_err(Error::of_write)?;
    if args.wait
        && deletion.progress.is_some()
        && let Some(revision) = deletion.revision
    {
        // Not `Unavailable`, which would invite a second delete.
        let failed = |error| Error::other(format!("the keys were deleted at revision {revision}, but --wait failed: {error}"));
        await_removal(tenant, revision).await.map_err(failed)?;
    }
    // A member does not count a large range, so the preview's count is the best that is known.
    let deleted = deletion.deleted.map_or_else(|| format!("about {}", describe(count)), describe);
    output.result(
        &json!({"deleted": deletion.deleted, "revision": deletion.revision}),
        format_args!("deleted {deleted}{}", at_revision(deletion.revision)),
    )
}

async fn await_removal(tenant: &TenantConnection, revision: u64) -> Result<()> {
    let start = Instant::now();
    while start.elapsed() < WAIT_TIMEOUT {
        let RangeLeft { left, more } = tenant.read_json(&format!("deletions/{revision}"), &()).await?;
        if left == 0 && !more {
            return Ok(());
        }
        tokio::time::sleep(WAIT_INTERVAL).await;
    }
    Err(Error::other("their space is not free after an hour; see `kubectl kv usage`"))
}

/// Counts the keys of a range, and names the first ones in parentheses if the caller may read them.
async fn preview(client: &Client, prefix: Option<&str>) -> Result<(u64, String)> {
    let options = ScanOptions {
        prefix: prefix.map(str::to_owned),
        limit: Some(EXAMPLES),
        keys_only: true,
        ..ScanOptions::default()
    };
    let page = match (client.scan(&options).await.map_err(Error::from), prefix) {
        // A dry run needs only the scope `write`, but must count within the timeout of one request.
        (Err(error), Some(prefix)) if error.kind == ErrorKind::Denied => return Ok((client.would_delete(prefix).await?, String::new())),
        (Err(error), None) if error.kind == ErrorKind::Denied && client.whoami().await?.scope == ["write"] => {
            return Ok((client.usage().await?.keys.used, String::new()));
        }
        (page, _) => page?,
    };
    let count = client.count(&options).await?;
    let mut keys: Vec<_> = page.items.iter().map(|record| output::key(&record.key)).collect();
    if keys.is_empty() {
        return Ok((count, String::new()));
    }
    keys.extend((count > keys.len() as u64).then(|| "…".into()));
    Ok((count, format!(" ({})", keys.join(", "))))
}
