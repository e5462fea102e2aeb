//! Recent activity of one member: what each tenant has cost, how long its internal steps took, and a tenant's slow requests and hot keys.
//!
//! Members keep all of it in memory, with fixed bounds. It starts empty after a restart.

use serde::{Deserialize, Serialize};

/// The path of the [`ActivityReport`] on the metrics port.
pub const METRICS_PATH: &str = "/activity";
/// The path of the [`ActivityReport`] on the admin port.
pub const ADMIN_PATH: &str = "/admin/activity";
/// The query parameter that adds one tenant's usage to an [`ActivityReport`], by its uid.
pub const UID_PARAMETER: &str = "uid";

/// The load and the latencies of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct ActivityReport {
    /// The member's name.
    pub member: String,
    /// The index of its shard.
    pub shard: u32,
    /// Whether it leads the shard.
    pub is_leader: bool,
    /// The last 20 to 30 seconds.
    pub recent: Period,
    /// The last 15 minutes, oldest first. The last one is incomplete.
    pub minutes: Vec<Period>,
    /// The exact usage of the 100 tenants that are closest to a quota, and of the one in [`UID_PARAMETER`].
    pub usage: Vec<TenantUsage>,
}

/// The activity within one span of time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct Period {
    /// The end, in Unix milliseconds.
    pub end_ms: u64,
    /// The length in milliseconds.
    pub duration_ms: u64,
    /// The costliest tenants, by [`Cost::total_us`], highest first.
    pub tenants: Vec<TenantCost>,
    /// The sum of all other tenants.
    pub others: Cost,
    /// The member's own latencies and resources.
    pub signals: Signals,
}

/// Identifies a tenant in a report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct TenantIdentity {
    /// The uid in the tenant's configuration.
    pub uid: String,
    /// The name. The metrics port omits it unless tenant metrics are enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
}

/// The cost of one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct TenantCost {
    /// The tenant.
    #[serde(flatten)]
    pub tenant: TenantIdentity,
    /// The cost of its requests to this member.
    #[serde(flatten)]
    pub cost: Cost,
    /// The latency of those requests, without long polls and blocking commands.
    pub latency: Latency,
    /// The requests for its most requested key. The key itself is in [`TenantActivity`], which needs the tenant's credential.
    pub hottest_key_requests: u64,
}

/// Work that a member has done. Times are in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct Cost {
    /// CPU time of requests, including scripts.
    pub cpu_us: u64,
    /// The part of `cpu_us` that scripts have used.
    pub script_us: u64,
    /// The estimated time to log, replicate and apply the writes.
    pub write_us: u64,
    /// Time for which the scheduler or the rate limit has delayed requests.
    pub throttled_us: u64,
    /// REST requests and Redis commands.
    pub requests: u64,
    /// Requests that a limit or a quota has refused.
    pub refused: u64,
    /// The number of times that the tenant's rate limit has refused or delayed a request.
    pub rate_limited: u64,
    /// Bytes of requests.
    pub received_bytes: u64,
    /// Bytes of responses.
    pub sent_bytes: u64,
    /// Bytes that were proposed to the log.
    pub log_bytes: u64,
}

impl Cost {
    /// Returns the figure by which tenants are ranked.
    pub fn total_us(&self) -> u64 {
        self.cpu_us.saturating_add(self.write_us)
    }
}

impl std::ops::AddAssign for Cost {
    fn add_assign(&mut self, other: Cost) {
        self.cpu_us = self.cpu_us.saturating_add(other.cpu_us);
        self.script_us = self.script_us.saturating_add(other.script_us);
        self.write_us = self.write_us.saturating_add(other.write_us);
        self.throttled_us = self.throttled_us.saturating_add(other.throttled_us);
        self.requests = self.requests.saturating_add(other.requests);
        self.refused = self.refused.saturating_add(other.refused);
        self.rate_limited = self.rate_limited.saturating_add(other.rate_limited);
        self.received_bytes = self.received_bytes.saturating_add(other.received_bytes);
        self.sent_bytes = self.sent_bytes.saturating_add(other.sent_bytes);
        self.log_bytes = self.log_bytes.saturating_add(other.log_bytes);
    }
}

/// A summary of durations, in microseconds. The quantiles are estimates, and 0 without samples.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct Latency {
    /// The number of samples.
    pub count: u64,
    /// The median.
    pub p50_us: u64,
    /// The 99th percentile.
    pub p99_us: u64,
}

