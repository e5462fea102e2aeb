//! Keeps a member that restarts with a shorter election timeout from voting while a leader relies on the longer one.
//!
//! After a start, openraft refuses votes for one lease, but derives it from the new setting. A leader that is cut off does not learn of
//! that setting (docs/internals/adr/0080).

use std::{path::Path, time::Duration};

use kvfleet_node_core::data_dir;
use tokio::task::block_in_place;

use super::error::with_sources;

/// Waits until the lease of the previous run has ended, if `election_timeout` is shorter now. Then records it for the next run.
pub(super) async fn wait_for_expiry(directory: &Path, election_timeout: Duration) {
    let previous = block_in_place(|| data_dir::load_election_timeout(directory));
    if previous > election_timeout {
        // The shortest time for which a follower votes for no other member.
        let lease = previous / 3;
        tracing::info!(
            ?previous,
            ?lease,
            "the election timeout was lowered; waiting for the previous lease to end"
        );
        tokio::time::sleep(lease).await;
    }

    // A member must also start on a full disk.
    if previous != election_timeout
        && let Err(error) = block_in_place(|| data_dir::save_election_timeout(directory, election_timeout))
    {
        tracing::warn!(reason = with_sources(&error), "cannot record the election timeout");
    }
}
