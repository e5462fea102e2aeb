//! Stores staged and committed transfers in their rows, the digest and the tables.

use std::sync::Arc;

use super::Batch;
use crate::state::{
    codec::fields,
    keys,
    tenants::TenantId,
    transfers::table::{CommittedTransfer, MAX_COMMITTED, StagedTransfer},
};

impl Batch {
    /// Stores a staged transfer, or removes it if `new` is `None`. Its loaded rows are not affected.
    pub(crate) fn set_staged(&mut self, storage_id: TenantId, new: Option<StagedTransfer>) {
        let (row, staged) = (new.as_ref().map(fields::encode), Arc::make_mut(&mut self.tables.transfers.staged));
        let old = match new {
            Some(new) => staged.insert(storage_id, new),
            None => staged.remove(&storage_id),
        };
        self.replace_tenant_row(keys::staged_transfer(storage_id), old.as_ref().map(fields::encode), row);
    }

    /// Stores the transfer that was committed at `revision`. A full table drops its oldest.
    pub(crate) fn remember_commit(&mut self, revision: u64, new: CommittedTransfer) {
        self.replace_tenant_row(keys::committed_transfer(revision), None, Some(fields::encode(&new)));
        let committed = Arc::make_mut(&mut self.tables.transfers.committed);
        committed.insert(revision, Arc::new(new));
        if committed.len() > MAX_COMMITTED
            && let Some((revision, oldest)) = committed.pop_first()
        {
            self.replace_tenant_row(keys::committed_transfer(revision), Some(fields::encode(oldest.as_ref())), None);
        }
    }
}
