//! `ttl`, `expire` and `persist`: show, set and remove the expiry of a record.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;

pub use super::request::RecordUpdate as PersistArgs;
use super::request::RecordUpdate;
use crate::{
    connect::{TenantConnection, parse_response},
    error::Result,
    output::{self, Output, whole_seconds},
    records::{
        flags::{ExpiryFlags, parse_duration},
        get,
        put::at_revision,
    },
};

/// The API reads 0 as no expiry, and Redis as a delete.
const AMBIGUOUS_ZERO: &str = "to remove the expiry, use `persist`; to delete the key, use `del`";

#[derive(Debug, clap::Args)]
pub struct ExpireArgs {
    #[command(flatten)]
    record: RecordUpdate,
    /// The time from now, such as 90s, 12h or 7d
    #[arg(required_unless_present = "expires_at", allow_negative_numbers = true, value_parser = parse_lifetime)]
    duration: Option<Duration>,
    /// Expire at this time: RFC 3339 or Unix milliseconds
    #[arg(long, value_name = "TIME", conflicts_with = "duration", value_parser = parse_time)]
    expires_at: Option<String>,
}

#[derive(Deserialize, Serialize)]
struct Expiry {
    key: String,
    revision: u64,
    ttl_seconds: Option<u64>,
    expires_at: Option<String>,
}

fn parse_lifetime(text: &str) -> std::result::Result<Duration, String> {
    Some(parse_duration(text)?)
        .filter(|ttl| !ttl.is_zero())
        .ok_or_else(|| AMBIGUOUS_ZERO.to_owned())
}

fn parse_time(text: &str) -> std::result::Result<String, &'static str> {
    match text.trim().trim_start_matches('0') {
        "" | "null" => Err(AMBIGUOUS_ZERO),
        _ => Ok(text.to_owned()),
    }
}

pub async fn show(args: &get::Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    print(&args.read(tenant, Some("item")).await?, output)
}

pub async fn expire(args: ExpireArgs, tenant: &TenantConnection, output: Output) -> Result<()> {
    let (ttl, expires_at) = (args.duration, args.expires_at);
    set(&args.record, ExpiryFlags { ttl, expires_at }, tenant, output).await
}

pub async fn persist(record: &PersistArgs, tenant: &TenantConnection, output: Output) -> Result<()> {
    let ttl = Some(Duration::ZERO);
    set(record, ExpiryFlags { ttl, expires_at: None }, tenant, output).await
}

async fn set(record: &RecordUpdate, expiry: ExpiryFlags, tenant: &TenantConnection, output: Output) -> Result<()> {
    let response = record.patch(tenant, |request| request.query(&expiry.parameters())).await?;
    if !response.body.is_empty() {
        return print(&response.body, output);
    }
    output.result(
        &json!({"key": record.key, "revision": response.revision}),
        format_args!(
            "changed the expiry of {}{}",
            output::key(&record.key),
            at_revision(response.revision)
        ),
    )
}

fn print(envelope: &[u8], output: Output) -> Result<()> {
    let expiry: Expiry = parse_response(envelope)?;
    let remaining = output::age(Duration::from_secs(expiry.ttl_seconds.unwrap_or(0)));
    let state = match &expiry.expires_at {
        Some(time) => format!("expires in {remaining}, at {}", whole_seconds(time)),
        None => "does not expire".to_owned(),
    };
    output.result(&expiry, format_args!("{} {state}", output::key(&expiry.key)))
}
