//! A tenant's tokens, users, sessions and audit trail. The state holds only hashes of tokens and passwords.
//!
//! Accounts are stored under the tenant's permanent id, so a restore of its records leaves them as they are.

mod audit;
mod codec;
pub(super) mod commands;
mod editor;
pub(super) mod keys;
pub(super) mod moved;
pub(super) mod rows;
#[cfg(any(test, feature = "testing"))]
pub mod samples;
mod sessions;
pub(super) mod table;
mod tokens;
mod types;
mod users;

pub use types::{
    AccountChange, AccountCommand, AccountOutcome, AccountRefusal, Actor, AuditEntry, CredentialId, PasswordHash, Proof, SessionPair,
    Token, TokenHash, User, format_id, parse_id,
};
