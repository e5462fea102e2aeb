//! The result of a failover.

use serde::Serialize;

use crate::{error::Result, operations::cluster::refusal};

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
        Err(refusal(format!(
            "the primary of shard {shard} in the new term {term} is {primary}, {instead}; run the command again"
        )))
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
