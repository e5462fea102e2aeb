//! A member's Raft settings, and their conversion to a validated openraft configuration.

use std::{sync::Arc, time::Duration};

use kvfleet_identity::ClusterId;
use openraft::{Config, SnapshotPolicy};

use super::error::StartError;

/// The longest round trip between members that leadership transfers and replacements allow for.
const MAX_ROUND_TRIP: Duration = Duration::from_millis(250);

/// Larger appends would not speed up a lagging follower: the next one is already in flight when it acknowledges one.
const MAX_APPEND_ENTRIES: u64 = 1_024;

/// The identity and timing of one member.
#[derive(Clone, Debug)]
pub struct GroupSettings {
    pub cluster_id: ClusterId,
    /// The shard's index.
    pub shard: u32,
    /// This member's id, generated with its data directory.
    pub id: u64,
    pub name: String,
    /// The `host:port` at which other members reach this member's peer port.
    pub peer_advertise: String,
    pub heartbeat_interval: Duration,
    /// With a value of E, a lost leader's lease expires after 2E/3, and the next leader is elected E/3 to 2E/3 later. If its
    /// connections were closed, the election starts after E/3.
    pub election_timeout: Duration,
    /// Maximum number of entries per log write and per append. Appends are also capped at 1,024.
    pub max_batch: u64,
}

impl GroupSettings {
    /// The time for which a follower votes for no other member after acknowledging a leader.
    pub(super) fn lease(&self) -> Duration {
        self.election_timeout * 2 / 3
    }

    /// The time for which a follower votes for no other member after its connection from the leader has ended.
    pub(super) fn short_lease(&self) -> Duration {
        self.lease() / 2
    }

    /// The time for which a leader serves lease reads after a quorum's acknowledgement, given the election timeouts of the other members.
    /// It is half of the shortest [short lease](Self::short_lease), and so is safe even if other clocks run twice as fast.
    pub(super) fn read_lease(&self, other_timeouts: impl Iterator<Item = Duration>) -> Duration {
        other_timeouts.fold(self.election_timeout, Duration::min) / 6
    }

    /// The time to keep waiting for an in-flight proposal after its leader is lost. By then the next leader has committed or overwritten
    /// it.
    pub(super) fn grace(&self) -> Duration {
        self.election_timeout
    }

    /// A voter that has not responded for longer than this is not live.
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
            api_batch_capacity: Some(self.max_batch),
            api_batch_linger_ms: Some(0),
            // `maintenance::purge_log` decides when and how far to purge, by bytes, which openraft does not track.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            purge_batch_size: 1,
            // A follower that restarts is found within a few heartbeats.
            backoff: Some("20ms 40ms ...160ms".to_owned()),
            ..Config::default()
        };
        let config = config
            .validate()
            .map_err(|error| StartError::Settings { reason: error.to_string() })?;
        // Validated as the real interval above. With its own heartbeats off, openraft uses the setting as the timeout of a heartbeat.
        Ok(Arc::new(Config {
            heartbeat_interval: config.election_timeout_min - 1,
            ..config
        }))
    }
}
