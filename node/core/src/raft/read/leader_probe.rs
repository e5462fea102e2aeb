//! Checks that a follower can call its leader. Heartbeats do not show that, because they arrive on a connection that the leader has opened.
//!
//! A probe is a ping on the lane of forwarded requests. It has no deadline, so a busy leader may respond late. It fails only if the
//! connection cannot be opened, breaks, or stays silent for the lane's timeout (docs/internals/adr/0080).

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use tokio::time::sleep;

use crate::{
    peer::{CallError, Lane, PeerAddress, RpcMethod},
    raft::core::Core,
};

/// Interval of the checks for a heartbeat, while no probe is due.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// This many failures in a row make the member unready.
const MAX_FAILURES: u32 = 3;

pub(crate) struct LeaderProbe {
    /// Failures since the last success, whichever member was the leader.
    failures: AtomicU32,
}

impl LeaderProbe {
    /// The leader counts as unreachable until the first success.
    pub(crate) fn new() -> Self {
        LeaderProbe {
            failures: AtomicU32::new(MAX_FAILURES),
        }
    }

    pub(crate) fn reaches_leader(&self) -> bool {
        self.failures.load(Relaxed) < MAX_FAILURES
    }

    /// Probes until the task is aborted.
    pub(crate) async fn run(self: Arc<Self>, core: Arc<Core>) {
        let mut last_contact = None;
        loop {
            let leadership = *core.leadership.borrow();
            if leadership.is_leader {
                self.failures.store(0, Relaxed);
            }

            // Each probe needs a heartbeat after the previous one. So one pause or crash of the leader causes at most one failure.
            let has_new_contact = !leadership.is_leader && core.leader_contact() != last_contact;
            let Some(leader) = leadership.leader.filter(|_| has_new_contact).and_then(|id| core.address_of(id)) else {
                sleep(POLL_INTERVAL).await;
                continue;
            };

            let result = ping(&core, &leader).await;
            last_contact = core.leader_contact();
            match result {
                Ok(_) => self.failures.store(0, Relaxed),
                Err(_) => self.failures.store(self.failures.load(Relaxed).saturating_add(1), Relaxed),
            }
            sleep(PROBE_INTERVAL).await;
        }
    }
}

async fn ping(core: &Core, leader: &PeerAddress) -> Result<Bytes, CallError> {
    core.transport.send(leader, Lane::Calls, RpcMethod::Ping, Bytes::new()).await?.await
}
