//! `kvbackup export`.

use super::source::SourceArguments;
use crate::{catalog::Scope, error::Result, export, findings::Findings, recovery};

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
    let (time_ms, temp) = (recovery::parse_time(arguments.time.as_deref())?, arguments.source.temp_space()?);
    let backup = arguments
        .source
        .open(Scope::new(std::slice::from_ref(&arguments.tenant), time_ms), Findings::default())
        .await?;
    let result = export::write(&backup, arguments.tenant.trim(), time_ms, &temp, &mut std::io::stdout()).await;
    backup.mark_damage(result).await
}
