//! The figures of the member's parts. In: what a part says of itself, read for this scrape. Out: its figures. A new one is a line here.

use kvfleet_api::admin::Role;

use super::sample::MetricSample;
use crate::{
    changefeed, log,
    peer::Traffic,
    raft::{GroupStatus, SnapshotCounters},
    state::{ChangeKind, View},
    storage::FlushStats,
};

/// A sample is a float with 53 bits: so much of the digest it can carry. All of it is in `GET /admin/stats`.
const DIGEST_MASK: u128 = (1 << 53) - 1;

/// The member's place in its group.
pub(crate) fn raft(status: &GroupStatus, snapshots: &SnapshotCounters) -> Vec<MetricSample> {
    let is_leader = status.role == Some(Role::Primary);
    vec![
        MetricSample::gauge("raft_term", "The current Raft term", status.term),
        MetricSample::gauge("raft_is_leader", "1 on the member that leads its shard", is_leader),
        MetricSample::gauge("raft_has_leader", "1 while the member knows a leader", status.leader.is_some()),
        MetricSample::gauge(
            "raft_last_log_index",
            "The last log index on disk",
            status.last_log_index.unwrap_or(0),
        ),
        MetricSample::gauge(
            "raft_purged_index",
            "The last log index that was dropped",
            snapshots.purged_index.unwrap_or(0),
        ),
        MetricSample::gauge(
            "raft_durable_index",
            "The last log index that the state machine was flushed at",
            snapshots.durable_index.unwrap_or(0),
        ),
        MetricSample::gauge(
            "raft_replication_lag",
            "On the leader: entries that the furthest-behind member lacks",
            snapshots.replication_lag.unwrap_or(0),
        ),
        MetricSample::counter(
            "snapshots_made",
            "Flushes of the state machine that let the log drop entries",
            snapshots.made,
        ),
        MetricSample::counter("snapshots_sent", "Snapshots sent to other members", snapshots.sent),
        MetricSample::counter("snapshots_received", "Snapshots received from other members", snapshots.received),
    ]
}

/// What the state machine has applied.
pub(crate) fn state(view: &View) -> Vec<MetricSample> {
    let applied = view.applied().map_or(0, |applied| applied.index);
    let changes = view.change_counts();
    vec![
        MetricSample::gauge("raft_applied_index", "The last applied log index", applied),
        MetricSample::gauge(
            "state_digest",
            "The low 53 bits of the digest of all records and tenants: equal on members with the same state_digest_index",
            truncate_digest(view.digest().as_u128()),
        ),
        MetricSample::gauge("state_digest_index", "The log index after which state_digest was taken", applied),
        MetricSample::info(
            "state_digest_info",
            "The whole digest and its log index as labels; state_digest and state_digest_index need no new series per write",
            vec![
                ("applied_index", applied.to_string()),
                ("digest", format!("{:032x}", view.digest().as_u128())),
            ],
        ),
        MetricSample::gauge("revision", "The last applied revision of the shard", view.revision()),
        MetricSample::gauge(
            "tenants",
            "Tenants that are served",
            u64::try_from(view.active_tenants()).unwrap_or(u64::MAX),
        ),
        MetricSample::counters(
            "changes",
            "Changes of records that the member has applied since it started",
            "kind",
            ChangeKind::ALL.map(|kind| (kind.name(), changes.get(kind))).into(),
        ),
    ]
}

fn truncate_digest(digest: u128) -> u64 {
    u64::try_from(digest & DIGEST_MASK).unwrap_or(u64::MAX)
}

/// The write-ahead log.
pub(crate) fn log(log: &log::WalMetrics) -> Vec<MetricSample> {
    vec![
        MetricSample::gauge(
            "log_held_bytes",
            "Bytes of the entries that the write-ahead log holds; its files have up to some segments more",
            log.size.bytes,
        ),
        MetricSample::counter("log_groups", "Groups that the write-ahead log has written", log.groups),
        MetricSample::counter("log_fsyncs", "Flushes of the write-ahead log", log.fsyncs),
        MetricSample::counter("log_bytes", "Bytes that the write-ahead log has written", log.bytes),
        MetricSample::counter("log_entries", "Entries appended to the write-ahead log", log.entries),
    ]
}

/// The changes of records that are kept.
pub(crate) fn history(history: changefeed::FeedStats) -> Vec<MetricSample> {
    vec![
        MetricSample::gauge("history_bytes", "Bytes of the changes that are kept for feeds", history.bytes),
        MetricSample::gauge(
            "history_oldest_revision",
            "The revision after which all changes are kept on this member",
            history.oldest,
        ),
        MetricSample::counter(
            "history_losses",
            "Times that changes were dropped because they could not be written or read",
            history.lost,
        ),
        MetricSample::gauge("feeds", "Open feeds of changes", history.subscribers),
    ]
}

/// The storage engine.
pub(crate) fn storage(flushes: FlushStats) -> Vec<MetricSample> {
    vec![
        MetricSample::gauge(
            "storage_memtable_bytes",
            "Bytes in the storage engine's memtables that are written to",
            flushes.memtable_bytes,
        ),
        MetricSample::gauge(
            "storage_journal_bytes",
            "Bytes in the storage engine's journals",
            flushes.journal_bytes,
        ),
        MetricSample::gauge(
            "storage_flushes_stalled",
            "1 while the storage engine does not flush and its memory grows; restart the member",
            flushes.stalled,
        ),
    ]
}

/// What went to the other members and came from them, before TLS.
pub(crate) fn peers(traffic: Traffic, hellos_refused: u64) -> Vec<MetricSample> {
    vec![
        MetricSample::counter("peer_sent_bytes", "Bytes sent to the other members", traffic.sent),
        MetricSample::counter(
            "peer_sent_uncompressed_bytes",
            "What the bytes sent to the other members were before compression",
            traffic.sent_raw,
        ),
        MetricSample::counter("peer_received_bytes", "Bytes received from the other members", traffic.received),
        MetricSample::counter(
            "peer_received_uncompressed_bytes",
            "What the bytes received from the other members are without compression",
            traffic.received_raw,
        ),
        MetricSample::counter(
            "peer_hellos_refused",
            "Connections between members that were refused because no common wire format is known, or no hello came",
            hellos_refused,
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
