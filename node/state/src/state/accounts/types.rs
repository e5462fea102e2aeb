//! The commands that change a tenant's accounts, their outcomes, and the values that readers get.

use std::fmt;

use crate::state::access::Permissions;
use crate::state::tenants::TenantId;

/// The SHA-256 of a token.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct TokenHash(pub [u8; 32]);

/// An argon2id hash as a PHC string.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordHash(pub String);

impl fmt::Debug for TokenHash {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("<token hash>")
    }
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("<password hash>")
    }
}

/// Formats the id of a token, user or session as a hyphenated UUID.
pub fn format_id(id: u128) -> String {
    let part = |shift: u32, bits: u32| (id >> shift) & ((1 << bits) - 1);
    format!(
        "{:08x}-{:04x}-{:04x}-{:04x}-{:012x}",
        part(96, 32),
        part(80, 16),
        part(64, 16),
        part(48, 16),
        part(0, 48)
    )
}

/// Parses a hyphenated UUID in either case.
pub fn parse_id(text: &str) -> Option<u128> {
    let id = u128::from_str_radix(&text.replace('-', ""), 16).ok()?;
    format_id(id).eq_ignore_ascii_case(text).then_some(id)
}

/// Identifies the row of a token that a member issued.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CredentialId {
    Token(u128),
    Session { user: String, session: u128 },
}

/// A token that an admin created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// A random UUID.
    pub id: u128,
    pub name: String,
    pub permissions: Permissions,
    pub hash: TokenHash,
    /// The subject of its creator.
    pub created_by: String,
    pub created_at_ms: u64,
    pub expires_at_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// A random UUID.
    pub id: u128,
    pub name: String,
    pub permissions: Permissions,
    pub password: PasswordHash,
    pub created_at_ms: u64,
}

/// The access token and the refresh token of a session, as issued together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionPair {
    pub access: TokenHash,
    pub refresh: TokenHash,
    /// Unix seconds. The access token expires `ACCESS_TOKEN_TTL` later.
    pub issued_at: u64,
    /// Random. With `issued_at` and the previous refresh token, it lets a member sign the same pair again for a repeated refresh.
    pub salt: u128,
}

/// The caller who makes a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Actor {
    /// The actor in the audit trail, such as `grant:ops` or `user:ada`.
    pub subject: String,
    pub trace_id: String,
    pub proof: Proof,
}

/// The condition under which the actor's credential still holds. Apply checks it first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    /// The change carries its own proof: a password hash or a token hash.
    None,
    /// The tenant's configuration, which declares the credential, still has this revision. Otherwise
    /// [`AccountRefusal::ConfigurationChanged`].
    Declared { revision: u64 },
    /// The token or the session still exists. Otherwise [`AccountRefusal::CredentialRevoked`].
    Issued(CredentialId),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountCommand {
    /// The permanent id, so that a restore does not affect the command.
    pub tenant: TenantId,
    pub actor: Actor,
    pub change: AccountChange,
}

/// A change, with its action and target in the audit trail. A token's target is `token:` and its id as a hyphenated UUID, and a user's is
/// `user:` and the name. Deleting something absent succeeds, and takes no revision and no audit entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccountChange {
    /// `token.create`.
    CreateToken(Token),
    /// `token.revoke`.
    DeleteToken { id: u128 },
    /// `token.revoke-all`, with the target `tokens`. Sessions stay.
    DeleteAllTokens,
    /// `user.create`.
    CreateUser(User),
    /// `user.update`. Ends the user's sessions.
    UpdateUser {
        name: String,
        /// The hash that `current_password` was verified against. If it has changed, [`AccountRefusal::PasswordChanged`].
        verified: Option<PasswordHash>,
        password: Option<PasswordHash>,
        permissions: Option<Permissions>,
    },
    /// `user.delete`. Ends the user's sessions.
    DeleteUser { name: String },
    /// `session.login`, retained with the logins. Ends the user's oldest session if there are too many.
    Login {
        user: String,
        /// The hash that the password was verified against. If it has changed or the user is gone, [`AccountRefusal::PasswordChanged`].
        verified: PasswordHash,
        session: u128,
        pair: SessionPair,
        expires_at_ms: u64,
    },
    /// Replaces a session's pair, without an audit entry. The session's last four access tokens stay valid until they expire.
    ///
    /// If `presented` is the previous refresh token and was replaced at most `REFRESH_RETRY` ago, nothing changes and the outcome
    /// describes the current pair. Any other token ends the session (`session.reuse`, retained with the logins), with the outcome
    /// [`AccountOutcome::SessionEnded`]. Without the session, [`AccountRefusal::CredentialRevoked`].
    Refresh {
        user: String,
        session: u128,
        presented: TokenHash,
        next: SessionPair,
    },
    /// `session.logout`, retained with the logins.
    Logout { user: String, session: u128 },
}

/// The result of an accepted change. `revision` is that of the change, or the current one if nothing changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccountOutcome {
    Done {
        revision: u64,
    },
    /// The user after `UpdateUser`.
    UserUpdated {
        revision: u64,
        id: u128,
        permissions: Permissions,
        created_at_ms: u64,
    },
    /// The session's current pair after `Refresh`.
    Refreshed {
        revision: u64,
        issued_at: u64,
        salt: u128,
    },
    /// A refresh token was reused, which ended its session.
    SessionEnded,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AccountRefusal {
    /// The actor's token or session is gone, or the tenant is not active.
    CredentialRevoked,
    /// The request must be admitted again.
    ConfigurationChanged,
    PasswordChanged,
    UserExists,
    UserNotFound,
    TooManyTokens,
    TooManyUsers,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEntry {
    pub revision: u64,
    pub time_ms: u64,
    pub actor: String,
    pub action: String,
    pub target: String,
    pub trace_id: String,
}
