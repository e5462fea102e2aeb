//! The inputs of the plan of moves.

use std::collections::BTreeMap;

use kvfleet_api::moves::{BlockedMove, Left, ShardMoves};
use kvfleet_crds::{KvClusterSpec, cluster::MoveStatus};

use super::backups::BackupView;
use crate::cluster::placement::ShardTenants;

/// Time for which a source keeps a tenant that has left, and a surplus shard runs empty. Members, backup agents and the Tenant controller
/// notice the change meanwhile.
pub const LINGER_MS: u64 = 60_000;

/// The tenant's name and the id, which is unique only for that tenant.
pub type MoveKey = (String, String);

pub fn key_of(entry: &MoveStatus) -> MoveKey {
    (entry.tenant.clone(), entry.id.clone())
}

/// The cause of a wait, and its remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocker {
    pub reason: String,
    pub message: String,
}

impl Blocker {
    pub fn new(reason: &str, message: impl Into<String>) -> Self {
        Blocker {
            reason: reason.to_owned(),
            message: message.into(),
        }
    }

    pub fn unavailable(shard: u32) -> Self {
        let message = format!("shard {shard} has no primary that responds: see its conditions in status.shards");
        Blocker::new("ClusterUnavailable", message)
    }
}

pub struct ShardView {
    /// The prefix of the ids of moves from this shard. It changes when the group is rebuilt or formed again, which can lose log entries.
    pub id_prefix: String,
    pub report: Result<ShardMoves, Blocker>,
    /// The reason why no move from or to this shard may start.
    pub voter_down: Option<Blocker>,
}

/// The target's knowledge of a move whose tenant has left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Commit {
    /// The target has just reported that it has no commit.
    Missing,
    /// The target has just reported the commit, or any shard a later copy of the tenant.
    Confirmed,
    /// The target reported the commit earlier, and may have lost it since.
    Cached,
}

/// The shards' state in one poll.
#[derive(Default)]
pub struct Reports {
    /// Indexed by shard.
    pub shards: Vec<ShardView>,
    /// `None` if this poll did not list the tenants.
    pub tenants: Option<Vec<ShardTenants>>,
    pub commits: BTreeMap<MoveKey, Commit>,
    /// Whether a member may not know all shards. It would not find a moved tenant without the row on the source.
    pub has_stale_member: bool,
    /// `None` if this poll did not read the backups.
    pub backups: Option<Vec<BackupView>>,
}

impl Reports {
    pub fn of(&self, shard: u32) -> Result<&ShardMoves, Blocker> {
        let view = self.shards.get(shard as usize).ok_or_else(|| Blocker::unavailable(shard))?;
        view.report.as_ref().map_err(Clone::clone)
    }

    /// Returns the first reason why a shard has not reported.
    pub fn first_missing(&self) -> Option<Blocker> {
        self.shards.iter().find_map(|shard| shard.report.as_ref().err().cloned())
    }

    /// Whether a source has kept the rows of a tenant for [`LINGER_MS`].
    pub fn has_lingering_rows(&self) -> bool {
        self.shards.iter().flat_map(|shard| &shard.report).any(|source| {
            let mut departures = source.moves.iter().filter_map(|state| state.departure.as_ref()?.left);
            departures.any(|left| has_lingered(source, left))
        })
    }

    /// Returns the shards that have the tenant, if the tenants were listed.
    pub fn holders(&self, name: &str) -> Option<Vec<u32>> {
        let holders = self
            .tenants
            .as_ref()?
            .iter()
            .filter(|shard| shard.tenants.iter().any(|tenant| tenant.name == name));
        Some(holders.map(|shard| shard.shard).collect())
    }
}

/// The failures that followed the previous plan.
#[derive(Default)]
pub struct Failures {
    /// The reason why the Job does not run.
    pub job: Option<Blocker>,
    pub copies: Vec<BlockedMove>,
    pub steps: BTreeMap<MoveKey, Blocker>,
}

pub struct MoveInput<'a> {
    pub spec: &'a KvClusterSpec,
    /// `status.moves`.
    pub recorded: &'a [MoveStatus],
    pub reports: &'a Reports,
    pub failures: &'a Failures,
    /// The reason why no tenant may leave its shard, such as a pause.
    pub hold: Option<Blocker>,
    /// Whether a placed Tenant object may still have this name.
    pub is_claimed: &'a (dyn Fn(&str) -> bool + Sync),
    /// Makes the ids of new moves unique.
    pub nonce: String,
}

pub fn has_lingered(source: &ShardMoves, left: Left) -> bool {
    source.read_at_ms.saturating_sub(left.at_ms) >= LINGER_MS
}
