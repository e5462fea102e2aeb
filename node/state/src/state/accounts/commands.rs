//! Applies account commands and sweeps, and the effects of tenant commands on accounts.
//!
//! The limits of a tenant bound the work of every entry. The largest, the removal of all accounts, deletes at most 4,501 rows.

use kvfleet_api::tenant::TenantState;

use super::{
    audit,
    editor::AccountEditor,
    keys::{self, Trail},
    rows::{AccountSummary, Session, UserRow},
    sessions, tokens,
    types::{AccountChange, AccountCommand, AccountOutcome, AccountRefusal, Actor, CredentialId, Proof, Token, User},
    users,
};
use crate::{
    state::{
        batch::Batch,
        entries::{
            refusal::{ApplyError, Refusal},
            response::Response,
        },
        level::Level,
        tenants::{Tenant, TenantId},
    },
    storage::StoreError,
};

/// Maximum number of tokens that one sweep removes.
const SWEEP_TOKENS: u32 = 250;

pub(crate) fn apply(batch: &mut Batch, command: AccountCommand) -> Result<Response, ApplyError> {
    let AccountCommand { tenant, actor, change } = command;
    if batch.tables.has_frozen_accounts(tenant, batch.tables.clock_ms) {
        return Err(Refusal::TenantMoving.into());
    }
    let owner = batch
        .tables
        .tenants
        .by_permanent_id(tenant)
        .filter(|owner| owner.state == TenantState::Active);
    let configured = owner.ok_or(AccountRefusal::CredentialRevoked)?.revision;
    AccountEditor::edit(batch, tenant, |editor| {
        match &actor.proof {
            Proof::Declared { revision } if *revision != configured => return Err(AccountRefusal::ConfigurationChanged.into()),
            Proof::Issued(credential) if !is_valid(editor, credential)? => return Err(AccountRefusal::CredentialRevoked.into()),
            Proof::None | Proof::Declared { .. } | Proof::Issued(_) => {}
        }
        apply_change(editor, &actor, change).map(Response::Account)
    })
}

/// Whether a token or a session exists and has not expired.
fn is_valid(editor: &mut AccountEditor, credential: &CredentialId) -> Result<bool, StoreError> {
    let expires_at_ms = match credential {
        CredentialId::Token(id) => editor
            .get::<Token>(&keys::token(editor.tenant, *id))?
            .map(|token| token.expires_at_ms),
        CredentialId::Session { user, session } => users::load(editor, user)?.and_then(|row| Some(row.session(*session)?.expires_at_ms)),
    };
    Ok(expires_at_ms.is_some_and(|expires_at_ms| expires_at_ms > editor.now_ms()))
}

fn apply_change(editor: &mut AccountEditor, actor: &Actor, change: AccountChange) -> Result<AccountOutcome, ApplyError> {
    match change {
        AccountChange::CreateToken(token) => tokens::create(editor, actor, &token)?,
        AccountChange::DeleteToken { id } => tokens::revoke(editor, actor, id)?,
        AccountChange::DeleteAllTokens => tokens::revoke_all(editor, actor)?,

        AccountChange::CreateUser(user) => users::create(editor, actor, user)?,
        AccountChange::UpdateUser {
            name,
            verified,
            password,
            permissions,
        } => return users::update(editor, actor, &name, verified.as_ref(), password, permissions),
        AccountChange::DeleteUser { name } => users::delete(editor, actor, &name)?,

        AccountChange::Login {
            user,
            verified,
            session,
            pair,
            expires_at_ms,
        } => {
            let session = Session {
                id: session,
                expires_at_ms,
                current: pair,
                earlier: Vec::new(),
                previous_refresh: None,
                refreshed_at_ms: 0,
            };
            sessions::login(editor, actor, &user, &verified, session)?;
        }
        AccountChange::Refresh {
            user,
            session,
            presented,
            next,
        } => return sessions::refresh(editor, actor, &user, session, presented, next),
        AccountChange::Logout { user, session } => sessions::logout(editor, actor, &user, session)?,
    }

    let revision = editor.revision();
    Ok(AccountOutcome::Done { revision })
}

/// Removes a tenant's expired tokens and sessions.
pub(crate) fn sweep(batch: &mut Batch, tenant: TenantId) -> Result<Response, StoreError> {
    if batch.tables.has_frozen_accounts(tenant, batch.tables.clock_ms) {
        return Ok(Response::Swept { removed: 0, more: false });
    }
    AccountEditor::edit(batch, tenant, |editor| {
        let removed = tokens::sweep(editor, SWEEP_TOKENS)? + sessions::sweep(editor)?;
        let more = editor.summary.token_expiry_ms.is_some_and(|expiry_ms| expiry_ms <= editor.now_ms());
        Ok(Response::Swept { removed, more })
    })
}

/// Audits the change from `old` to `new`, which has the last allocated revision. The first entry gets that revision, and each further
/// one its own. A tenant that another Tenant object has adopted loses its accounts and its audit trail, unless a restore
/// created it for that owner.
pub(crate) fn tenant_stored(batch: &mut Batch, old: Option<&Tenant>, new: &Tenant) -> Result<(), StoreError> {
    if batch.tables.level < Level::AUDIT_TRAIL {
        return Ok(());
    }
    let operator = system_actor("operator");
    AccountEditor::edit(batch, new.permanent_id(), |editor| {
        let same_object = old.filter(|old| old.is_owned_by(&new.config));
        if old.is_some_and(|old| !old.awaits_owner()) && same_object.is_none() {
            remove_all(editor)?;
            editor.mark_revocation();
        }
        for (index, (action, target)) in audit::differences(same_object, new).into_iter().enumerate() {
            if index > 0 {
                editor.batch.next_revision();
            }
            audit::append(editor, Trail::Changes, &operator, action, target)?;
        }
        Ok(())
    })
}

/// Audits the commit of a transfer, which has the last allocated revision, and stores the users of a tenant that it created.
pub(crate) fn tenant_restored(batch: &mut Batch, tenant: TenantId, transfer: &str, restored: Vec<User>) -> Result<(), StoreError> {
    AccountEditor::edit(batch, tenant, |editor| {
        for user in restored {
            let sessions = Vec::new();
            users::store(editor, &UserRow { user, sessions })?;
            editor.summary.users += 1;
        }
        let target = transfer_target(transfer);
        audit::append(editor, Trail::Changes, &system_actor("restore"), "tenant.restore", target)
    })
}

/// Returns the transfer's name in the audit trail.
pub(crate) fn transfer_target(transfer: &str) -> String {
    format!("transfer:{transfer}")
}

fn system_actor(subject: &str) -> Actor {
    Actor {
        subject: subject.to_owned(),
        trace_id: String::new(),
        proof: Proof::None,
    }
}

/// Removes all account rows of a tenant.
pub(crate) fn tenant_deleted(batch: &mut Batch, tenant: TenantId) -> Result<(), StoreError> {
    AccountEditor::edit(batch, tenant, remove_all)
}

fn remove_all(editor: &mut AccountEditor) -> Result<(), StoreError> {
    if editor.summary == AccountSummary::default() {
        return Ok(());
    }
    tokens::remove_all(editor)?;
    editor.delete_range(keys::users(editor.tenant, None))?;
    for trail in Trail::ALL {
        let from = editor.summary.trail(trail).from;
        editor.delete_range(keys::audit_entries(editor.tenant, trail, from, u64::MAX))?;
    }
    editor.summary = AccountSummary::default();
    Ok(())
}
