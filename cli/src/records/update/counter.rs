//! `incr`: adds to a counter.

use kvfleet_api::record::Kind;
use serde::Deserialize;

use super::request::RecordUpdate;
use crate::{
    connect::{TenantConnection, parse_response},
    error::Result,
    output::Output,
    records::flags::ExpiryFlags,
};

#[derive(Debug, clap::Args)]
#[command(allow_negative_numbers = true)]
pub struct Args {
    #[command(flatten)]
    record: RecordUpdate,
    /// The number to add. A negative one subtracts
    #[arg(default_value = "1", value_parser = parse_integer)]
    amount: i64,
    /// Change nothing if the result would be below this
    #[arg(long, value_name = "N", value_parser = parse_integer)]
    min: Option<i64>,
    /// Change nothing if the result would be above this
    #[arg(long, value_name = "N", value_parser = parse_integer)]
    max: Option<i64>,
    #[command(flatten)]
    expiry: ExpiryFlags,
}

#[derive(Deserialize)]
struct Counter {
    value: String,
}

fn parse_integer(text: &str) -> std::result::Result<i64, &'static str> {
    text.trim()
        .parse()
        .map_err(|_| "use a whole number that fits in 64 bits, such as 5 or -1")
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let fields = [("add", args.amount.into()), ("min", args.min.into()), ("max", args.max.into())];
    let body = args.record.post(tenant, Kind::Counter, &fields, &args.expiry).await?;
    let Counter { value } = parse_response(&body)?;
    if output.is_json() {
        output.json_response(&body)
    } else {
        output.text(value)
    }
}
