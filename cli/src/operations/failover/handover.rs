//! The flags and the result of a failover.

use std::time::Duration;

use serde::Serialize;

use crate::{
    connect::AdminOptions,
    error::{Error, Result},
    operations::wait::parse_timeout,
};

/// The leadership of a shard before and after the command.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Handover {
    pub(super) shard: u32,
    pub(super) previous_primary: String,
    pub(super) primary: String,
    pub(super) term: u64,
}

impl Handover {
    /// Checks the result of a new term, which an election may have started instead of the transfer.
    pub(super) fn check(self, target: Option<&str>) -> Result<Self> {
        let Handover { shard, primary, term, .. } = &self;
        let instead = match target {
            Some(target) if target != primary => format!("not {target}"),
            None if *primary == self.previous_primary => "as before".to_owned(),
            _ => return Ok(self),
        };
        Err(Error::conflict(format!(
            "the primary of shard {shard} in the new term {term} is {primary}, {instead}; run the command again"
        )))
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_term_with_another_winner_is_not_a_success() {
        let elected = |primary: &str| Handover {
            shard: 0,
            previous_primary: "a".to_owned(),
            primary: primary.to_owned(),
            term: 8,
        };
        assert!(elected("b").check(None).is_ok());
        assert!(elected("b").check(Some("b")).is_ok());
        assert!(elected("c").check(Some("b")).is_err());
        assert!(elected("a").check(None).is_err());
    }
}
