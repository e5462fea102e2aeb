//! Builders of account commands for tests. Hashes and salts derive from a number, so that a test can name them.

use super::types::{AccountChange, AccountCommand, Actor, CredentialId, PasswordHash, Proof, SessionPair, Token, TokenHash, User};
use crate::state::{
    access::{Permissions, Rule, Scope},
    entries::command::Command,
    tenants::TenantId,
};

pub fn hash(number: u128) -> TokenHash {
    let mut bytes = [0xab; 32];
    bytes[16..].copy_from_slice(&number.to_be_bytes());
    TokenHash(bytes)
}

pub fn password(text: &str) -> PasswordHash {
    PasswordHash(format!("$argon2id${text}"))
}

pub fn reader(prefix: &str) -> Permissions {
    let scopes = vec![Scope::Read];
    let prefix = prefix.to_owned();
    Permissions {
        admin: false,
        rules: vec![Rule { scopes, prefix }],
    }
}

/// The pair with the access hash `number` and the refresh hash `!number`.
pub fn pair(number: u128, now_ms: u64) -> SessionPair {
    SessionPair {
        access: hash(number),
        refresh: hash(!number),
        issued_at: now_ms / 1_000,
        salt: number,
    }
}

pub fn session_id(user: &str, session: u128) -> CredentialId {
    let user = user.to_owned();
    CredentialId::Session { user, session }
}

pub fn command(tenant: TenantId, proof: Proof, change: AccountChange) -> Command {
    let actor = Actor {
        subject: "grant:ops".to_owned(),
        trace_id: "trace".to_owned(),
        proof,
    };
    Command::Account(Box::new(AccountCommand { tenant, actor, change }))
}

/// Creates a token with the hash `id`, which may read `t/`.
pub fn create_token(id: u128, expires_at_ms: u64) -> AccountChange {
    AccountChange::CreateToken(Token {
        id,
        name: "ci".to_owned(),
        permissions: reader("t/"),
        hash: hash(id),
        created_by: "grant:ops".to_owned(),
        created_at_ms: 1,
        expires_at_ms,
    })
}

/// Creates a user with the password `first`, who may read `u/`.
pub fn create_user(name: &str, id: u128) -> AccountChange {
    AccountChange::CreateUser(User {
        id,
        name: name.to_owned(),
        permissions: reader("u/"),
        password: password("first"),
        created_at_ms: 1,
    })
}

pub fn update_user(name: &str, verified: Option<&str>, new: Option<&str>, permissions: Option<Permissions>) -> AccountChange {
    AccountChange::UpdateUser {
        name: name.to_owned(),
        verified: verified.map(password),
        password: new.map(password),
        permissions,
    }
}

pub fn delete_user(name: &str) -> AccountChange {
    AccountChange::DeleteUser { name: name.to_owned() }
}

/// Logs in with the password `first`. The session's first pair has the number `session`.
pub fn login(user: &str, session: u128, now_ms: u64, expires_at_ms: u64) -> AccountChange {
    AccountChange::Login {
        user: user.to_owned(),
        verified: password("first"),
        session,
        pair: pair(session, now_ms),
        expires_at_ms,
    }
}

/// Presents the refresh token of the pair `presented`, for the pair `next`.
pub fn refresh(user: &str, session: u128, presented: u128, next: u128, now_ms: u64) -> AccountChange {
    AccountChange::Refresh {
        user: user.to_owned(),
        session,
        presented: hash(!presented),
        next: pair(next, now_ms),
    }
}

pub fn logout(user: &str, session: u128) -> AccountChange {
    let user = user.to_owned();
    AccountChange::Logout { user, session }
}

/// One change of each kind, with every optional field set.
pub fn every_change(now_ms: u64) -> [(&'static str, AccountChange); 9] {
    [
        ("create token", create_token(1, now_ms + 1)),
        ("delete token", AccountChange::DeleteToken { id: 1 }),
        ("delete all tokens", AccountChange::DeleteAllTokens),
        ("create user", create_user("ada", 2)),
        ("update user", update_user("ada", Some("first"), Some("second"), Some(reader("")))),
        ("delete user", delete_user("ada")),
        ("login", login("ada", 3, now_ms, now_ms + 1)),
        ("refresh", refresh("ada", 3, 3, 4, now_ms)),
        ("logout", logout("ada", 3)),
    ]
}
