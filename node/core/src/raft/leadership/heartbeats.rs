//! The heartbeat timer.
//!
//! This task triggers the heartbeats, so that it can suspend them without a quorum. openraft's `heartbeat_interval` is only their timeout
//! (docs/internals/adr/0001).

use std::{collections::BTreeSet, sync::Arc};

use openraft::{Instant as _, RaftMetrics, ServerState, async_runtime::watch::WatchReceiver as _, type_config::alias::SerdeInstantOf};
use tokio::time::{Instant, MissedTickBehavior};

use crate::raft::core::Core;
use crate::raft::engine::types::Types;

/// The latest sign of a working group. Any change of the value is a contact.
#[derive(PartialEq)]
enum Contact {
    Leader {
        term: u64,
        quorum_acked: Option<SerdeInstantOf<Types>>,
    },
    Follower {
        last_contact: Option<Instant>,
    },
}

/// Sends heartbeats while this member leads, and counts ticks without contact in every role. Runs until openraft stops.
pub(crate) async fn run(core: Arc<Core>) {
    let mut ticks = tokio::time::interval(core.settings.heartbeat_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let metrics = core.raft.metrics();
    let mut last = Contact::Follower { last_contact: None };
    let mut unresponsive = BTreeSet::new();
    loop {
        ticks.tick().await;
        core.scheduler.expire_inactive();
        let (contact, is_quorum) = {
            let metrics = metrics.borrow_watched();
            report_followers(&core, &metrics, &mut unresponsive);
            (
                contact(&core, &metrics),
                metrics.membership_config.voter_ids().eq([core.settings.id]),
            )
        };
        if contact == last && !is_quorum {
            core.silence.tick();
        } else {
            core.silence.reset();
        }
        last = contact;
        if matches!(last, Contact::Leader { .. }) && core.silence.allows_heartbeats() && core.raft.trigger().heartbeat().await.is_err() {
            return;
        }
    }
}

fn contact(core: &Core, metrics: &RaftMetrics<Types>) -> Contact {
    if metrics.state == ServerState::Leader {
        Contact::Leader {
            term: metrics.current_term,
            quorum_acked: metrics.last_quorum_acked,
        }
    } else {
        Contact::Follower {
            last_contact: core.leader_contact(),
        }
    }
}

/// On the leader, reports each follower that has stopped or resumed responding since the last call.
fn report_followers(core: &Core, metrics: &RaftMetrics<Types>, unresponsive: &mut BTreeSet<u64>) {
    let Some(acked) = &metrics.heartbeat else { return };
    unresponsive.retain(|id| acked.contains_key(id));
    let limit = core.settings.alive_within();
    for (id, at) in acked.iter().filter(|(id, _)| **id != core.settings.id) {
        let Some(at) = at else { continue };
        let Some(member) = metrics.membership_config.get_node(id) else {
            continue;
        };
        let states = core.transport.peer_states();
        if at.elapsed() <= limit {
            if unresponsive.remove(id) {
                states.up(*id, &member.peer);
            }
        } else if unresponsive.insert(*id) {
            states.down(*id, &member.peer, &format!("no response to heartbeats for {limit:?}"));
        }
    }
}
