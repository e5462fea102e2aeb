//! After healing, every member has applied the whole log, and its rows equal those of the reference replay.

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
            return Err(format!("converged: the rows of m{idx} differ from the replay of the log"));
        }
    }
    Ok(())
}
