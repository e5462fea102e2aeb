//! A tenant's tokens, users, sessions and audit trail. The state holds only hashes of tokens and passwords.

mod types;

pub use types::{
    AccountChange, AccountCommand, AccountOutcome, AccountRefusal, Actor, AuditEntry, CredentialId, PasswordHash, Proof, SessionPair,
    Token, TokenHash, User,
};
