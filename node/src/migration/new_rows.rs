//! Streams the converted rows into a new database. A read-only first pass verifies the old digest, and computes the new digest and the
//! size.

use kvfleet_node_state::{
    state::{Digest, MAX_INLINE_BYTES, Machine},
    storage::{BulkLoader, FjallStoreManager, Keyspace, Row, StoreError, StoreManager as _},
};

use super::{
    error::MigrationCause,
    old_rows::{KEYSPACES, OldRows},
    row,
};

/// Target size of one batch, which its last row may exceed. At most four batches are in memory.
const BATCH_BYTES: usize = 1 << 20;
/// Upper estimate of the engine's bytes per row: lengths, sequence number, filter, and the header and pointer of a separated value.
const ROW_OVERHEAD_BYTES: u64 = 32;
/// Upper estimate of an empty database.
const DATABASE_BYTES: u64 = 2 << 20;

/// Result of the first pass.
#[derive(Default)]
pub(super) struct RowScan {
    pub(super) records: u64,
    /// Digest of the converted rows.
    digest: Digest,
    bytes: u64,
    has_large_values: bool,
}

impl RowScan {
    /// Reads and converts every row. Fails if one is damaged, so that damage never gets a valid new digest.
    pub(super) fn of(old: &OldRows) -> Result<Self, StoreError> {
        let mut scan = RowScan::default();
        // Both formats hash a row in the same way.
        let mut found = Digest::default();
        for keyspace in KEYSPACES {
            for stored in old.scan(keyspace) {
                let (key, value) = stored?;
                found.add(keyspace, &key, &value);
                let converted = row::convert(keyspace, &key, &value, Digest::default())?;
                scan.digest.add(keyspace, &key, &converted);
                scan.bytes += (key.len() + converted.len()) as u64 + ROW_OVERHEAD_BYTES;
                if keyspace == Keyspace::Records {
                    scan.records += 1;
                    if value.len() > MAX_INLINE_BYTES && row::record(&value)?.is_separate() {
                        scan.has_large_values = true;
                        scan.bytes += (2 * key.len() + value.len()) as u64 + 2 * ROW_OVERHEAD_BYTES;
                    }
                }
            }
        }
        let expected = old.digest()?;
        if found.as_u128() != expected {
            let found = found.to_string();
            let expected = format!("{expected:032x}");
            return Err(StoreError::DigestMismatch { found, expected });
        }
        Ok(scan)
    }

    /// Upper estimate of the new database's size on disk.
    pub(super) fn disk_bytes(&self) -> u64 {
        self.bytes + self.bytes / 16 + DATABASE_BYTES
    }

    /// The converted rows of a keyspace of format 2, in key order.
    pub(super) fn rows<'r>(&self, old: &'r OldRows, keyspace: Keyspace) -> Box<dyn Iterator<Item = Result<Row, StoreError>> + 'r> {
        let digest = self.digest;
        if keyspace == Keyspace::Values && self.has_large_values {
            let large_value = |(key, stored)| row::record(&stored).map(|record| record.is_separate().then_some((key, record.value)));
            return Box::new(
                old.scan(Keyspace::Records)
                    .filter_map(move |stored| stored.and_then(large_value).transpose()),
            );
        }
        Box::new(old.scan(keyspace).map(move |stored| {
            let (key, value) = stored?;
            let converted = row::convert(keyspace, &key, &value, digest)?;
            Ok((key, converted))
        }))
    }
}

/// Writes the converted rows durably into a new generation, and returns its number. After an error the generation is removed.
pub(super) fn write(old: OldRows, scan: &RowScan, manager: &FjallStoreManager) -> Result<u64, StoreError> {
    let mut loader = manager.create_next()?;
    for keyspace in Keyspace::ALL {
        write_keyspace(loader.as_mut(), keyspace, scan.rows(&old, keyspace))?;
    }
    loader.finish()
}

fn write_keyspace(
    loader: &mut dyn BulkLoader,
    keyspace: Keyspace,
    rows: impl Iterator<Item = Result<Row, StoreError>>,
) -> Result<(), StoreError> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    for row in rows {
        let (key, value) = row?;
        bytes += key.len() + value.len() + size_of::<Row>();
        // Copy the key, because it would keep the engine's whole block in memory.
        batch.push((key.to_vec().into(), value));
        if bytes >= BATCH_BYTES {
            loader.write(keyspace, std::mem::take(&mut batch))?;
            bytes = 0;
        }
    }
    if batch.is_empty() { Ok(()) } else { loader.write(keyspace, batch) }
}

/// Opens the new generation as a member would, and checks its rows against its digest.
pub(super) fn verify(manager: &FjallStoreManager, generation: u64) -> Result<(), MigrationCause> {
    let (_machine, views) = Machine::open(manager.open(generation)?)?;
    Ok(views.latest().scrub()?)
}
