//! `du`: prints the largest folders and keys, and their shares of the quotas.

use std::pin::pin;

use clap::builder::NonEmptyStringValueParser;
use indicatif::{HumanCount, ProgressBar};
use kvfleet_api::usage::Usage;
use serde_json::{Value, json};

use super::flags::ReadFlags;
use crate::{
    connect::TenantConnection,
    error::{Error, Result},
    interrupt,
    output::{self, Output, bytes, count},
    sizes::{Entry, SizeReport, SizeScan, share},
};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Count only keys that start with this text
    #[arg(allow_negative_numbers = true)]
    prefix: Option<String>,
    /// The text that ends the name of a folder. Default: both `/` and `:`
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true, value_parser = NonEmptyStringValueParser::new())]
    delimiter: Option<String>,
    /// The number of rows in each table, up to 1000
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    limit: u16,
    #[command(flatten)]
    pub read: ReadFlags,
}

pub async fn run(args: &Args, tenant: &TenantConnection, output: Output) -> Result<()> {
    let prefix = args.prefix.as_deref().unwrap_or_default();
    let usage: Usage = tenant.read_json("usage", &args.read.query([])).await?;

    // The number of keys is known only for the whole tenant.
    let progress = output.progress(prefix.is_empty().then_some(usage.keys.used), Some("keys"));
    let mut scan = SizeScan::new(prefix, args.delimiter.as_deref(), args.limit.into());
    let result = complete(&mut scan, &args.read, tenant, &progress).await;
    progress.finish_and_clear();
    if result.is_err() && scan.scanned_keys() == 0 {
        return result;
    }

    let report = scan.report();
    if output.is_json() {
        output.json(&document(&report, &usage))?;
    } else {
        print(&report, &usage, output)?;
    }
    print_notes(&report, &usage, output);
    result.map_err(|error| {
        error.context(format_args!(
            "the result covers only the first {}",
            count(scan.scanned_keys(), "key")
        ))
    })
}

/// Scans until the last page, an error or Ctrl-C.
async fn complete(scan: &mut SizeScan, read: &ReadFlags, tenant: &TenantConnection, progress: &ProgressBar) -> Result<()> {
    let read = read.query([]);
    let mut interrupted = pin!(interrupt::listen()?);
    while !scan.is_complete() {
        tokio::select! {
            result = scan.advance(tenant, &read) => result?,
            () = &mut interrupted => return Err(Error::other("the scan was interrupted")),
        }
        progress.set_position(scan.scanned_keys());
    }
    Ok(())
}

fn document(report: &SizeReport, usage: &Usage) -> Value {
    let largest = &report.largest;
    let folder = |folder: &Entry| json!({"prefix": folder.name, "bytes": folder.bytes, "keys": folder.keys});
    let key = |key: &Entry| json!({"key": key.name, "bytes": key.bytes});
    json!({
        "complete": report.is_complete,
        "total": folder(&largest.total),
        "usage": {"storage": usage.storage, "keys": usage.keys},
        "folders_by_bytes": largest.folders_by_bytes.iter().map(folder).collect::<Vec<_>>(),
        "folders_by_keys": largest.folders_by_keys.iter().map(folder).collect::<Vec<_>>(),
        "keys_by_bytes": largest.keys.iter().map(key).collect::<Vec<_>>(),
    })
}

fn print(report: &SizeReport, usage: &Usage, output: Output) -> Result<()> {
    let largest = &report.largest;
    let size_cells = |entry: &Entry| vec![bytes(entry.bytes), share(entry.bytes, usage.storage.provisioned)];
    let count_cells = |entry: &Entry| vec![HumanCount(entry.keys).to_string(), share(entry.keys, usage.keys.provisioned)];
    let name_cell = |entry: &Entry| vec![output::key(&entry.name).into_owned()];
    let folder_row = |entry: &Entry| [size_cells(entry), count_cells(entry), name_cell(entry)].concat();
    let key_row = |entry: &Entry| [size_cells(entry), name_cell(entry)].concat();

    output.table(&[], &summary(report, usage))?;
    for (title, folders) in [("size", &largest.folders_by_bytes), ("number of keys", &largest.folders_by_keys)] {
        if !folders.is_empty() {
            output.text(format_args!("\nLargest folders by {title}:"))?;
            let rows: Vec<_> = folders.iter().map(folder_row).collect();
            output.table(&["SIZE", "OF QUOTA", "KEYS", "OF QUOTA", "FOLDER"], &rows)?;
        }
    }
    if !largest.keys.is_empty() {
        output.text("\nLargest keys:")?;
        output.table(&["SIZE", "OF QUOTA", "KEY"], &largest.keys.iter().map(key_row).collect::<Vec<_>>())?;
    }
    Ok(())
}

/// Returns a row for each quota, with the total and with the place of most of it.
fn summary(report: &SizeReport, usage: &Usage) -> Vec<Vec<String>> {
    let total = &report.largest.total;
    let row = |title: &str, measure: fn(&Entry) -> u64, format: fn(u64) -> String, quota: u64, most: Option<&Entry>| {
        let used = measure(total);
        let mut text = format!("{}, {} of the quota of {}", format(used), share(used, quota), format(quota));
        if let Some(most) = most {
            text = format!("{text}; {} of that is in {}", share(measure(most), used), output::key(&most.name));
        }
        vec![title.to_owned(), text]
    };
    let number = |keys| HumanCount(keys).to_string();

    let mut rows = Vec::new();
    if !report.is_complete {
        rows.push(vec!["Partial:".to_owned(), "the scan did not finish".to_owned()]);
    }
    rows.push(row(
        "Storage:",
        |entry| entry.bytes,
        bytes,
        usage.storage.provisioned,
        report.most_bytes(),
    ));
    rows.push(row("Keys:", |entry| entry.keys, number, usage.keys.provisioned, report.most_keys()));
    rows
}

fn print_notes(report: &SizeReport, usage: &Usage, output: Output) {
    if let Some(unlisted) = report.unlisted_bytes(usage) {
        output.note(format_args!(
            "The tenant used {} more when the scan began. Expired and deleted records count until they are removed.",
            bytes(unlisted)
        ));
    }
    if report.largest.folders_by_keys.is_empty() && report.largest.total.keys > 1 && !output.is_json() {
        output.note("No folder has more than one key. To group keys at another character, pass --delimiter.");
    }
}
