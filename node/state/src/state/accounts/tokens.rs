//! Creates, revokes and sweeps the tokens that admins issue.

use bytes::Bytes;
use kvfleet_api::access::bounds;

use super::{
    audit,
    editor::AccountEditor,
    keys::{self, Trail},
    types::{AccountRefusal, Actor, Token, format_id},
};
use crate::{state::entries::refusal::ApplyError, storage::StoreError};

/// Returns the token's name in the audit trail.
fn target(id: u128) -> String {
    format!("token:{}", format_id(id))
}

pub(super) fn create(editor: &mut AccountEditor, actor: &Actor, token: &Token) -> Result<(), ApplyError> {
    let key = keys::token(editor.tenant, token.id);
    // Ids are random, so this is a repetition of the same command.
    if editor.get::<Token>(&key)?.is_some() {
        return Ok(());
    }
    if editor.summary.tokens as usize >= bounds::TOKENS && sweep(editor, 1)? == 0 {
        return Err(AccountRefusal::TooManyTokens.into());
    }
    editor.put(key, token)?;
    editor.replace(keys::token_expiry(editor.tenant, token.expires_at_ms, token.id), Some(Bytes::new()))?;
    let summary = &mut editor.summary;
    summary.tokens += 1;
    summary.token_expiry_ms = Some(summary.token_expiry_ms.unwrap_or(u64::MAX).min(token.expires_at_ms));
    Ok(audit::record(editor, Trail::Changes, actor, "token.create", target(token.id))?)
}

pub(super) fn revoke(editor: &mut AccountEditor, actor: &Actor, id: u128) -> Result<(), StoreError> {
    if let Some(token) = editor.get::<Token>(&keys::token(editor.tenant, id))? {
        remove(editor, id, token.expires_at_ms)?;
        audit::record(editor, Trail::Changes, actor, "token.revoke", target(id))?;
        editor.mark_revocation();
    }
    Ok(())
}

pub(super) fn revoke_all(editor: &mut AccountEditor, actor: &Actor) -> Result<(), StoreError> {
    if editor.summary.tokens > 0 {
        remove_all(editor)?;
        audit::record(editor, Trail::Changes, actor, "token.revoke-all", "tokens".to_owned())?;
        editor.mark_revocation();
    }
    Ok(())
}

fn remove(editor: &mut AccountEditor, id: u128, expires_at_ms: u64) -> Result<(), StoreError> {
    editor.replace(keys::token(editor.tenant, id), None)?;
    editor.replace(keys::token_expiry(editor.tenant, expires_at_ms, id), None)?;
    editor.summary.tokens = editor.summary.tokens.saturating_sub(1);
    if editor.summary.tokens == 0 {
        editor.summary.token_expiry_ms = None;
    }
    Ok(())
}

pub(super) fn remove_all(editor: &mut AccountEditor) -> Result<(), StoreError> {
    if let Some(from_ms) = editor.summary.token_expiry_ms.take() {
        editor.delete_range(keys::tokens(editor.tenant, None))?;
        editor.delete_range(keys::token_expiries(editor.tenant, from_ms))?;
        editor.summary.tokens = 0;
    }
    Ok(())
}

/// Removes up to `limit` expired tokens, earliest first, and returns their number.
pub(super) fn sweep(editor: &mut AccountEditor, limit: u32) -> Result<u32, StoreError> {
    let now_ms = editor.now_ms();
    let Some(from_ms) = editor.summary.token_expiry_ms.filter(|from_ms| *from_ms <= now_ms) else {
        return Ok(0);
    };
    let mut removed = 0;
    // The additional row gives the next expiry.
    for (key, _) in editor.scan(keys::token_expiries(editor.tenant, from_ms), limit as usize + 1)? {
        let (_, expires_at_ms, id) = keys::parse_token_expiry(&key)?;
        if expires_at_ms > now_ms || removed == limit {
            editor.summary.token_expiry_ms = Some(expires_at_ms);
            break;
        }
        remove(editor, id, expires_at_ms)?;
        removed += 1;
    }
    Ok(removed)
}
