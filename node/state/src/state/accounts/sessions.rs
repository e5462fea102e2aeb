//! Starts, refreshes, ends and sweeps sessions. They are stored in their user's row.

use kvfleet_api::access::bounds;

use super::{
    audit,
    editor::AccountEditor,
    keys::{self, Trail},
    rows::{self, EarlierAccess, Session, UserRow},
    types::{AccountOutcome, AccountRefusal, Actor, PasswordHash, SessionPair, TokenHash},
    users,
};
use crate::{state::entries::refusal::ApplyError, storage::StoreError};

/// Number of access tokens that stay valid beside the current one, so that a refresh does not fail requests in flight.
const EARLIER_ACCESS_TOKENS: usize = 3;

pub(super) fn login(
    editor: &mut AccountEditor,
    actor: &Actor,
    user: &str,
    verified: &PasswordHash,
    session: Session,
) -> Result<(), ApplyError> {
    let row = users::load(editor, user)?.filter(|row| row.user.password == *verified);
    let mut row = row.ok_or(AccountRefusal::PasswordChanged)?;
    // Ids are random, so this is a repetition of the same command.
    if row.session(session.id).is_some() {
        return Ok(());
    }
    audit::record(editor, Trail::Logins, actor, "session.login", users::target(user))?;
    if row.sessions.len() >= bounds::SESSIONS {
        row.sessions.remove(0);
        editor.mark_revocation();
    }
    let earliest = &mut editor.summary.session_expiry_ms;
    *earliest = Some(earliest.unwrap_or(u64::MAX).min(session.expires_at_ms));
    row.sessions.push(session);
    Ok(users::store(editor, &row)?)
}

pub(super) fn refresh(
    editor: &mut AccountEditor,
    actor: &Actor,
    user: &str,
    id: u128,
    presented: TokenHash,
    next: SessionPair,
) -> Result<AccountOutcome, ApplyError> {
    let now_ms = editor.now_ms();
    let mut row = users::load(editor, user)?.ok_or(AccountRefusal::CredentialRevoked)?;
    let session = row
        .sessions
        .iter_mut()
        .find(|session| session.id == id && session.expires_at_ms > now_ms);
    let session = session.ok_or(AccountRefusal::CredentialRevoked)?;

    let refreshed = |revision, pair: &SessionPair| AccountOutcome::Refreshed {
        revision,
        issued_at: pair.issued_at,
        salt: pair.salt,
    };

    // A client that has lost the response may retry for a short time, and gets the same pair. Any other reuse ends the session.
    if presented != session.current.refresh {
        let is_recent = now_ms.saturating_sub(session.refreshed_at_ms) <= bounds::REFRESH_RETRY * 1_000;
        if is_recent && session.previous_refresh == Some(presented) {
            return Ok(refreshed(editor.revision(), &session.current));
        }
        end(editor, actor, row, id, "session.reuse")?;
        return Ok(AccountOutcome::SessionEnded);
    }

    let outcome = refreshed(editor.batch.next_revision(), &next);
    let replaced = std::mem::replace(&mut session.current, next);
    session.previous_refresh = Some(replaced.refresh);
    session.refreshed_at_ms = now_ms;
    session.earlier.push(EarlierAccess {
        hash: replaced.access,
        issued_at: replaced.issued_at,
    });
    // Removing an access token that has not expired revokes it.
    if session.earlier.len() > EARLIER_ACCESS_TOKENS && rows::is_unexpired_access(session.earlier.remove(0).issued_at, now_ms) {
        editor.mark_revocation();
    }

    users::store(editor, &row)?;
    Ok(outcome)
}

pub(super) fn logout(editor: &mut AccountEditor, actor: &Actor, user: &str, id: u128) -> Result<(), StoreError> {
    match users::load(editor, user)?.filter(|row| row.session(id).is_some()) {
        Some(row) => end(editor, actor, row, id, "session.logout"),
        None => Ok(()),
    }
}

fn end(editor: &mut AccountEditor, actor: &Actor, mut row: UserRow, id: u128, action: &str) -> Result<(), StoreError> {
    row.sessions.retain(|session| session.id != id);
    users::store(editor, &row)?;
    audit::record(editor, Trail::Logins, actor, action, users::target(&row.user.name))?;
    editor.mark_revocation();
    Ok(())
}

/// Removes the expired sessions of all users, and returns their number. Takes a revision only if an access token outlives its session.
pub(super) fn sweep(editor: &mut AccountEditor) -> Result<u32, StoreError> {
    let now_ms = editor.now_ms();
    if editor.summary.session_expiry_ms.is_none_or(|earliest| earliest > now_ms) {
        return Ok(0);
    }
    let mut removed = 0;
    let mut revokes = false;
    let mut earliest = None;
    for (_, row) in editor.scan(keys::users(editor.tenant, None), bounds::USERS)? {
        let mut row: UserRow = rows::decode(&row)?;
        let before = removed;
        for session in row.sessions.extract_if(.., |session| session.expires_at_ms <= now_ms) {
            let mut issued = session
                .earlier
                .iter()
                .map(|earlier| earlier.issued_at)
                .chain([session.current.issued_at]);
            revokes |= issued.any(|issued_at| rows::is_unexpired_access(issued_at, now_ms));
            removed += 1;
        }
        earliest = row.sessions.iter().map(|session| session.expires_at_ms).chain(earliest).min();
        if removed > before {
            users::store(editor, &row)?;
        }
    }
    editor.summary.session_expiry_ms = earliest;
    if revokes {
        editor.batch.next_revision();
        editor.mark_revocation();
    }
    Ok(removed)
}
