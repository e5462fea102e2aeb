//! Pauses openraft's timer while its main loop is blocked, so that the member recovers from a long stall.
//!
//! The loop blocks when the state machine's queue is full, for example on a full disk. Ticks would then fill the loop's own queue in about
//! an hour. The state machine reports its progress through that queue, so neither could continue.

use std::{pin::pin, sync::Arc};

use tokio::time::{sleep, timeout};

use crate::raft::core::Core;

/// Runs until openraft stops.
pub(crate) async fn pause_ticks(core: Arc<Core>) {
    let interval = 10 * core.settings.election_timeout;
    loop {
        sleep(interval).await;
        let mut probe = pin!(core.raft.with_raft_state(|_| ()));
        let response = if let Ok(response) = timeout(interval, &mut probe).await {
            response
        } else {
            core.raft.runtime_config().tick(false);
            let response = probe.await;
            core.raft.runtime_config().tick(true);
            response
        };
        if response.is_err() {
            return;
        }
    }
}
