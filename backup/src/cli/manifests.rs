//! `kvbackup manifests`.

use super::{source::SourceArguments, terminal};
use crate::{
    catalog::Scope,
    error::Result,
    findings::Findings,
    manifests::{self, ClusterRef},
    recovery,
};

#[derive(clap::Args)]
pub(super) struct Arguments {
    /// The KvCluster that the Tenants refer to. Without a namespace, it is in each Tenant's own
    #[arg(long, value_name = "[NAMESPACE/]NAME")]
    cluster: String,
    /// Print only this tenant. Repeatable. Default: all that were active at --time
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    tenant: Vec<String>,
    /// Use the settings of the newest recovery point at or before this time, such as 2026-12-01T09:30:00Z. Default: the newest one
    #[arg(long, value_name = "RFC3339")]
    time: Option<String>,
    #[command(flatten)]
    source: SourceArguments,
}

pub(super) async fn run(arguments: Arguments) -> Result<()> {
    let time_ms = recovery::parse_time(arguments.time.as_deref())?;
    let temp = arguments.source.temp_space()?;
    let cluster = ClusterRef::parse(&arguments.cluster)?;
    let backup = arguments
        .source
        .open(Scope::new(&arguments.tenant, time_ms), Findings::default())
        .await?;
    manifests::write(&backup, &arguments.tenant, time_ms, &cluster, &temp, terminal::print).await
}
