//! Replication, request limits, expiry, logging and maintenance settings of a KvCluster.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{retained::Purge, rollout::Window, switchover::Switchover};
use crate::{duration::Duration, quantity::Quantity, rules};

/// Timing and batching of the replication between members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
#[schemars(extend("x-kubernetes-validations" = rules::duration_ratio(
    "electionTimeout",
    6,
    "heartbeatInterval",
    "replication.electionTimeout must be at least six heartbeats, or members would start an election whenever one is late: \
     raise electionTimeout or lower heartbeatInterval",
)))]
pub struct Replication {
    /// The interval between the leader's heartbeats, from 10ms to 10s. Default 75ms.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("replication.heartbeatInterval", "10ms", "10s")))]
    pub heartbeat_interval: Duration,

    /// The time without a heartbeat before a member starts an election, from 100ms to 60s. Default 900ms.
    ///
    /// It must be at least six heartbeats. A shorter time means faster failover, and more needless elections on a slow network.
    /// If the leader's connections close, the election starts after a third of this time.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("replication.electionTimeout", "100ms", "60s")))]
    pub election_timeout: Duration,

    /// The maximum number of log entries per disk write, from 1 to 65536. Default 4096.
    ///
    /// It also limits the entries per replication message, which never has more than 1024.
    #[schemars(range(min = 1, max = 65_536))]
    pub max_batch: u32,

    /// Messages between members of this size or more are compressed, from 0 (none) to 32Mi. Default 4Ki.
    ///
    /// This saves bandwidth and costs CPU time. A message that would not shrink is sent uncompressed.
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("replication.compressAbove", "0", "32Mi")))]
    pub compress_above: Quantity,
}

impl Default for Replication {
    fn default() -> Self {
        Self {
            heartbeat_interval: "75ms".into(),
            election_timeout: "900ms".into(),
            max_batch: 4096,
            compress_above: "4Ki".into(),
        }
    }
}

/// Per-request limits.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
#[schemars(extend("x-kubernetes-validations" = rules::duration_order(
    "requestTimeout",
    "maxRequestTimeout",
    "limits.requestTimeout must not be longer than limits.maxRequestTimeout: lower the one or raise the other",
)))]
pub struct Limits {
    /// The number of records per scan page if the request sets no `limit`, from 1 to 1000. Default 100.
    #[schemars(range(min = 1, max = 1_000))]
    pub scan_items: u32,

    /// The maximum size of a scan page if the request sets no `max_bytes`, from 1Ki to 8Mi. Default 1Mi.
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("limits.scanBytes", "1Ki", "8Mi")))]
    pub scan_bytes: Quantity,

    /// The timeout of a request without `KV-Timeout`, from 10ms to 60s. Default 5s.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("limits.requestTimeout", "10ms", "60s")))]
    pub request_timeout: Duration,

    /// The highest `KV-Timeout` that a request may set, from 10ms to 60s. Default 60s.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("limits.maxRequestTimeout", "10ms", "60s")))]
    pub max_request_timeout: Duration,

    /// The default and maximum time that `GET /changes` waits for a change, from 1s to 5m. Default 30s.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("limits.longPoll", "1s", "5m")))]
    pub long_poll: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            scan_items: 100,
            scan_bytes: "1Mi".into(),
            request_timeout: "5s".into(),
            max_request_timeout: "60s".into(),
            long_poll: "30s".into(),
        }
    }
}

/// Cleanup of expired records, and retention of changes, tombstones and idempotency keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Expiry {
    /// The maximum time from a record's expiry until a sweep starts to free its space, from 100ms to 24h. Default 1s.
    ///
    /// Readers never see an expired record, whatever this value.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("expiry.sweepInterval", "100ms", "24h")))]
    pub sweep_interval: Duration,

    /// The retention of an `Idempotency-Key`, from 1s to 24h. A request that is repeated within this time gets the first response and
    /// changes nothing. Default 10m.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("expiry.idempotencyRetention", "1s", "24h")))]
    pub idempotency_retention: Duration,

    /// The retention of a deleted record's timestamp, from 1m to 168h. Default 24h.
    ///
    /// For clients that send `timestamp=` with their writes: during this time, an older write cannot restore the record.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("expiry.tombstoneRetention", "1m", "168h")))]
    pub tombstone_retention: Duration,

    /// The retention of record changes for `GET /changes`, from 1m to 168h (seven days). Default 24h.
    ///
    /// A tenant's changes may be dropped earlier if they exceed its storage quota (at least 16Mi), or if the changes of all tenants do not
    /// fit on the members' disks.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("expiry.historyRetention", "1m", "168h")))]
    pub history_retention: Duration,
}

