//! Parses the metrics of a member.

/// Selected values from a member's `/metrics`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberMetrics {
    pub term: u64,
    /// Whether the member considers itself the leader.
    pub is_leader: bool,
    pub ready: bool,
    /// Whether the member has stopped serving because its data may be damaged.
    pub quarantined: bool,
    /// Last log index on the member's disk.
    pub last_log_index: u64,
    pub applied_index: u64,
    pub purged_index: u64,
    /// Number of snapshots sent to other members.
    pub snapshots_sent: u64,
    /// A log index, and the low 53 bits of the state digest after that entry.
    pub digest: (u64, u64),
}

impl MemberMetrics {
    /// Scrapes a metrics port, and blocks meanwhile.
    pub fn scrape(address: std::net::SocketAddr) -> anyhow::Result<Self> {
        Ok(Self::parse(&crate::http::get(address, "/metrics")?))
    }

    pub(crate) fn parse(text: &str) -> Self {
        let metric = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            line.and_then(|value| value.trim().parse::<u64>().ok()).unwrap_or(0)
        };
        MemberMetrics {
            term: metric("kvfleet_raft_term"),
            is_leader: metric("kvfleet_raft_is_leader") == 1,
            ready: metric("kvfleet_ready") == 1,
            quarantined: metric("kvfleet_quarantined") == 1,
            last_log_index: metric("kvfleet_raft_last_log_index"),
            applied_index: metric("kvfleet_raft_applied_index"),
            purged_index: metric("kvfleet_raft_purged_index"),
            snapshots_sent: metric("kvfleet_snapshots_sent_total"),
            digest: (metric("kvfleet_state_digest_index"), metric("kvfleet_state_digest")),
        }
    }
}
