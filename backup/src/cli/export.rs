//! `kvbackup export`: writes a tenant's records at a recovery point in the format of `GET /export`.

mod collections;
mod pages;

use std::io::{self, BufWriter, Write};

use kvfleet_api::export::end_line;

use self::collections::CollectionJoiner;
use super::source::SourceArguments;
use crate::{
    catalog::Scope,
    clock,
    error::{Error, Result},
    findings::Findings,
    merge::{MergeOptions, Merger, TempSpace, Tombstones},
    recovery::{self, Backup},
};

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// The tenant to export
    #[arg(long, value_name = "NAME")]
    tenant: String,
    /// Export the newest recovery point at or before this time, such as 2026-12-01T09:30:00Z. Default: the newest one
    #[arg(long, value_name = "RFC3339")]
    time: Option<String>,
    #[command(flatten)]
    source: SourceArguments,
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    let time_ms = recovery::parse_time(arguments.time.as_deref())?;
    let temp = arguments.source.temp_space()?;
    let backup = arguments
        .source
        .open(Scope::new(std::slice::from_ref(&arguments.tenant), time_ms), Findings::default())
        .await?;
    let result = write(
        &backup,
        arguments.tenant.trim(),
        time_ms,
        &temp,
        &mut BufWriter::with_capacity(256 << 10, io::stdout()),
    )
    .await;
    backup.mark_damage(result).await
}

/// Writes the end line only once the whole chain is verified. Blocks while `output` does.
async fn write(backup: &Backup, tenant: &str, time_ms: Option<u64>, temp: &TempSpace, output: &mut impl Write) -> Result<()> {
    backup.check_history()?;
    let chain = backup.named_chain(tenant, time_ms)?;
    backup.check_point(&chain, time_ms)?;
    let options = MergeOptions {
        expiry_ms: clock::now_ms().max(chain.point_ms()),
        tombstones: Tombstones::Omit,
    };
    let failed = |error: io::Error| Error::internal(format!("cannot write the export, which is incomplete: {error}"));
    let mut entries = Merger::stream_chain(&backup.source, &chain, temp, options).await?;
    let mut joiner = CollectionJoiner::new(temp)?;
    while let Some(batch) = entries.next_batch().await {
        for line in batch.lines.split_inclusive(|byte| *byte == b'\n') {
            joiner.convert(line, &mut |bytes| output.write_all(bytes).map_err(failed))?;
        }
    }
    let merged = entries.finish().await?;
    let records = merged.records;
    let expired = merged.expired;
    let revision = chain.point.id.to.revision;
    output.write_all(end_line(records, revision).as_bytes()).map_err(failed)?;
    output.flush().map_err(failed)?;
    tracing::info!(tenant, point = clock::format(chain.point_ms()), records, expired, "exported");
    Ok(())
}
