//! `mget`: prints several records from one snapshot.

use clap::builder::NonEmptyStringValueParser;
use kvfleet_client::data::Record;
use reqwest::{Method, RequestBuilder};
use serde::Deserialize;
use serde_json::json;

use super::{flags::ReadFlags, get::printable};
use crate::{
    connect::{Attempts, Effect, TenantConnection, fetch, parse_response},
    error::{Error, Result},
    output::{self, Output},
};

/// The largest page that a member returns.
const MAX_BYTES: u64 = 8 << 20;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Up to 1,000 keys
    #[arg(required = true, allow_negative_numbers = true, value_parser = NonEmptyStringValueParser::new())]
    key: Vec<String>,
    /// Succeed if a key does not exist
    #[arg(long)]
    ignore_not_found: bool,
    #[command(flatten)]
    pub read: ReadFlags,
}

#[derive(Deserialize)]
struct Snapshot {
    items: Vec<Record>,
    #[serde(default)]
    left: Vec<String>,
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let query = args.read.query([("max_bytes", Some(MAX_BYTES.to_string()))]);
    let keys = json!({"keys": args.key});
    let attempts = Attempts::new(Effect::Read, tenant.timeout());
    let attempt = |request: RequestBuilder| fetch(request.query(&query).json(&keys));
    let body = tenant.retry(attempts, Method::POST, "batch/get", attempt).await?;
    let Snapshot { items, left } = parse_response(&body)?;
    if !left.is_empty() {
        let limit = output::bytes(MAX_BYTES);
        return Err(Error::usage(format!(
            "the records exceed {limit}, the most of one snapshot; pass fewer keys, or use `export`"
        )));
    }

    if output.is_json() {
        output.json_response(&body)?;
    } else if !items.is_empty() {
        let row = |record: &Record| {
            vec![
                output::key(&record.key).into_owned(),
                match &record.value {
                    Some(value) => printable(value),
                    None => format!("({})", output::count(record.count.unwrap_or(0), "element")),
                },
            ]
        };
        output.table(&["KEY", "VALUE"], &items.iter().map(row).collect::<Vec<_>>())?;
    }

    // Omitted values and missing keys are reported last, so that the other records are still printed.
    let large = items.iter().filter(|record| record.value.is_none());
    let large: Vec<_> = large.map(|record| output::quoted(&record.key)).collect();
    if !large.is_empty() {
        let keys = output::names(&large);
        return Err(Error::conflict(format!(
            "these collections exceed 8 MiB, so their values are left out: {keys}; use the Redis port, or `export`"
        )));
    }

    let missing = args.key.iter().filter(|key| items.iter().all(|record| record.key != **key));
    let missing: Vec<_> = missing.map(|key| output::quoted(key)).collect();
    if missing.is_empty() || args.ignore_not_found {
        return Ok(());
    }
    Err(Error::not_found(format!("these keys do not exist: {}", output::names(&missing))))
}
