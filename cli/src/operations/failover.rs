//! `failover`: a planned transfer of a shard's leadership.

mod bare;
mod checks;
mod request;

use std::time::Duration;

use serde::Serialize;

use super::{cluster::refusal, wait::parse_timeout};
use crate::{connect::AdminOptions, context::Context, error::Result};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The KvCluster. Default: the only one in the namespace
    #[arg(conflicts_with = "admin")]
    cluster: Option<String>,
    /// The shard. Default: that of --to, or the only one
    #[arg(long, value_name = "N")]
    shard: Option<u32>,
    /// The new primary. Default: any voter that is up to date
    #[arg(long, value_name = "POD")]
    to: Option<String>,
    /// The time to wait for the new primary. The request is then withdrawn
    #[arg(long, value_name = "DURATION", default_value = "1m", value_parser = parse_timeout)]
    timeout: Duration,
    #[command(flatten)]
    admin: AdminOptions,
}

/// The leadership of a shard before and after the command.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Handover {
    shard: u32,
    previous_primary: String,
    primary: String,
    term: u64,
}

impl Args {
    /// Returns the name in `--to`. `kubectl get -o name` prints `pod/NAME`.
    fn target(&self) -> Option<&str> {
        self.to.as_deref().map(|name| name.trim().trim_start_matches("pod/"))
    }
}

impl Handover {
    /// Checks the result of a new term, which an election may have started instead of the transfer.
    fn check(self, target: Option<&str>) -> Result<Self> {
        let Handover { shard, primary, term, .. } = &self;
        let instead = match target {
            Some(target) if target != primary => format!("not {target}"),
            None if *primary == self.previous_primary => "as before".to_owned(),
            _ => return Ok(self),
        };
        Err(refusal(format!(
            "the primary of shard {shard} in the new term {term} is {primary}, {instead}; run the command again"
        )))
    }
}

pub async fn run(args: Args, context: &Context) -> Result<()> {
    let handover = match args.admin.connect()? {
        Some(admin) => Box::pin(bare::run(&args, &admin, context.output)).await?,
        None => Box::pin(request::run(&args, context)).await?,
    };
    let Handover {
        shard,
        previous_primary,
        primary,
        term,
    } = &handover;
    let text = match primary == previous_primary {
        true => format!("{primary} is already the primary of shard {shard}; nothing was changed"),
        false => format!("{primary} is the primary of shard {shard} in term {term}; it was {previous_primary}"),
    };
    context.output.result(&handover, text)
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
