//! How a group is run. In: a member's configuration. Out: openraft's, checked.

use std::{sync::Arc, time::Duration};

use kvfleet_identity::ClusterId;
use openraft::{Config, SnapshotPolicy};

use super::error::StartError;

/// The longest round trip between members that handovers and replacements allow for.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(250);

/// A follower that lacks much is told of each message that it has stored, and the next is on its way by then: longer ones gain nothing.
const MAX_APPEND_ENTRIES: u64 = 1_024;

/// What one member of a group needs to know.
#[derive(Clone, Debug)]
pub struct GroupSettings {
    /// The cluster.
    pub cluster_id: ClusterId,
    /// The shard's index.
    pub shard: u32,
    /// This member's id, made with its data directory.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Where the others reach its peer port, `host:port`.
    pub peer_advertise: String,
    /// How often a leader says that it is there.
    pub heartbeat_interval: Duration,
    /// E: after a leader is lost, the next one is elected within E/3 to 2E/3 after its lease of 2E/3 has run out.
    pub election_timeout: Duration,
    /// How many entries go to the log together at most, and to another member in one message, of which 1,024 are the most.
    pub max_batch: u64,
}

impl GroupSettings {
    /// How long a follower that has acknowledged a leader votes for no other member.
    pub(super) fn lease(&self) -> Duration {
        self.election_timeout * 2 / 3
    }

    /// The longest time that a proposal under way is still worth waiting for once its leader is gone: by then the next one has committed
    /// it or overwritten it.
    pub(super) fn grace(&self) -> Duration {
        self.election_timeout
    }

    /// A voter not heard for longer than this does not count as live.
    pub(super) fn alive_within(&self) -> Duration {
        2 * self.election_timeout
    }

    /// The age up to which an acknowledgement shows that a follower is running now. The age counts from the sending of the request.
    pub(super) fn recent_ack(&self) -> Duration {
        2 * self.heartbeat_interval + MAX_ROUND_TRIP.min(self.election_timeout / 3)
    }

    pub(super) fn openraft_config(&self) -> Result<Arc<Config>, StartError> {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let election = millis(self.election_timeout);
        let heartbeat = millis(self.heartbeat_interval);
        let election_max = (election / 3).saturating_mul(2);
        let config = Config {
            cluster_name: format!("{}/{}", self.cluster_id, self.shard),
            heartbeat_interval: heartbeat,
            heartbeat_min_interval: Some(heartbeat / 2),
            election_timeout_min: election / 3,
            election_timeout_max: election_max,
            enable_pre_vote: Some(true),
            // A leader that restarts is elected like any other: its state machine may be behind.
            enable_leader_restore: Some(false),
            // A member that lost its disk comes back under another id.
            allow_log_reversion: None,
            // `leadership::heartbeats` sends the heartbeats, and suspends them without a quorum.
            enable_heartbeat: false,
            quorum_loss_probe_interval: None,
            max_payload_entries: self.max_batch.min(MAX_APPEND_ENTRIES),
            max_append_entries: Some(self.max_batch),
            api_batch_capacity: self.max_batch,
            api_batch_linger_ms: 0,
            // `maintenance::purge_log` decides when, and how much of the log goes then: by bytes, which openraft does not know.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            purge_batch_size: 1,
            // A follower that restarts is found within a few heartbeats.
            backoff: "20ms 40ms ...160ms".to_owned(),
            ..Config::default()
        };
        let config = config
            .validate()
            .map_err(|error| StartError::Settings { reason: error.to_string() })?;
        // Validated as the real interval above. With its own heartbeats off, openraft uses the setting as the timeout of a heartbeat,
        // and a fifth of it as the resolution of the election timer.
        Ok(Arc::new(Config {
            heartbeat_interval: config.election_timeout_min - 1,
            ..config
        }))
    }
}
