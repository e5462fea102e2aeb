//! `ttl`, `expire` and `persist`: show, set and remove the expiry of a record.

use std::time::Duration;

use kvfleet_api::tenant::bounds::{TTL_MAX_MS, TTL_MIN_MS};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::request::RecordUpdate;
pub use super::request::RecordUpdate as PersistArgs;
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

/// The member's own errors would suggest 0, and the parser's 500ms.
fn parse_lifetime(text: &str) -> std::result::Result<Duration, String> {
    let range = Duration::from_millis(TTL_MIN_MS)..=Duration::from_millis(TTL_MAX_MS);
    let ttl = parse_duration(text).ok().filter(|ttl| range.contains(ttl));
    ttl.ok_or_else(|| format!("use a duration from 1s to 3650d, such as 90s or 1d12h; {AMBIGUOUS_ZERO}"))
}

fn parse_time(text: &str) -> std::result::Result<String, &'static str> {
    match text.trim().trim_start_matches('0') {
        "" | "null" => Err(AMBIGUOUS_ZERO),
        _ => Ok(text.to_owned()),
    }
}

pub async fn show(args: &get::Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    print(&args.envelope(tenant).await?, output)
}

pub async fn expire(args: ExpireArgs, tenant: &TenantConnection, output: Output) -> Result<()> {
    let ttl = args.duration;
    let expires_at = args.expires_at;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_lifetime_names_the_range_and_persist() {
        for text in ["0", "500ms", "-1", "3651d"] {
            let hint = parse_lifetime(text).unwrap_err();
            assert!(hint.contains("1s to 3650d") && hint.contains("`persist`"), "{hint}");
        }
        assert!(parse_lifetime("1s").is_ok() && parse_lifetime("3650d").is_ok());
    }
}
