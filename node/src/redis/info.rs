//! INFO, which describes the tenant as a server. Like the tenant's usage, it needs no scope.

use std::{
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use bytes::Bytes;
use kvfleet_redis::{
    escape::{DATABASES, record_prefix},
    reply::Reply,
};

use super::{
    overlay::{
        Overlay,
        scan::{database_of, page},
    },
    shared::TenantShared,
};
use crate::protocol::problem::Failure;

/// Limit on the pages of keys that one INFO reads, after the first of each database.
const MAX_PAGES: usize = 20;
/// Some clients send INFO on every connection, so the counts of a tenant with more keys are reused for [`REUSE_TIME`].
const MAX_FRESH_KEYS: u64 = 1_000;
const REUSE_TIME: Duration = Duration::from_secs(5);

pub(super) struct ServerInfo {
    started: Instant,
    /// The last section `Keyspace` of a large tenant, and its time.
    keyspace: Option<(String, Instant)>,
}

/// The keys of a database that have been read so far.
#[derive(Default)]
struct KeyCount {
    database: u8,
    keys: u64,
    expiring: u64,
    /// The key to continue after, unless the count is complete.
    next: Option<String>,
}

impl ServerInfo {
    pub(super) fn new() -> Self {
        ServerInfo {
            started: Instant::now(),
            keyspace: None,
        }
    }

    pub(super) fn reply(&mut self, overlay: &Overlay, shared: &TenantShared, wanted: &[Bytes]) -> Result<Reply, Failure> {
        let is_named = |name: &str| wanted.iter().any(|wanted| wanted.eq_ignore_ascii_case(name.as_bytes()));
        let is_wanted = |title: &str| wanted.is_empty() || [title, "all", "default", "everything"].into_iter().any(is_named);
        let used = overlay.view.used(overlay.tenant.id, overlay.now_ms)?;
        let limits = &overlay.tenant.config.limits;
        let uptime = self.started.elapsed().as_secs();
        let server = format!(
            "redis_version:7.0.0 redis_mode:standalone arch_bits:64 uptime_in_seconds:{uptime} uptime_in_days:{} kvfleet_version:{} \
             kvfleet_tenant:{}",
            uptime / 86_400,
            env!("CARGO_PKG_VERSION"),
            overlay.tenant.name
        );
        let clients = format!(
            "connected_clients:{} blocked_clients:{}",
            shared.clients.count(),
            shared.blocked_pops.load(Relaxed)
        );
        let memory = format!(
            "used_memory:{} used_memory_human:{} maxmemory:{} maxmemory_policy:{}",
            used.storage,
            human_size(used.storage),
            limits.quota_storage,
            if limits.evicts() { "allkeys-lru" } else { "noeviction" }
        );
        let stats = format!(
            "total_connections_received:{} total_commands_processed:{} kvfleet_keys:{} kvfleet_max_keys:{}",
            shared.total_connections.load(Relaxed),
            shared.total_commands.load(Relaxed),
            used.keys,
            limits.quota_keys
        );
        let keyspace = is_wanted("Keyspace").then(|| self.keyspace(overlay, used.keys)).transpose()?;
        let sections = [
            ("Server", server.as_str()),
            ("Clients", &clients),
            ("Memory", &memory),
            ("Persistence", "loading:0"),
            ("Replication", "role:master connected_slaves:0"),
            ("Cluster", "cluster_enabled:0"),
            ("Stats", &stats),
            ("Keyspace", keyspace.as_deref().unwrap_or_default()),
        ];
        let section = |(title, fields): (&str, &str)| {
            let lines: String = fields.split_terminator(' ').flat_map(|field| [field, "\r\n"]).collect();
            is_wanted(title).then(|| format!("# {title}\r\n{lines}"))
        };
        let text: Vec<_> = sections.into_iter().filter_map(section).collect();
        Ok(Reply::Verbatim(text.join("\r\n").into()))
    }

    fn keyspace(&mut self, overlay: &Overlay, total: u64) -> Result<String, Failure> {
        let is_large = total > MAX_FRESH_KEYS;
        if let Some((fields, _)) = self.keyspace.as_ref().filter(|(_, since)| is_large && since.elapsed() < REUSE_TIME) {
            return Ok(fields.clone());
        }
        let counts = count_keys(overlay, total)?.into_iter().filter(|count| count.keys > 0);
        // Redis too reports an average TTL of 0 if it has no estimate.
        let field = |count: KeyCount| format!("db{}:keys={},expires={},avg_ttl=0 ", count.database, count.keys, count.expiring);
        let fields: String = counts.map(field).collect();
        self.keyspace = is_large.then(|| (fields.clone(), Instant::now()));
        Ok(fields)
    }
}

/// Reads the databases in turn, until only one has unread keys or the limit is reached. The first such database gets the rest of `total`.
fn count_keys(overlay: &Overlay, total: u64) -> Result<Vec<KeyCount>, Failure> {
    let mut counts: Vec<_> = (0..DATABASES)
        .map(|database| KeyCount {
            database,
            ..KeyCount::default()
        })
        .collect();
    counts.iter_mut().try_for_each(|count| count.read_page(overlay))?;
    for _ in 0..MAX_PAGES {
        let mut incomplete: Vec<_> = counts.iter_mut().filter(|count| count.next.is_some()).collect();
        incomplete.sort_by_key(|count| count.keys);
        let [smallest, _, ..] = incomplete.as_mut_slice() else { break };
        smallest.read_page(overlay)?;
    }
    let unread = total.saturating_sub(counts.iter().map(|count| count.keys).sum());
    if let Some(count) = counts.iter_mut().find(|count| count.next.is_some()) {
        count.expiring += unread * count.expiring / count.keys.max(1);
        count.keys += unread;
    }
    Ok(counts)
}

impl KeyCount {
    fn read_page(&mut self, overlay: &Overlay) -> Result<(), Failure> {
        overlay.checkpoint()?;
        let prefix = record_prefix(self.database, b"");
        let page = page(&overlay.view, overlay.tenant.id, &prefix, self.next.as_deref(), usize::MAX)?;
        let own = page.keys.iter().filter(|(key, _)| database_of(key) == self.database);
        self.keys += own.filter(|(_, value_type)| value_type.is_some()).count() as u64;
        self.expiring += page.expiring.get(usize::from(self.database)).unwrap_or(&0);
        // The other databases lie within the range of database 0.
        self.next = page.next.map(|last| match database_of(&last) == self.database {
            true => last,
            false => format!("{}{}", record_prefix(DATABASES - 1, b""), char::MAX).max(last),
        });
        Ok(())
    }
}

/// Formats bytes as Redis does, such as `1.50K`.
fn human_size(bytes: u64) -> String {
    let unit = [(40, 'T'), (30, 'G'), (20, 'M'), (10, 'K')]
        .into_iter()
        .find(|(bits, _)| bytes >> bits > 0);
    match unit {
        Some((bits, unit)) => format!("{:.2}{unit}", bytes as f64 / (1_u64 << bits) as f64),
        None => format!("{bytes}B"),
    }
}
