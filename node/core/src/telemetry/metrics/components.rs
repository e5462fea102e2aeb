//! The metrics of each component of a member. Add new metrics here.

use std::sync::Arc;

use kvfleet_api::admin::Role;

use super::sample::MetricSample;
use crate::{
    changefeed,
    limits::scheduler::SchedulerStats,
    log, logging,
    net::connections::{ConnectionLimiter, ConnectionStats},
    peer::Traffic,
    raft::{Group, GroupStatus, SnapshotCounters},
    state::{ChangeKind, View},
    storage::FlushStats,
};

/// A sample is a float, which holds 53 bits of the digest exactly. `GET /admin/stats` has the whole digest.
const DIGEST_MASK: u128 = (1 << 53) - 1;

/// Metrics of Raft and snapshots.
pub fn raft(status: &GroupStatus, snapshots: &SnapshotCounters) -> Vec<MetricSample> {
    let is_leader = status.role == Some(Role::Primary);
    vec![
        MetricSample::gauge("raft_term", "The current Raft term. It increases with each election", status.term),
        MetricSample::gauge("raft_is_leader", "1 if this member is the leader of its shard", is_leader),
        MetricSample::gauge(
            "raft_has_leader",
            "1 if this member knows the leader of its shard, 0 if it has lost the leader",
            status.leader.is_some() && status.has_contact,
        ),
        MetricSample::gauge(
            "raft_last_log_index",
            "The last log index on disk",
            status.last_log_index.unwrap_or(0),
        ),
        MetricSample::gauge(
            "raft_purged_index",
            "The index up to which the log is purged",
            snapshots.purged_index.unwrap_or(0),
        ),
        MetricSample::gauge(
            "raft_durable_index",
            "The log index of the last state machine flush",
            snapshots.durable_index.unwrap_or(0),
        ),
        MetricSample::gauge(
            "raft_replication_lag",
            "Log entries by which the slowest member is behind. Only the leader measures it",
            snapshots.replication_lag.unwrap_or(0),
        ),
        MetricSample::counter(
            "snapshots_made",
            "State machine flushes that allowed the log to be purged",
            snapshots.made,
        ),
        MetricSample::counter("snapshots_sent", "Snapshots sent to other members", snapshots.sent),
        MetricSample::counter("snapshots_received", "Snapshots received from other members", snapshots.received),
    ]
}

/// Metrics of the state machine.
pub fn state(view: &View) -> Vec<MetricSample> {
    let applied = view.applied().map_or(0, |applied| applied.index);
    let changes = view.change_counts();
    vec![
        MetricSample::gauge("raft_applied_index", "The last applied log index", applied),
        MetricSample::gauge(
            "state_digest",
            "The low 53 bits of the digest of all records and tenants: equal on members with the same state_digest_index",
            truncate_digest(view.digest().as_u128()),
        ),
        MetricSample::gauge("state_digest_index", "The log index at which state_digest was taken", applied),
        MetricSample::info(
            "state_digest_info",
            "The whole digest and its log index as labels. Each write starts a new series, so drop this metric unless you use it",
            vec![
                ("applied_index", applied.to_string()),
                ("digest", format!("{:032x}", view.digest().as_u128())),
            ],
        ),
        MetricSample::gauge("revision", "The last applied revision of the shard", view.revision()),
        MetricSample::gauge(
            "tenants",
            "Active tenants on this shard",
            u64::try_from(view.active_tenants()).unwrap_or(u64::MAX),
        ),
        MetricSample::counters(
            "changes",
            "Applied record changes. The kind is put, delete, expire or evict",
            "kind",
            ChangeKind::ALL.map(|kind| (kind.name(), changes.get(kind))).into(),
        ),
    ]
}

/// Metrics of the scrub.
pub fn scrub(group: &Group, view: &View) -> Vec<MetricSample> {
    vec![
        MetricSample::gauge(
            "digest_mismatch",
            "1 if the last scrub found that the member's rows do not match their digest",
            group.has_digest_mismatch(),
        ),
        MetricSample::gauge(
            "digest_corrected_timestamp_seconds",
            "The time at which the shard last corrected a wrong digest, or 0",
            view.digest_corrected_ms() / 1_000,
        ),
    ]
}

fn truncate_digest(digest: u128) -> u64 {
    u64::try_from(digest & DIGEST_MASK).unwrap_or(u64::MAX)
}

