//! The rows of keyspace `accounts` that are not part of a command: a tenant's summary, and a user with sessions.

use bytes::Bytes;
use kvfleet_api::access::bounds;

use super::{
    keys::Trail,
    types::{SessionPair, TokenHash, User},
};
use crate::{
    state::codec::{
        fields::{self, Message},
        numbered::message,
    },
    storage::{Keyspace, StoreError},
};

/// Time by which the clock that checks a token's expiry may lag behind the shard's, in seconds.
const CLOCK_LEEWAY: u64 = 60;

pub(crate) fn decode<M: Message>(row: &Bytes) -> Result<M, StoreError> {
    fields::decode("an account row", row).map_err(|error| StoreError::damaged(Keyspace::Accounts, error))
}

/// Counters and cursors of a tenant's accounts. A tenant without this row has no other account rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AccountSummary {
    /// The revision of the last revocation.
    pub(crate) revoked: u64,
    /// Includes expired tokens that have not been swept.
    pub(crate) tokens: u32,
    pub(crate) users: u32,
    /// No token expires earlier. `None` if there are no tokens.
    pub(crate) token_expiry_ms: Option<u64>,
    /// No session expires earlier. `None` if there are no sessions.
    pub(crate) session_expiry_ms: Option<u64>,
    pub(crate) changes: TrailExtent,
    pub(crate) logins: TrailExtent,
}

message!(AccountSummary {
    1 = revoked,
    2 = tokens,
    3 = users,
    4 = token_expiry_ms,
    5 = session_expiry_ms,
    6 = changes,
    7 = logins,
});

impl AccountSummary {
    pub(crate) fn trail(&mut self, trail: Trail) -> &mut TrailExtent {
        match trail {
            Trail::Changes => &mut self.changes,
            Trail::Logins => &mut self.logins,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TrailExtent {
    pub(crate) entries: u32,
    /// No entry has a lower revision. Scans start here, to skip the LSM tombstones of dropped entries.
    pub(crate) from: u64,
}

message!(TrailExtent { 1 = entries, 2 = from });

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UserRow {
    pub(crate) user: User,
    /// Oldest first.
    pub(crate) sessions: Vec<Session>,
}

message!(UserRow { 1 = user, 2 = sessions });

impl UserRow {
    pub(crate) fn session(&self, id: u128) -> Option<&Session> {
        self.sessions.iter().find(|session| session.id == id)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Session {
    pub(crate) id: u128,
    pub(crate) expires_at_ms: u64,
    pub(crate) current: SessionPair,
    /// The access tokens of earlier pairs, oldest first.
    pub(crate) earlier: Vec<EarlierAccess>,
    /// The refresh token that `current` replaced.
    pub(crate) previous_refresh: Option<TokenHash>,
    /// The time of the last refresh.
    pub(crate) refreshed_at_ms: u64,
}

message!(Session {
    1 = id,
    2 = expires_at_ms,
    3 = current,
    4 = earlier,
    5 = previous_refresh,
    6 = refreshed_at_ms,
});

impl Session {
    pub(crate) fn has_access_token(&self, hash: &TokenHash) -> bool {
        self.current.access == *hash || self.earlier.iter().any(|earlier| earlier.hash == *hash)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EarlierAccess {
    pub(crate) hash: TokenHash,
    /// Unix seconds.
    pub(crate) issued_at: u64,
}

message!(EarlierAccess { 1 = hash, 2 = issued_at });

/// Whether a member may still accept an access token with this issue time, in Unix seconds. Dropping such a token is a revocation.
pub(super) fn is_unexpired_access(issued_at: u64, now_ms: u64) -> bool {
    issued_at.saturating_add(bounds::ACCESS_TOKEN_TTL + CLOCK_LEEWAY) > now_ms / 1_000
}
