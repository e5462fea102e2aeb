//! Creates, updates and deletes users.

use kvfleet_api::access::bounds;

use super::{
    audit,
    editor::AccountEditor,
    keys::{self, Trail},
    rows::UserRow,
    types::{AccountOutcome, AccountRefusal, Actor, PasswordHash, User},
};
use crate::{
    state::{access::Permissions, entries::refusal::ApplyError},
    storage::StoreError,
};

/// Returns the user's name in the audit trail.
pub(super) fn target(name: &str) -> String {
    format!("user:{name}")
}

pub(super) fn load(editor: &mut AccountEditor, name: &str) -> Result<Option<UserRow>, StoreError> {
    editor.get(&keys::user(editor.tenant, name))
}

pub(super) fn store(editor: &mut AccountEditor, row: &UserRow) -> Result<(), StoreError> {
    editor.put(keys::user(editor.tenant, &row.user.name), row)
}

pub(super) fn create(editor: &mut AccountEditor, actor: &Actor, user: User) -> Result<(), ApplyError> {
    match load(editor, &user.name)? {
        // Ids are random, so this is a repetition of the same command.
        Some(stored) if stored.user.id == user.id => return Ok(()),
        Some(_) => return Err(AccountRefusal::UserExists.into()),
        None if editor.summary.users as usize >= bounds::USERS => return Err(AccountRefusal::TooManyUsers.into()),
        None => {}
    }
    audit::record(editor, Trail::Changes, actor, "user.create", target(&user.name))?;
    editor.summary.users += 1;
    let sessions = Vec::new();
    Ok(store(editor, &UserRow { user, sessions })?)
}

pub(super) fn update(
    editor: &mut AccountEditor,
    actor: &Actor,
    name: &str,
    verified: Option<&PasswordHash>,
    password: Option<PasswordHash>,
    permissions: Option<Permissions>,
) -> Result<AccountOutcome, ApplyError> {
    let mut row = load(editor, name)?.ok_or(AccountRefusal::UserNotFound)?;
    if verified.is_some_and(|verified| *verified != row.user.password) {
        return Err(AccountRefusal::PasswordChanged.into());
    }
    row.user.password = password.unwrap_or(row.user.password);
    row.user.permissions = permissions.unwrap_or(row.user.permissions);
    row.sessions.clear();
    store(editor, &row)?;
    audit::record(editor, Trail::Changes, actor, "user.update", target(name))?;
    editor.mark_revocation();
    Ok(AccountOutcome::UserUpdated {
        revision: editor.revision(),
        id: row.user.id,
        permissions: row.user.permissions,
        created_at_ms: row.user.created_at_ms,
    })
}

pub(super) fn delete(editor: &mut AccountEditor, actor: &Actor, name: &str) -> Result<(), StoreError> {
    if load(editor, name)?.is_some() {
        editor.replace(keys::user(editor.tenant, name), None)?;
        editor.summary.users = editor.summary.users.saturating_sub(1);
        audit::record(editor, Trail::Changes, actor, "user.delete", target(name))?;
        editor.mark_revocation();
    }
    Ok(())
}