/// Metrics of the scheduling between tenants.
pub fn scheduler(stats: SchedulerStats) -> Vec<MetricSample> {
    vec![
        MetricSample::gauge(
            "scheduler_heavy_tenants",
            "Tenants whose work is queued behind that of lighter tenants",
            stats.heavy_tenants,
        ),
        MetricSample::counter(
            "scheduler_queued_steps",
            "Times that work for a heavy tenant's request was queued",
            stats.queued_steps,
        ),
        MetricSample::gauge(
            "scheduler_throttle_level",
            "How much heavy writers and background work are slowed because light tenants wait, from 0 to 16",
            stats.throttle_level,
        ),
    ]
}

/// Metrics of the write-ahead log.
pub fn log(log: &log::WalMetrics) -> Vec<MetricSample> {
    vec![
        MetricSample::gauge(
            "log_held_bytes",
            "Bytes of the entries in the write-ahead log. Its files can be a few segments larger",
            log.size.bytes,
        ),
        MetricSample::counter("log_groups", "Group commits of the write-ahead log", log.groups),
        MetricSample::counter("log_fsyncs", "Fsyncs of the write-ahead log", log.fsyncs),
        MetricSample::counter("log_bytes", "Bytes written to the write-ahead log", log.bytes),
        MetricSample::counter("log_entries", "Entries appended to the write-ahead log", log.entries),
    ]
}

/// Metrics of the change history and feeds.
pub fn history(history: changefeed::FeedStats) -> Vec<MetricSample> {
    vec![
        MetricSample::gauge("history_bytes", "Size of the change history in bytes", history.bytes),
        MetricSample::gauge(
            "history_oldest_revision",
            "The revision after which this member's change history is complete",
            history.oldest,
        ),
        MetricSample::counter(
            "history_losses",
            "Times that change history was dropped because it could not be written or read",
            history.lost,
        ),
        MetricSample::gauge("feeds", "Open change feeds", history.subscribers),
    ]
}

/// Metrics of the storage engine.
pub fn storage(flushes: FlushStats) -> Vec<MetricSample> {
    vec![
        MetricSample::gauge(
            "storage_memtable_bytes",
            "Bytes in the storage engine's active memtables",
            flushes.memtable_bytes,
        ),
        MetricSample::gauge(
            "storage_journal_bytes",
            "Bytes in the storage engine's journals",
            flushes.journal_bytes,
        ),
        MetricSample::gauge(
            "storage_flushes_stalled",
            "1 if the storage engine has stopped flushing and its memory is growing; restart the member",
            flushes.stalled,
        ),
    ]
}

/// Metrics of peer traffic, excluding TLS overhead.
pub fn peers(traffic: Traffic, hellos_refused: u64) -> Vec<MetricSample> {
    vec![
        MetricSample::counter("peer_sent_bytes", "Bytes sent to the other members", traffic.sent),
        MetricSample::counter(
            "peer_sent_uncompressed_bytes",
            "Bytes sent to the other members, before compression",
            traffic.sent_raw,
        ),
        MetricSample::counter("peer_received_bytes", "Bytes received from the other members", traffic.received),
        MetricSample::counter(
            "peer_received_uncompressed_bytes",
            "Bytes received from the other members, after decompression",
            traffic.received_raw,
        ),
        MetricSample::counter(
            "peer_hellos_refused",
            "Peer connections rejected because there was no common wire format or no hello was received",
            hellos_refused,
        ),
    ]
}

/// Metrics of each port's connections, and of dropped log lines.
pub(super) fn ports(ports: &[Arc<ConnectionLimiter>]) -> Vec<MetricSample> {
    let ports: Vec<ConnectionStats> = ports.iter().map(|limiter| limiter.stats()).collect();
    let per_port = |read: fn(&ConnectionStats) -> u64| ports.iter().map(|port| (port.port, read(port))).collect::<Vec<_>>();
    vec![
        MetricSample::gauges(
            "connections",
            "Open connections. The port is data, health, metrics or admin",
            "port",
            per_port(|port| port.open),
        ),
        MetricSample::gauges(
            "connections_limit",
            "Maximum concurrent connections of a port",
            "port",
            per_port(|port| port.limit),
        ),
        MetricSample::counters(
            "connections_shed",
            "Connections closed to admit new ones on a full port",
            "port",
            per_port(|port| port.shed),
        ),
        MetricSample::counters(
            "connections_delayed",
            "Times that a data port connection was delayed because its requests keep being rejected",
            "port",
            per_port(|port| port.delayed),
        ),
        MetricSample::counter(
            "logging_lost_lines",
            "Log lines dropped because standard error was not read fast enough",
            logging::lost_lines(),
        ),
    ]
}

#[cfg(test)]
mod tests {
    #[test]
    fn digest_is_truncated_to_its_low_bits() {
        assert_eq!(super::truncate_digest(u128::MAX - 42), 9_007_199_254_740_949);
    }
}
