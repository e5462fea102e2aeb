//! A log that opens holds what it has said to be durable, and its member is in no earlier term than the one that it has acted in. A vote
//! forgotten is two votes in one term.

use crate::log::{Wal, task::AckedState};

pub(in crate::raft::tests::simulation) fn check(idx: usize, acked: &AckedState, term: u64, wal: &Wal) -> Result<(), String> {
    let recovered = wal.vote().map_or(0, |vote| vote.term);
    if recovered < term {
        return Err(format!(
            "promises kept: m{idx} acted in term {term} and restarts in term {recovered}"
        ));
    }
    let vote = |vote: Option<crate::log::Vote>| vote.map(|vote| (vote.term, vote.voted_for));
    if let Some(acked) = acked.vote
        && vote(wal.vote()) < vote(Some(acked))
    {
        return Err(format!(
            "promises kept: m{idx} has forgotten its vote {acked:?}, its log has {:?}",
            wal.vote()
        ));
    }
    // A later truncation is durable before it is told, so what was told last is the least there is.
    if let Some(acked) = acked.last
        && wal.last().is_none_or(|last| last.index < acked.index)
    {
        return Err(format!(
            "promises kept: m{idx} has lost its log after {:?}, it had told of {acked:?}",
            wal.last()
        ));
    }
    Ok(())
}
