//! Timing, bounds and output of the members.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::rollout::Window;
use crate::{duration::Duration, quantity::Quantity, rules};

/// Timing and batching of the replication between members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
#[schemars(extend("x-kubernetes-validations" = rules::duration_ratio(
    "electionTimeout",
    6,
    "heartbeatInterval",
    "replication.electionTimeout must be at least six heartbeats, or members would stand for election whenever one is late: \
     raise electionTimeout or lower heartbeatInterval",
)))]
pub struct Replication {
    /// How often the leader sends a heartbeat to the other members, from 10ms to 10s. Default 75ms.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("replication.heartbeatInterval", "10ms", "10s")))]
    pub heartbeat_interval: Duration,

    /// How long members wait without a heartbeat before one stands for election, from 100ms to 60s. Default
    /// 900ms.
    ///
    /// It must be at least six heartbeats. A shorter time means faster failover, and more needless elections on
    /// a slow network.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("replication.electionTimeout", "100ms", "60s")))]
    pub election_timeout: Duration,

    /// How many log entries travel to another member in one message, from 1 to 65536. Default 4096.
    ///
    /// As many are written to the disk at once. No message has more than 1024 entries, whatever is set.
    #[schemars(range(min = 1, max = 65_536))]
    pub max_batch: u32,

    /// Messages between members of this size or more are compressed, from 0 (none) to 32Mi. Default 4Ki.
    ///
    /// This saves network and costs processor time. A message that would not become smaller is sent as it is.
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

/// Bounds of single requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
#[schemars(extend("x-kubernetes-validations" = rules::duration_order(
    "requestTimeout",
    "maxRequestTimeout",
    "limits.requestTimeout must not be longer than limits.maxRequestTimeout: lower the one or raise the other",
)))]
pub struct Limits {
    /// How many records a page of a scan holds when the request names no `limit`, from 1 to 1000. Default 100.
    #[schemars(range(min = 1, max = 1_000))]
    pub scan_items: u32,

    /// How many bytes a page of a scan holds at most, from 1Ki to 8Mi. Default 1Mi.
    #[schemars(extend("x-kubernetes-validations" = rules::quantity("limits.scanBytes", "1Ki", "8Mi")))]
    pub scan_bytes: Quantity,

    /// How long a request may take if it sends no `KV-Timeout`, from 10ms to 60s. Default 5s.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("limits.requestTimeout", "10ms", "60s")))]
    pub request_timeout: Duration,

    /// The longest time a request may ask for with `KV-Timeout`, from 10ms to 60s. Default 60s.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("limits.maxRequestTimeout", "10ms", "60s")))]
    pub max_request_timeout: Duration,

    /// How long a request for changes (`GET /changes`) waits for one at most, and if it does not say, from 1s to 5m. Default 30s.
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

/// How soon expired records free their space, and how long changes, deletions and requests are remembered.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Expiry {
    /// The longest time from the expiry of a record until its bytes are free, from 100ms to 24h. Default 1s.
    ///
    /// Readers never see an expired record, whatever this says.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("expiry.sweepInterval", "100ms", "24h")))]
    pub sweep_interval: Duration,

    /// How long a request with an `Idempotency-Key` is remembered, from 1s to 24h: sent again within this time it gets the
    /// first answer and changes nothing. Default 10m.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("expiry.idempotencyRetention", "1s", "24h")))]
    pub idempotency_retention: Duration,

    /// How long the timestamp of a deleted record is remembered, from 1m to 168h. Default 24h.
    ///
    /// For clients that send `timestamp=` with their writes: until then, an older write does not bring the record
    /// back.
    #[schemars(extend("x-kubernetes-validations" = rules::duration("expiry.tombstoneRetention", "1m", "168h")))]
    pub tombstone_retention: Duration,

    /// How long the changes of records are kept for `GET /changes`, from 1m to 168h (seven days). Default 24h.
    ///
    /// A tenant's changes may go earlier: when they have more bytes than its storage quota (at least 16Mi), or when those of all
    /// tenants do not fit on the members' disks.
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

/// What members write to their standard output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Logging {
    /// The least severe messages that are written: error, warn, info, debug or trace. A change is in force without a
    /// restart. Default info.
    pub level: LogLevel,

    /// json, one object a line, or text for people. A change restarts the members, one at a time. Default json.
    pub format: LogFormat,
}

/// The least severe messages that are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    /// Everything, down to single steps.
    Trace,
    /// What helps to follow a fault.
    Debug,
    /// Changes of state.
    #[default]
    Info,
    /// What someone should look at.
    Warn,
    /// What failed.
    Error,
}

/// The form of a log line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// One JSON object a line.
    #[default]
    Json,
    /// For people.
    Text,
}

/// Switches for a person who works on the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Maintenance {
    /// While true, the operator changes nothing but status, the label of the primary's pod and certificates.
    /// Default false.
    ///
    /// The members serve. `Ready` is false while something waits for the end of the pause. Tenants of the
    /// cluster wait too (`Accepted=Unknown, reason=ClusterPaused`): none is placed, changed, released or
    /// destroyed. One exception: the KvCluster still gives up volumes that must stay (`whenDeleted: Retain`).
    pub paused: bool,

    /// While true, all members are stopped and their volumes are kept. Default false.
    ///
    /// Each member flushes its data before it exits. Set it to false and the same group starts again. Not
    /// with `storage.engine: memory`.
    pub hibernated: bool,

    /// A moment: a certificate authority that was made before it is replaced, without a restart.
    ///
    /// One that is still to come asks for nothing until then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trust_rotated_at: Option<Time>,

    /// While true, the feature level does not rise, so that you can go back to the older program. Default
    /// false.
    ///
    /// Calls that need a higher level are refused. A level that has risen never falls.
    pub hold_level: bool,

    /// A moment: members that were started before it are restarted, one at a time, the primary last. What
    /// `kubectl rollout restart` does for a Deployment.
    ///
    /// One that is still to come asks for nothing until then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarted_at: Option<Time>,

    /// Pods that are taken out of service, for example to inspect them: fewer than half of `replicas`.
    ///
    /// A fenced member is not ready, hands leadership on, and is not restarted. It still replicates and votes.
    /// Rollouts and drains of its shard wait meanwhile.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 3), inner(length(max = 63)), extend("x-kubernetes-list-type" = "set"))]
    pub fenced_members: Vec<String>,

    /// When members may be restarted. Default: at any time.
    ///
    /// It delays rollouts, never scaling or the replacement of a lost member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<Window>,
}