impl Default for Expiry {
    fn default() -> Self {
        Self {
            sweep_interval: "1s".into(),
            idempotency_retention: "10m".into(),
            tombstone_retention: "24h".into(),
            history_retention: "24h".into(),
        }
    }
}

/// The members' logs on standard error.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Logging {
    /// The minimum log level: error, warn, info, debug or trace. A change takes effect without a restart. Default info.
    pub level: LogLevel,

    /// The format: json (one object per line) or text. A change restarts the members, one at a time. Default json.
    pub format: LogFormat,
}

/// The minimum log level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// All messages.
    Trace,
    /// Details for troubleshooting.
    Debug,
    /// State changes.
    #[default]
    Info,
    /// Problems that may need attention.
    Warn,
    /// Failures.
    Error,
}

/// The log format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// One JSON object per line.
    #[default]
    Json,
    /// Human-readable text.
    Text,
}

/// Controls for cluster maintenance.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Maintenance {
    /// While true, the operator updates only status, certificates, issuers' keys, and which pods the Services select. Default false.
    ///
    /// The members keep serving. `Ready` is false while a change waits for the pause to end. The cluster's Tenants wait too
    /// (`Accepted=Unknown, reason=ClusterPaused`): none is placed, changed, released or destroyed. One exception: the KvCluster still
    /// releases volumes that must be kept (`whenDeleted: Retain`).
    pub paused: bool,

    /// While true, all members are stopped and their volumes are kept. Default false.
    ///
    /// Each member flushes its data before it exits. Set it to false to restart the same group. Not allowed with `storage.engine: memory`.
    pub hibernated: bool,

    /// While true, every Tenant whose `access` is `ReadWrite` is read-only. No member restarts. Default false.
    ///
    /// Set it on the primary before you promote its standby. A Tenant's `status.access` shows the value that applies.
    #[serde(skip_serializing_if = "crate::is_default")]
    pub read_only: bool,

    /// A certificate authority created before this time is replaced, without a restart.
    ///
    /// A future time has no effect until it is reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trust_rotated_at: Option<Time>,

    /// Each later value replaces the token signing key once, without a restart. Every Tenant's Secrets get new tokens, and the old ones
    /// expire after `auth.keyOverlap`.
    ///
    /// A future time has no effect until it is reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signing_key_rotated_at: Option<Time>,

    /// While true, the feature level does not rise, so that you can downgrade to the previous release. Default false.
    ///
    /// Requests that need a higher level are rejected. A level that has risen never falls. A level below 10 cannot be held.
    pub hold_level: bool,

    /// Members started before this time are restarted, one at a time and the primary last, like `kubectl rollout restart` for a Deployment.
    ///
    /// A future time has no effect until it is reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarted_at: Option<Time>,

    /// Pods that are taken out of service, for example to inspect them: fewer than half of `replicas`.
    ///
    /// A fenced member is not ready, gives up leadership, and is not restarted. It still replicates and votes. Rollouts and drains of its
    /// shard wait meanwhile.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 3), inner(length(max = 63)), extend("x-kubernetes-list-type" = "set"))]
    pub fenced_members: Vec<String>,

    /// Transfers the leadership of a shard once, without a restart. `kubectl kv failover` sets it.
    ///
    /// It runs only in the given term, so applying it again has no effect. The result is in `status.shards[].switchover`, and in the event
    /// `SwitchedOver` or `SwitchoverRefused`. To repeat a refused request, remove it first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub switchover: Option<Switchover>,

    /// Destroys the retained data of one tenant. `kubectl kv purge` sets it.
    ///
    /// It affects only the data with the given ids, so applying it again has no effect. The result is in `status.purge`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub purge: Option<Purge>,

    /// The window for member restarts. Default: any time.
    ///
    /// It delays rollouts, never scaling or the replacement of a lost member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<Window>,
}
