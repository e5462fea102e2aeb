//! A reopened log contains everything that it acknowledged as durable, and its member does not return to an earlier term. A forgotten vote
//! would allow two votes in one term.

use crate::log::{Wal, task::AckedState};

pub(in crate::raft::tests::simulation) fn check(idx: usize, acked: &AckedState, term: u64, wal: &Wal) -> Result<(), String> {
    let recovered = wal.vote().map_or(0, |vote| vote.term);
    if recovered < term {
        return Err(format!("durability: m{idx} acted in term {term} but restarts in term {recovered}"));
    }
    let vote = |vote: Option<crate::log::Vote>| vote.map(|vote| (vote.term, vote.voted_for));
    if let Some(acked) = acked.vote
        && vote(wal.vote()) < vote(Some(acked))
    {
        return Err(format!("durability: m{idx} lost its vote {acked:?}; its log has {:?}", wal.vote()));
    }
    // A later truncation is durable before it is acknowledged, so the last acknowledged entry is a lower bound.
    if let Some(acked) = acked.last
        && wal.last().is_none_or(|last| last.index < acked.index)
    {
        return Err(format!(
            "durability: the log of m{idx} ends at {:?}, but it acknowledged {acked:?}",
            wal.last()
        ));
    }
    Ok(())
}
