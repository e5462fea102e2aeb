//! Measures the round trips between the leader and the other members.
//!
//! A probe is a ping on the control lane. Every release responds to it in the connection's task, so it waits for neither the disk nor
//! the log entries in flight.
//!
//! Every frame is a sign of life, and carries its sender's clock and disk state. Members therefore probe only those with whom they
//! exchange heartbeats anyway, so that measuring changes no decision.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::join_all;
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::{Instant, MissedTickBehavior, timeout};

use super::core::Core;
use crate::{
    locked::Locked,
    peer::{Lane, PeerAddress, RpcMethod},
    runtime::latency::LatencyCounts,
};

const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// Slightly more than the control lane's own timeout.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The results of the probes of one member.
#[derive(Clone, Debug, Default)]
pub struct RoundTripCounts {
    pub latency: LatencyCounts,
    /// Probes without a response.
    pub failures: u64,
}

/// The round trips to each current member, by name.
#[derive(Default)]
pub(super) struct RoundTrips(Locked<BTreeMap<String, RoundTripCounts>>);

impl RoundTrips {
    pub(super) fn counts(&self) -> BTreeMap<String, RoundTripCounts> {
        self.0.lock().clone()
    }

    /// Probes until the task is aborted.
    pub(super) async fn run(self: Arc<Self>, core: Arc<Core>) {
        let mut ticks = tokio::time::interval(PROBE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let peers = named_peers(&core);
            self.set_members(&peers);

            let probed = peers.iter().filter(|(_, peer)| exchanges_heartbeats(&core, peer.id));
            join_all(probed.map(|(name, peer)| self.probe(&core, name, peer))).await;
        }
    }

    fn set_members(&self, peers: &[(String, PeerAddress)]) {
        let mut counts = self.0.lock();
        counts.retain(|known, _| peers.iter().any(|(name, _)| name == known));
        for (name, _) in peers {
            counts.entry(name.clone()).or_default();
        }
    }

    async fn probe(&self, core: &Core, name: &str, peer: &PeerAddress) {
        let elapsed = timeout(PROBE_TIMEOUT, ping(core, peer)).await.ok().flatten();
        if let Some(counts) = self.0.lock().get_mut(name) {
            match elapsed {
                Some(elapsed) => counts.latency.record_many(elapsed, 1),
                None => counts.failures += 1,
            }
        }
    }
}

fn named_peers(core: &Core) -> Vec<(String, PeerAddress)> {
    let metrics = core.raft.metrics();
    let metrics = metrics.borrow_watched();
    let peers = metrics.membership_config.nodes().filter(|(id, _)| **id != core.settings.id);
    peers.map(|(id, member)| (member.name.clone(), member.peer_address(*id))).collect()
}

fn exchanges_heartbeats(core: &Core, peer: u64) -> bool {
    let leadership = *core.leadership.borrow();
    if leadership.is_leader {
        return core.silence.allows_heartbeats();
    }
    let is_recent = |contact: Instant| contact.elapsed() < core.settings.election_timeout;
    leadership.leader == Some(peer) && core.leader_contact().is_some_and(is_recent)
}

/// Returns the duration of one round trip, without the time to connect.
async fn ping(core: &Core, peer: &PeerAddress) -> Option<Duration> {
    let response = core.transport.send(peer, Lane::Control, RpcMethod::Ping, Bytes::new()).await.ok()?;
    let sent = Instant::now();
    response.await.ok()?;
    Some(sent.elapsed())
}
