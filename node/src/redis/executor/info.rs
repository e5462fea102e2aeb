//! INFO, which describes the tenant as a server. No value depends on another tenant.

mod key_counts;

use std::{sync::atomic::Ordering::Relaxed, time::Instant};

use bytes::Bytes;
use kvfleet_node_core::{
    app::{self, Action, App, Keys, Principal, SELF_ALIAS, Verb},
    protocol::problem::Failure,
};
use kvfleet_node_state::state::{Tenant, TenantId, View};
use kvfleet_redis::{pubsub::TopicKind, reply::Reply};

use self::key_counts::KeyCounts;
use super::{overlay::Overlay, shared::TenantShared};
use crate::redis::tracking::table::TrackingCounts;

/// Without this field, Redisson assumes the integer sizes of Windows in scripts, and its listeners miss all events.
const OS: &str = if cfg!(target_os = "linux") { "Linux" } else { std::env::consts::OS };
const SECTIONS: [&str; 9] = [
    "Server",
    "Clients",
    "Memory",
    "Persistence",
    "Stats",
    "Replication",
    "Commandstats",
    "Cluster",
    "Keyspace",
];

pub(crate) struct ServerInfo {
    started: Instant,
    /// The highest usage at the start of a round or a flush.
    peak_bytes: u64,
    key_counts: KeyCounts,
}

impl ServerInfo {
    pub(crate) fn new() -> Self {
        ServerInfo {
            started: Instant::now(),
            peak_bytes: 0,
            key_counts: KeyCounts::default(),
        }
    }

    pub(crate) fn record_usage(&mut self, view: &View, tenant: TenantId) {
        // At time 0, this reads nothing from the store.
        if let Ok(used) = view.used(tenant, 0) {
            self.peak_bytes = self.peak_bytes.max(used.storage);
        }
    }

    pub(crate) fn reply(
        &mut self,
        app: &App,
        overlay: &Overlay,
        shared: &TenantShared,
        principal: &Principal,
        port: u16,
        wanted: &[Bytes],
    ) -> Result<Reply, Failure> {
        let is_named = |name: &str| wanted.iter().any(|wanted| wanted.eq_ignore_ascii_case(name.as_bytes()));
        let wants_default = wanted.is_empty() || is_named("default");
        let wants_all = is_named("all") || is_named("everything");
        let reads_all_keys =
            app::admit_blocking(&overlay.view, principal, &Action::new(SELF_ALIAS, Verb::Get, Keys::Prefix(""), 0)).is_ok();
        let mut sections = Vec::new();
        for title in SECTIONS {
            if wants_all || is_named(title) || (wants_default && title != "Commandstats") {
                let mut fields = self.general_fields(title, app, overlay, port)?;
                if reads_all_keys {
                    fields = format!("{fields} {}", self.activity_fields(title, overlay, shared)?);
                }
                let lines: String = fields.split_whitespace().flat_map(|field| [field, "\r\n"]).collect();
                sections.push(format!("# {title}\r\n{lines}"));
            }
        }
        Ok(Reply::Verbatim(sections.join("\r\n").into()))
    }

    /// Returns the fields that need no scope, like the tenant's usage in REST. They are separated by spaces.
    fn general_fields(&self, section: &str, app: &App, overlay: &Overlay, port: u16) -> Result<String, Failure> {
        let tenant = &overlay.tenant;
        let limits = &tenant.config.limits;
        let uptime = self.started.elapsed().as_secs();
        let used = || overlay.view.used(tenant.id, overlay.now_ms);
        Ok(match section {
            "Server" => format!(
                "redis_version:7.0.0 redis_mode:standalone os:{OS} arch_bits:64 tcp_port:{port} server_time_usec:{} \
                 uptime_in_seconds:{uptime} uptime_in_days:{} kvfleet_version:{} kvfleet_tenant:{}",
                overlay.clock_us(),
                uptime / 86_400,
                env!("CARGO_PKG_VERSION"),
                tenant.name
            ),
            // A tenant is charged exactly its stored bytes.
            "Memory" => format!(
                "{} {} maxmemory_policy:{} mem_fragmentation_ratio:1.00",
                size_fields("used_memory", used()?.storage),
                size_fields("maxmemory", limits.quota_storage),
                eviction_policy(tenant)
            ),
            "Persistence" => "loading:0 async_loading:0 rdb_bgsave_in_progress:0 aof_rewrite_in_progress:0".to_owned(),
            "Stats" => format!("kvfleet_keys:{} kvfleet_max_keys:{}", used()?.keys, limits.quota_keys),
            "Replication" => format!(
                "role:master connected_slaves:{} master_replid:{}",
                app.leader().followers_with(0),
                // As in Redis, it changes when the data is replaced.
                crate::lua::sha1_hex(format!("{} {}", tenant.config.uid, tenant.id.0).as_bytes())
            ),
            "Cluster" => "cluster_enabled:0".to_owned(),
            _ => String::new(),
        })
    }

    /// Returns the fields that show what the tenant's other credentials do.
    fn activity_fields(&mut self, section: &str, overlay: &Overlay, shared: &TenantShared) -> Result<String, Failure> {
        Ok(match section {
            "Clients" => format!(
                "connected_clients:{} blocked_clients:{} tracking_clients:{}",
                shared.clients.count(),
                shared.blocked_clients(),
                shared.tracker.counts().clients
            ),
            "Memory" => size_fields("used_memory_peak", self.peak_bytes),
            "Stats" => format!(
                "total_connections_received:{} total_commands_processed:{} keyspace_hits:{} keyspace_misses:{} pubsub_channels:{} \
                 pubsub_patterns:{} pubsubshard_channels:{} kvfleet_pending_prefix_deletes:{} {}",
                shared.total_connections.load(Relaxed),
                shared.statistics.total_calls(),
                shared.statistics.hits.load(Relaxed),
                shared.statistics.misses.load(Relaxed),
                shared.channels.count(TopicKind::Channel),
                shared.channels.count(TopicKind::Pattern),
                shared.channels.count(TopicKind::Shard),
                overlay.view.pending_ranges(overlay.tenant.id).len(),
                tracking_fields(shared.tracker.counts()),
            ),
            "Commandstats" => shared.statistics.by_command(),
            "Keyspace" => self.key_counts.fields(overlay)?,
            _ => String::new(),
        })
    }
}

pub(crate) fn eviction_policy(tenant: &Tenant) -> &'static str {
    if tenant.config.limits.evicts() {
        "allkeys-lru"
    } else {
        "noeviction"
    }
}

fn tracking_fields(counts: TrackingCounts) -> String {
    format!(
        "tracking_total_keys:{} tracking_total_items:{} tracking_total_prefixes:{} kvfleet_tracking_bytes:{} \
         kvfleet_tracking_evicted_keys:{} kvfleet_tracking_overflows:{}",
        counts.keys, counts.items, counts.prefixes, counts.bytes, counts.evicted_keys, counts.overflows
    )
}

/// Returns a field in bytes, and its rounded form, such as `1.50K`.
fn size_fields(name: &str, bytes: u64) -> String {
    let unit = [(40, 'T'), (30, 'G'), (20, 'M'), (10, 'K')]
        .into_iter()
        .find(|(bits, _)| bytes >> bits > 0);
    match unit {
        Some((bits, unit)) => format!("{name}:{bytes} {name}_human:{:.2}{unit}", bytes as f64 / (1_u64 << bits) as f64),
        None => format!("{name}:{bytes} {name}_human:{bytes}B"),
    }
}
