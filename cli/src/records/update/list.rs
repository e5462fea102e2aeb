//! `push` and `pop`: add and remove elements at an end of a list.

use kvfleet_api::record::Kind;
use serde::Deserialize;

use super::request::RecordUpdate;
use crate::{
    connect::{TenantConnection, parse_response},
    error::{Error, Result},
    output::{self, Output},
    records::{flags::ExpiryFlags, input::Input, put::at_revision},
};

#[derive(Debug, clap::Args)]
struct ListUpdate {
    #[command(flatten)]
    record: RecordUpdate,
    /// The end of the list. For a queue, push at the tail and pop at the head
    #[arg(long, default_value = "tail", value_parser = ["head", "tail"])]
    end: String,
    #[command(flatten)]
    expiry: ExpiryFlags,
}

#[derive(Debug, clap::Args)]
pub struct PushArgs {
    #[command(flatten)]
    list: ListUpdate,
    /// The elements, or a single `-` for one element per line of stdin
    #[arg(required = true, allow_negative_numbers = true)]
    element: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub struct PopArgs {
    #[command(flatten)]
    list: ListUpdate,
    /// Remove up to this many elements
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    count: u32,
}

#[derive(Deserialize)]
struct ChangedList {
    count: u64,
    revision: Option<u64>,
    #[serde(default)]
    values: Vec<String>,
}

pub async fn push(args: &PushArgs, tenant: &TenantConnection, output: Output) -> Result<()> {
    let ListUpdate { record, end, expiry } = &args.list;
    let elements = if args.element == ["-"] {
        let missing = || Error::usage("stdin is empty or a terminal; pipe in one element per line, or pass them as arguments");
        let bytes = Input::VALUE.read(None, None, output)?.ok_or_else(missing)?;
        Input::VALUE.decode(&bytes)?.lines().map(str::to_owned).collect()
    } else {
        args.element.clone()
    };
    let fields = [("op", "push".into()), ("end", end.as_str().into()), ("values", elements.into())];
    let body = record.post(tenant, Kind::List, &fields, expiry).await?;
    let list: ChangedList = parse_response(&body)?;
    if output.is_json() {
        return output.json_response(&body);
    }
    let key = output::key(&record.key);
    let length = output::count(list.count, "element");
    output.text(format_args!("{key} has {length}{}", at_revision(list.revision)))
}

pub async fn pop(args: &PopArgs, tenant: &TenantConnection, output: Output) -> Result<()> {
    let ListUpdate { record, end, expiry } = &args.list;
    let fields = [("op", "pop".into()), ("end", end.as_str().into()), ("count", args.count.into())];
    let body = record.post(tenant, Kind::List, &fields, expiry).await?;
    let ChangedList { values, .. } = parse_response(&body)?;
    if values.is_empty() {
        return Err(Error::not_found(format!("list {} is empty", output::quoted(&record.key))));
    }
    let printed = if output.is_json() {
        output.json_response(&body)
    } else if output.is_terminal() {
        values.iter().try_for_each(|value| output.text(output::escape(value)))
    } else {
        if args.count > 1 && values.iter().any(|value| value.contains('\n')) {
            output.note("warning: an element has several lines; use -o json to tell the elements apart");
        }
        output.raw((values.join("\n") + "\n").as_bytes())
    };
    // The list no longer has the elements, so even a closed pipe is an error.
    printed.map_err(|error| Error::other(format!("{error}, after removing {}", output::count(values.len() as u64, "element"))))
}
