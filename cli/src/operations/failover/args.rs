//! The flags of `failover`.

use std::time::Duration;

use crate::{connect::AdminOptions, operations::wait::parse_timeout};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The KvCluster. Default: the only one in the namespace
    #[arg(conflicts_with = "admin")]
    pub(super) cluster: Option<String>,
    /// The shard. Default: that of --to, or the only one
    #[arg(long, value_name = "N")]
    pub(super) shard: Option<u32>,
    /// The new primary. Default: any voter that is up to date
    #[arg(long, value_name = "POD")]
    pub(super) to: Option<String>,
    /// The time to wait for the new primary. The request is then withdrawn
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_timeout)]
    pub(super) timeout: Duration,
    #[command(flatten)]
    pub(super) admin: AdminOptions,
}

impl Args {
    /// Returns the name in `--to`. `kubectl get -o name` prints `pod/NAME`.
    pub(super) fn target(&self) -> Option<&str> {
        self.to.as_deref().map(|name| name.trim().trim_start_matches("pod/"))
    }
}
