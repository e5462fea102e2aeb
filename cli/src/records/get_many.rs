//! `mget`: prints several records from one snapshot.

use clap::builder::NonEmptyStringValueParser;
use kvfleet_client::data::{self, Record};
use reqwest::{Method, RequestBuilder};
use serde::Deserialize;
use serde_json::{json, value::RawValue};

use super::{flags::ReadFlags, get::printable};
use crate::{
    connect::{Effect, TenantConnection, parse_response, send},
    error::{Error, Result},
    output::{self, Output},
};

/// The largest page that a member returns.
const MAX_BYTES: u64 = 8 << 20;
/// Members of 0.2.0 and 0.3.0 may truncate a `value_base64` that crosses a multiple of this offset in the response.
const CHUNK_BYTES: usize = 64 << 10;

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
struct Snapshot<'a> {
    #[serde(borrow)]
    items: Vec<&'a RawValue>,
    #[serde(default)]
    left: Vec<String>,
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let query = args.read.query([("max_bytes", Some(MAX_BYTES.to_string()))]);
    let keys = json!({"keys": args.key});
    let attempt = async |request: RequestBuilder| Ok::<_, data::Error>(send(request.query(&query).json(&keys)).await?.bytes().await?);
    let body = tenant.retry(Effect::Read, Method::POST, "batch/get", attempt).await?;
    let Snapshot { items, left } = parse_response(&body)?;
    if !left.is_empty() {
        let limit = output::bytes(MAX_BYTES);
        return Err(Error::usage(format!(
            "the records exceed {limit}, the most of one snapshot; pass fewer keys, or use `export`"
        )));
    }

    let items = parse_verified(&items, &body, &args.read, tenant).await?;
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

/// Parses `items`, which are slices of `body`, and compares each value that may be truncated with a read of its key alone.
async fn parse_verified(items: &[&RawValue], body: &[u8], flags: &ReadFlags, tenant: &TenantConnection) -> Result<Vec<Record>> {
    let mut records = Vec::new();
    for json in items.iter().map(|item| item.get()) {
        let record = parse_response::<Record>(json.as_bytes());
        let offset = json.as_ptr().addr() - body.as_ptr().addr();
        if offset % CHUNK_BYTES + json.len() >= CHUNK_BYTES && json.contains("\"value_base64\"") {
            let truncated = || Error::other("the member has truncated a binary value; upgrade it to 0.4.0 or later, or use `get`");
            let record = record.as_ref().map_err(|_| truncated())?;
            let query = flags.query([("key", Some(record.key.clone())), ("view", Some("item".to_owned()))]);
            match tenant.read_json::<Record>("keys", &query).await {
                Ok(single) if single.value == record.value => {}
                Ok(single) if single.revision == record.revision => return Err(truncated()),
                Err(error) if !error.is_missing_key() => return Err(error),
                _ => {
                    return Err(Error::unavailable(
                        "a binary value changed while it was verified; repeat the command",
                    ));
                }
            }
        }
        records.push(record?);
    }
    Ok(records)
}
