//! The facts in a server's INFO that show whether its data may have changed.

use std::collections::BTreeMap;

use kvfleet_redis::command::{Access, commands};

/// They can replace whole databases without a notification.
const REPLACING: &str = "flushdb flushall swapdb debug";
/// Commands that the Redis port lacks, and that change no key by themselves. A change of role shows in the identity.
const HARMLESS: &str = "bgrewriteaof bgsave cluster commandlog dump failover fcall fcall_ro function hpttl httl lastsave latency module \
                        monitor psync readonly readwrite replconf replicaof save slaveof slowlog sync waitaof";

#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// The ids of the process and of its data. `None` if the server has no replication id.
    pub identity: Option<String>,
    /// A failover first shows as the loss of one. It is 0 for kvfleet, whose old leader serves nothing.
    pub replicas: u64,
    /// The number of times that the connection was lost.
    pub outages: usize,
    /// `None` if the server does not count commands.
    pub calls: Option<Calls>,
    /// Whether a REST request has deleted keys whose notifications are yet to come.
    pub has_pending_deletes: bool,
}

/// The commands of other clients.
#[derive(Clone, Debug, Default)]
pub struct Calls {
    /// Includes those of this client, so it grows unless the counters are reset.
    pub info: u64,
    pub last_reset: Option<String>,
    pub replacing: u64,
    /// Includes evictions.
    pub writes: i64,
    pub config: i64,
    /// Commands that may write without a notification, such as those of modules.
    pub unknown: BTreeMap<String, u64>,
    /// The changes since the last snapshot, which show whether such a command has written.
    pub changes: u64,
}

/// The commands that this client has sent.
#[derive(Clone, Copy, Default)]
pub struct OwnCalls {
    pub writes: u64,
    pub config: u64,
}

impl Observation {
    pub const SECTIONS: [&str; 5] = ["commandstats", "stats", "persistence", "server", "replication"];

    pub fn of(info: &BTreeMap<String, String>, own: OwnCalls) -> Self {
        let number = |name: &str| info.get(name).and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
        let mut calls = Calls {
            last_reset: info.get("cmdstat_config|resetstat").cloned(),
            writes: number("evicted_keys").wrapping_sub(own.writes).cast_signed(),
            changes: number("rdb_changes_since_last_save"),
            ..Calls::default()
        };
        for (field, line) in info {
            let count = || line.strip_prefix("calls=")?.split(',').next()?.parse::<u64>().ok();
            let Some((full_name, count @ 1..)) = field.strip_prefix("cmdstat_").zip(count()) else {
                continue;
            };
            let name = full_name.split('|').next().unwrap_or_default();
            let is_among = |names: &str| names.split(' ').any(|known| known == name);
            match (full_name, commands().find(|command| command.name.eq_ignore_ascii_case(name))) {
                ("info", _) => calls.info = count,
                ("config|set", _) => calls.config += count.cast_signed(),
                // Redis 6 and kvfleet do not count GET and SET separately.
                ("config", _) => calls.config += count.wrapping_sub(own.config).cast_signed(),
                _ if is_among(REPLACING) => calls.replacing += count,
                (_, Some(known)) if !known.uses_channels && matches!(known.access(&[]), Access::Write | Access::Modify) => {
                    calls.writes += count.cast_signed();
                }
                (_, None) if !is_among(HARMLESS) => *calls.unknown.entry(name.to_ascii_uppercase()).or_default() += count,
                _ => {}
            }
        }
        Observation {
            identity: info.get("master_replid").map(|id| format!("{id} {:?}", info.get("run_id"))),
            replicas: if info.contains_key("kvfleet_version") {
                0
            } else {
                number("connected_slaves")
            },
            outages: 0,
            calls: Some(calls).filter(|calls| calls.info > 0),
            has_pending_deletes: number("kvfleet_pending_prefix_deletes") > 0,
        }
    }
}
