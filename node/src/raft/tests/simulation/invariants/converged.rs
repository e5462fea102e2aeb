//! Once healed, every member has applied everything, and has the rows that everything committed makes when one member applies it alone.

use super::{FinalStatus, Replay};

pub(super) fn check(replay: &Replay, final_status: &FinalStatus) -> Result<(), String> {
    for (idx, status) in final_status {
        if status.applied != replay.applied() {
            return Err(format!(
                "converged: m{idx} has applied up to {}, the group up to {}",
                status.applied,
                replay.applied()
            ));
        }
        if status.digest != replay.digest {
            return Err(format!("converged: the rows of m{idx} are not those that its log makes"));
        }
    }
    Ok(())
}
