//! Loads the accounts of a moving tenant under the id of its stage. They have no summary until the commit, so nothing uses or sweeps them.

use bytes::Bytes;

use super::{
    editor::AccountEditor,
    keys::{self, TOKEN, TOKEN_EXPIRY, Trail, USER},
    rows::{self, AccountSummary, UserRow},
    types::{AuditEntry, Token},
};
use crate::{
    state::{batch::Batch, tenants::TenantId},
    storage::StoreError,
};

/// Whether a carried row can be read. One that cannot would stop every member.
pub(crate) fn is_valid(key: &[u8], row: &Bytes) -> bool {
    match key {
        [TOKEN_EXPIRY, ..] => keys::parse_token_expiry(&keys::with_tenant(TenantId(0), key)).is_ok(),
        [TOKEN, ..] => rows::decode::<Token>(row).is_ok(),
        [USER, ..] => rows::decode::<UserRow>(row).is_ok(),
        [tag, ..] => Trail::ALL.map(Trail::tag).contains(tag) && rows::decode::<AuditEntry>(row).is_ok(),
        [] => false,
    }
}

pub(crate) fn clear(batch: &mut Batch, stage: TenantId) -> Result<(), StoreError> {
    AccountEditor::edit(batch, stage, |editor| {
        keys::carried(stage, &[]).try_for_each(|range| editor.delete_range(range))
    })
}

pub(crate) fn load(batch: &mut Batch, stage: TenantId, rows: Vec<(Bytes, Bytes)>) -> Result<(), StoreError> {
    AccountEditor::edit(batch, stage, |editor| {
        rows.into_iter()
            .try_for_each(|(key, row)| editor.replace(keys::with_tenant(stage, &key), Some(row)))
    })
}

/// Whether the stage has as many rows as `summary` counts.
pub(crate) fn is_complete(batch: &mut Batch, stage: TenantId, summary: &AccountSummary) -> Result<bool, StoreError> {
    let counts = [
        summary.changes.entries,
        summary.tokens,
        summary.logins.entries,
        summary.tokens,
        summary.users,
    ];
    AccountEditor::edit(batch, stage, |editor| {
        for (range, count) in keys::carried(stage, &[]).zip(counts) {
            if editor.scan(range, usize::MAX)?.len() != count as usize {
                return Ok(false);
            }
        }
        Ok(true)
    })
}

pub(crate) fn activate(batch: &mut Batch, tenant: TenantId, summary: AccountSummary) -> Result<(), StoreError> {
    AccountEditor::edit(batch, tenant, |editor| {
        editor.summary = summary;
        Ok(())
    })
}
