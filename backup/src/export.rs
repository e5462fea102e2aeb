//! Writes a tenant's records at a recovery point in the format of `GET /export`.

use std::io::{self, Write};

use kvfleet_api::export::end_line;

use crate::{
    clock,
    error::{Error, Reason, Result},
    merge::{MergeOptions, Merger, TempSpace, Tombstones},
    recovery::Backup,
};

/// Writes the end line only once the whole chain is verified. Blocks while `output` does.
pub async fn write(backup: &Backup, tenant: &str, time_ms: Option<u64>, temp: &TempSpace, output: &mut impl Write) -> Result<()> {
    backup.check_history()?;
    let chain = backup.named_chain(tenant, time_ms)?;
    backup.check_point(&chain, time_ms)?;
    let options = MergeOptions {
        expiry_ms: clock::now_ms().max(chain.point_ms()),
        tombstones: Tombstones::Omit,
    };
    let failed = |error: io::Error| Error::new(Reason::Internal, format!("cannot write the export, which is incomplete: {error}"));
    let mut entries = Merger::stream_chain(&backup.source, &chain, temp, options).await?;
    while let Some(batch) = entries.next_batch().await {
        output.write_all(&batch.lines).map_err(failed)?;
    }
    let merged = entries.finish().await?;
    let (records, expired, revision) = (merged.records, merged.expired, chain.point.id.to.revision);
    output.write_all(end_line(records, revision).as_bytes()).map_err(failed)?;
    output.flush().map_err(failed)?;
    tracing::info!(tenant, point = clock::format(chain.point_ms()), records, expired, "exported");
    Ok(())
}
