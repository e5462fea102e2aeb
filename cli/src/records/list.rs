//! `ls`: prints keys and folders, one page at a time.

use std::num::NonZeroU64;

use clap::builder::NonEmptyStringValueParser;
use serde::Deserialize;
use serde_json::json;

use super::{
    flags::{Parameter, ReadFlags},
    pages::ScanPage,
};
use crate::{
    connect::{TenantConnection, parse_response},
    error::Result,
    output::{self, Output, whole_seconds},
};

const PAGE_SIZE: u64 = 1_000;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// List only keys that start with this text
    #[arg(allow_negative_numbers = true)]
    prefix: Option<String>,
    /// The text that ends the name of a folder
    #[arg(long, value_name = "TEXT", default_value = "/", allow_hyphen_values = true, value_parser = NonEmptyStringValueParser::new())]
    delimiter: String,
    /// List all keys instead of folders
    #[arg(short, short_alias = 'R', long, conflicts_with = "delimiter")]
    recursive: bool,
    /// Also show kind, revision, time of the last write and expiry
    #[arg(short, long)]
    long: bool,
    /// With -l: also show the bytes that count against the quota
    #[arg(long, requires = "long")]
    sizes: bool,
    /// Print only the number of keys, including those in folders
    #[arg(long, conflicts_with_all = ["long", "limit", "delimiter", "reverse"])]
    count: bool,
    /// Stop after this many entries
    #[arg(long, value_name = "N", value_parser = limit)]
    limit: Option<NonZeroU64>,
    /// List only keys from this one on
    #[arg(long, value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    start: Option<String>,
    /// List only keys below this one
    #[arg(long, value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    end: Option<String>,
    /// Continue a list after this key
    #[arg(long, value_name = "KEY", value_parser = NonEmptyStringValueParser::new())]
    start_after: Option<String>,
    /// List in descending order
    #[arg(long)]
    reverse: bool,
    #[command(flatten)]
    pub read: ReadFlags,
}

impl Args {
    /// Returns the parameters that select the keys, and those of one `page`.
    fn query(&self, page: impl IntoIterator<Item = Parameter>) -> Vec<Parameter> {
        let range = [
            ("prefix", self.prefix.clone()),
            ("start", self.start.clone()),
            ("end", self.end.clone()),
            ("start_after", self.start_after.clone()),
            ("reverse", self.reverse.then(|| "true".to_owned())),
        ];
        self.read.query(range.into_iter().chain(page))
    }
}

#[derive(Deserialize)]
struct CountPage {
    count: u64,
    cursor: Option<String>,
}

/// A record, or a folder, which has only its name.
#[derive(Deserialize)]
struct Entry {
    #[serde(alias = "prefix")]
    key: String,
    kind: Option<String>,
    revision: Option<u64>,
    updated_at: Option<String>,
    expires_at: Option<String>,
    quota_bytes: Option<u64>,
}

fn limit(text: &str) -> std::result::Result<NonZeroU64, &'static str> {
    text.trim().parse().map_err(|_| "use a whole number, 1 or more")
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    if args.count {
        let count = count(args, tenant).await?;
        return output.result(&json!({"count": count}), count);
    }
    let limit = args.limit.map_or(u64::MAX, NonZeroU64::get);
    let mut cursor = None;
    let mut listed = 0;
    let detail = if args.sizes { "sizes" } else { "keys_only" };
    loop {
        // One more than the limit shows whether the list is cut short.
        let page_size = (limit - listed).saturating_add(1).min(PAGE_SIZE);
        let query = [
            ("delimiter", (!args.recursive).then(|| args.delimiter.clone())),
            ("limit", Some(page_size.to_string())),
            ("cursor", cursor),
            (detail, Some("true".to_owned())),
        ];
        let page: ScanPage = tenant.read_json("keys", &args.query(query)).await?;

        let entries = page.items.iter().chain(&page.prefixes);
        let entries = entries.map(|json| Ok((parse_response::<Entry>(json.get().as_bytes())?, json.get())));
        let mut entries = entries.collect::<Result<Vec<_>>>()?;
        entries.sort_by(|(left, _), (right, _)| left.key.cmp(&right.key));
        if args.reverse {
            entries.reverse();
        }
        let is_cut = entries.len() as u64 > limit - listed;
        entries.truncate(usize::try_from(limit - listed).unwrap_or(usize::MAX));
        if listed == 0 && !entries.is_empty() && args.long && !output.is_json() {
            output.text(row(["KIND", "REVISION", "UPDATED", "EXPIRES", "BYTES", "KEY"], args))?;
        }
        print(&entries, args, output)?;
        listed += entries.len() as u64;
        if is_cut {
            output.note(format_args!("There are more entries than --limit {limit}."));
        } else if listed == 0 && page.cursor.is_none() && output.is_terminal() {
            output.note("No keys found.");
        }
        cursor = page.cursor;
        if is_cut || cursor.is_none() {
            return Ok(());
        }
    }
}

async fn count(args: &Args, tenant: &TenantConnection) -> Result<u64> {
    let mut cursor = None;
    let mut total = 0;
    loop {
        let query = args.query([("count", Some("true".to_owned())), ("cursor", cursor)]);
        let page: CountPage = tenant.read_json("keys", &query).await?;
        cursor = page.cursor;
        total += page.count;
        if cursor.is_none() {
            return Ok(total);
        }
    }
}

fn print(entries: &[(Entry, &str)], args: &Args, output: Output) -> Result<()> {
    let join = |line: &dyn Fn(&Entry, &str) -> String| entries.iter().map(|(entry, json)| line(entry, json)).collect::<Vec<_>>().join("\n");
    match entries {
        [] => Ok(()),
        _ if output.is_json() => output.json_text(&join(&|_, json| json.to_owned())),
        _ if args.long => output.text(join(&|entry, _| long_row(entry, args))),
        _ => output.text(join(&|entry, _| output::key_for_stdout(&entry.key).into_owned())),
    }
}

fn long_row(entry: &Entry, args: &Args) -> String {
    let time = |time: &Option<String>| time.as_deref().map_or("-".to_owned(), whole_seconds);
    let number = |number: Option<u64>| number.map_or("-".to_owned(), |number| number.to_string());
    row(
        [
            entry.kind.as_deref().unwrap_or("folder"),
            &number(entry.revision),
            &time(&entry.updated_at),
            &time(&entry.expires_at),
            &number(entry.quota_bytes),
            &output::key(&entry.key),
        ],
        args,
    )
}

/// The widths are fixed, so that the columns of all pages align.
fn row([kind, revision, updated, expires, bytes, key]: [&str; 6], args: &Args) -> String {
    let bytes = if args.sizes { format!("{bytes:>10}   ") } else { String::new() };
    format!("{kind:<7}   {revision:<10}   {updated:<20}   {expires:<20}   {bytes}{key}")
}
