//! `GET /admin/stats`: diagnostic statistics of this member.

use axum::{Json, extract::State};
use kvfleet_api::admin::LevelRange;
use serde::Serialize;

use super::context::{AdminContext, storage_used};
use crate::telemetry::metrics;

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Stats {
    /// The format version of the data directory.
    pub format: u32,
    pub version: &'static str,
    /// Size of the data directory in bytes.
    pub storage_used: u64,
    /// Resident memory in bytes, if the operating system reports it.
    pub resident_memory: Option<u64>,
    /// The group's feature level, as applied on this member.
    pub level: u32,
    /// The feature levels that this binary supports.
    pub supported_levels: LevelRange,
    /// The last applied revision.
    pub revision: u64,
    /// The last applied log index.
    pub applied_index: Option<u64>,
    /// The digest of all records and tenants after that entry: equal on members that have applied the same entries.
    pub digest: String,
    /// Write-ahead log counters since the process started.
    pub log: LogStats,
    /// Snapshot counters since the process started.
    pub snapshots: SnapshotStats,
}

/// Progress of log purging, and snapshot transfers.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SnapshotStats {
    /// The last purged log index.
    pub purged_index: Option<u64>,
    /// The last log index at which the state machine was flushed or received.
    pub durable_index: Option<u64>,
    /// State machine flushes that allowed the log to be purged.
    pub made: u64,
    pub sent: u64,
    pub received: u64,
}

/// Counters of the write-ahead log.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LogStats {
    /// Group commits.
    pub groups: u64,
    pub fsyncs: u64,
    pub bytes: u64,
    pub entries: u64,
    pub segments: u64,
    /// Duration of the slowest group commit.
    pub slowest_group_ms: u64,
    /// Whether the log is blocked on a full disk.
    pub waiting_for_space: bool,
}

pub(super) async fn read(State(member): State<AdminContext>) -> Json<Stats> {
    let log = member.log.metrics();
    let snapshots = member.group.snapshot_counters();
    let view = member.views.latest();
    Json(Stats {
        format: member.identity.format,
        version: env!("CARGO_PKG_VERSION"),
        storage_used: storage_used(&member.data_dir).await,
        resident_memory: metrics::resident_bytes(),
        level: view.level().0,
        supported_levels: member.supported_levels(),
        revision: view.revision(),
        applied_index: view.applied().map(|applied| applied.index),
        digest: view.digest().to_string(),
        log: LogStats {
            groups: log.groups,
            fsyncs: log.fsyncs,
            bytes: log.bytes,
            entries: log.entries,
            segments: log.segments,
            slowest_group_ms: u64::try_from(log.slowest_group.as_millis()).unwrap_or(u64::MAX),
            waiting_for_space: log.waiting_for_space,
        },
        snapshots: SnapshotStats {
            purged_index: snapshots.purged_index,
            durable_index: snapshots.durable_index,
            made: snapshots.made,
            sent: snapshots.sent,
            received: snapshots.received,
        },
    })
}