/// The latencies and the resource use of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct Signals {
    /// Requests of all tenants, without long polls, blocking commands and the time for which a client uploads.
    pub requests: Latency,
    /// The number of times that the member's timer fired late, because the member did not run.
    pub stalls: u64,
    /// The sum of those delays, in microseconds. A request that arrives during a stall waits before `requests` starts to measure it.
    pub stalled_us: u64,
    /// Flushes of the log.
    pub flush: Latency,
    /// The log's unfinished wait for the disk at the end of the period, in microseconds. A hanging flush is not yet in `flush`.
    pub pending_flush_us: u64,
    /// On the leader, the time from the proposal of an entry until it is committed and applied there.
    pub commit: Latency,
    /// Batches of applied entries.
    pub apply: Latency,
    /// Read barriers of linearizable reads.
    pub read_barrier: Latency,
    /// Round trips to other members, without their disks. The leader probes every member, and the others probe the leader.
    pub peers: Vec<PeerLatency>,
    /// CPU time of the member, in microseconds.
    pub cpu_us: u64,
    /// The number of CPUs that the member may use.
    pub cpus: u32,
    /// The cgroup's CPU limit in millicores, if it has one.
    pub cpu_limit_millis: Option<u64>,
    /// Periods of the CPU limit in which the member ran.
    pub cpu_periods: u64,
    /// Periods in which it reached the limit.
    pub cpu_throttled_periods: u64,
    /// Time for which a limit has stopped the member, summed over the CPUs, in microseconds. Unlike the periods, it includes the limit
    /// of a parent cgroup that the member cannot see.
    pub cpu_throttled_us: u64,
    /// Time for which its threads were ready to run but had no CPU, summed over the threads, in microseconds.
    pub cpu_wait_us: u64,
    /// Bytes that were read from the disk, not from the page cache.
    pub disk_read_bytes: u64,
    /// The size of the data directory.
    pub data_bytes: u64,
    /// The memory limit, if there is one.
    pub memory_limit_bytes: Option<u64>,
    /// The memory of the machine, if it is known.
    pub machine_memory_bytes: Option<u64>,
    /// Changes of the leader.
    pub leader_changes: u64,
}

/// The round trips to one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct PeerLatency {
    /// The other member's name.
    pub member: String,
    /// The round trips.
    pub round_trip: Latency,
    /// The fastest round trip, in microseconds. A slow link raises it, but a member that lacks CPU time usually does not.
    pub fastest_us: u64,
    /// Probes that got no response within about a second. They are not in `round_trip`.
    pub failures: u64,
}

/// The exact usage of one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct TenantUsage {
    /// The tenant.
    #[serde(flatten)]
    pub tenant: TenantIdentity,
    /// The number of records.
    pub keys: u64,
    /// The bytes that count towards the storage quota.
    pub storage: u64,
}

/// The response of `GET {tenant}/activity` on the data port: what the responding member has seen of one tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct TenantActivity {
    /// The responding member.
    pub member: String,
    /// The duration from which a request counts as slow, in microseconds.
    pub slow_threshold_us: u64,
    /// The latest slow requests, newest first.
    pub slow_requests: Vec<SlowRequest>,
    /// The span of time that `hot_keys` covers, in milliseconds.
    pub hot_keys_duration_ms: u64,
    /// The requests with a key within that time.
    pub keyed_requests: u64,
    /// The most requested keys, highest first.
    pub hot_keys: Vec<HotKey>,
}

/// One slow request. It never has a value. Times are in microseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct SlowRequest {
    /// Increases with each entry of the tenant on this member.
    pub id: u64,
    /// The end of the request, in Unix milliseconds.
    pub time_ms: u64,
    /// The method and route, such as `PUT keys`, or the Redis command, such as `EVAL`.
    pub operation: String,
    /// The first key or the prefix. A long one is cut.
    pub key: Option<String>,
    /// The credential's subject, such as `grant:web`. Empty if the reader may not see it.
    pub caller: String,
    /// The client's address.
    pub address: Option<String>,
    /// The bytes of the request and the response.
    pub bytes: u64,
    /// The duration, without the time for which the client uploaded the request.
    pub total_us: u64,
    /// Time in queues, and for reads of other members or the disk.
    pub wait_us: u64,
    /// CPU time, including a script's.
    pub compute_us: u64,
    /// Time from the proposal until the write was applied.
    pub commit_us: u64,
}

/// A frequently requested key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[non_exhaustive]
pub struct HotKey {
    /// The key. A long one is cut.
    pub key: String,
    /// The estimated number of reads.
    pub reads: u64,
    /// The estimated number of writes.
    pub writes: u64,
}
