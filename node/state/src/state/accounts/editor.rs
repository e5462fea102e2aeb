//! Reads and writes one tenant's account rows within a batch, and keeps the digest, the summary and the in-memory table consistent.

use bytes::Bytes;

use super::{
    keys,
    rows::{self, AccountSummary},
};
use crate::{
    state::{
        batch::Batch,
        codec::fields::{self, Message},
        tenants::TenantId,
    },
    storage::{KeyRange, Keyspace, Row, StoreError},
};

pub(super) struct AccountEditor<'b> {
    pub(super) batch: &'b mut Batch,
    /// The permanent id.
    pub(super) tenant: TenantId,
    pub(super) summary: AccountSummary,
}

impl AccountEditor<'_> {
    /// Runs `change`, and stores the summary if it succeeds. A change that is refused must not have written a row.
    pub(super) fn edit<T, E: From<StoreError>>(
        batch: &mut Batch,
        tenant: TenantId,
        change: impl FnOnce(&mut AccountEditor) -> Result<T, E>,
    ) -> Result<T, E> {
        let mut editor = AccountEditor {
            batch,
            tenant,
            summary: AccountSummary::default(),
        };
        let before = editor.get(&keys::summary(tenant))?.unwrap_or_default();
        editor.summary = before;
        let result = change(&mut editor)?;
        let after = editor.summary;
        if after != before {
            editor.replace(
                keys::summary(tenant),
                (after != AccountSummary::default()).then(|| fields::encode(&after)),
            )?;
            editor.batch.tables.accounts.update(tenant, &after);
        }
        Ok(result)
    }

    /// Returns the time of the entry.
    pub(super) fn now_ms(&self) -> u64 {
        self.batch.tables.clock_ms
    }

    /// Returns the last allocated revision.
    pub(super) fn revision(&self) -> u64 {
        self.batch.tables.revision
    }

    /// Records that the change with the last allocated revision invalidates a credential. Members then drop the tenant's cached
    /// credentials, and its feeds check their access.
    pub(super) fn mark_revocation(&mut self) {
        self.summary.revoked = self.revision();
        self.batch.access_changed(self.batch.tables.tenants.storage_id(self.tenant));
    }

    pub(super) fn get<M: Message>(&mut self, key: &[u8]) -> Result<Option<M>, StoreError> {
        let row = self.batch.rows.get(Keyspace::Accounts, key)?;
        self.batch.touch(1, row.as_ref().map_or(0, |row| row.len() as u64));
        row.as_ref().map(rows::decode).transpose()
    }

    /// Returns the first `limit` rows of a range.
    pub(super) fn scan(&mut self, range: KeyRange, limit: usize) -> Result<Vec<Row>, StoreError> {
        let found = self.batch.rows.range(Keyspace::Accounts, range).take(limit);
        let found: Vec<Row> = found.collect::<Result<_, _>>()?;
        self.batch.touch(found.len(), found.iter().map(|(_, row)| row.len() as u64).sum());
        Ok(found)
    }

    pub(super) fn put(&mut self, key: Vec<u8>, row: &impl Message) -> Result<(), StoreError> {
        self.replace(key, Some(fields::encode(row)))
    }

    /// Stores a row, or deletes it if `new` is `None`.
    pub(super) fn replace(&mut self, key: Vec<u8>, new: Option<Bytes>) -> Result<(), StoreError> {
        let old = self.batch.rows.get(Keyspace::Accounts, &key)?;
        self.write(key, old.as_ref(), new);
        Ok(())
    }

    /// Deletes the rows of a range. The limits of a tenant bound every range to 1,000 rows.
    pub(super) fn delete_range(&mut self, range: KeyRange) -> Result<(), StoreError> {
        for (key, old) in self.scan(range, usize::MAX)? {
            self.write(key.to_vec(), Some(&old), None);
        }
        Ok(())
    }

    fn write(&mut self, key: Vec<u8>, old: Option<&Bytes>, new: Option<Bytes>) {
        self.batch.touch(1, new.as_ref().map_or(0, |row| row.len() as u64));
        self.batch.tables.digest.replace(Keyspace::Accounts, &key, old, new.as_ref());
        self.batch.rows.change(Keyspace::Accounts, key, new);
    }
}
