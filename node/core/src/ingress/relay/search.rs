//! Decides from the responses of all shards where a tenant is, while it may be moving between them.

use std::collections::BTreeSet;

use futures::{StreamExt, stream::FuturesUnordered};
use kvfleet_api::{Code, error::Outcome};

use crate::{app::Presence, protocol::problem::Failure};

/// The shards respond at different times, so one round can see a target before its commit and the source after the end of the move.
/// A tenant is absent only if this many consecutive rounds find nothing, for which it would have to finish a move during each.
const EMPTY_ROUNDS: usize = 2;
const MAX_ROUNDS: usize = 3;

/// Returns the shard that serves the tenant or is about to, or `None` if no shard has it. `lookup` returns `None` for a silent shard.
///
/// All shards are asked at once, so a silent one delays only a search that finds nothing.
pub(super) async fn search<F>(mut shards: BTreeSet<u32>, lookup: impl Fn(u32) -> F) -> Result<Option<u32>, Failure>
where
    F: Future<Output = Option<Presence>>,
{
    let mut empty_rounds = 0;
    for _ in 0..MAX_ROUNDS {
        let mut lookups = FuturesUnordered::new();
        for &shard in &shards {
            let response = lookup(shard);
            lookups.push(async move { (shard, response.await) });
        }
        // Pairs of source and target.
        let mut departures = BTreeSet::new();
        let mut arrivals = BTreeSet::new();
        let mut is_complete = true;
        while let Some((shard, has_tenant)) = lookups.next().await {
            is_complete &= has_tenant.is_some();
            let presence = has_tenant.unwrap_or_default();
            if presence.is_served {
                return Ok(Some(shard));
            }
            departures.extend(presence.left_for.map(|target| (shard, target)));
            arrivals.extend(presence.arrives_from.map(|source| (source, shard)));
            if let Some((_, target)) = departures.intersection(&arrivals).next() {
                return Ok(Some(*target));
            }
        }
        // A target may be so new that this member does not count it yet.
        let asked = shards.len();
        shards.extend(departures.iter().map(|(_, target)| target));
        if !is_complete && shards.len() == asked {
            break;
        }
        // A tenant that has left still exists, even if its target has lost the stage.
        empty_rounds = if departures.is_empty() { empty_rounds + 1 } else { 0 };
        if empty_rounds == EMPTY_ROUNDS.min(shards.len()) {
            return Ok(None);
        }
    }
    Err(incomplete())
}

pub(super) fn incomplete() -> Failure {
    let detail = "a shard that may hold the tenant does not respond; try again";
    Failure::new(Code::NoLeader, detail).outcome(Outcome::NotApplied)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The state of a shard after `step` steps of a move from shard 0 to shard 1: stage, leave, commit and finish.
    fn presence(shard: u32, step: u32) -> Presence {
        Presence {
            is_served: matches!((shard, step), (0, ..2) | (1, 3..)),
            left_for: matches!((shard, step), (0, 2..4)).then_some(1),
            arrives_from: matches!((shard, step), (1, 1..3)).then_some(0),
        }
    }

    #[tokio::test]
    async fn pointer_leads_to_a_shard_that_is_not_counted() {
        let found = search([0].into(), |shard| std::future::ready(Some(presence(shard, 3)))).await;
        assert_eq!(found.unwrap(), Some(1));
    }

    #[tokio::test]
    async fn tenant_that_moves_during_a_search_is_found() {
        for number in 0..5u32.pow(4) {
            // The steps at which the source and the target respond, in two rounds.
            let steps = [1, 5, 25, 125].map(|divisor| number / divisor % 5);
            if steps[0].max(steps[1]) > steps[2].min(steps[3]) {
                continue;
            }
            let remaining = std::cell::RefCell::new(steps.into_iter());
            let lookup = |shard| std::future::ready(Some(presence(shard, remaining.borrow_mut().next().unwrap_or(4))));
            let found = search([0, 1].into(), lookup).await;
            assert!(matches!(found, Ok(Some(_))), "{steps:?}");
        }
    }
}
