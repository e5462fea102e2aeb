//! Builds the rows of format 2 in a new database, streaming. A first pass only reads: it verifies the old digest, and computes the new
//! digest and the size.

use super::{
    error::Cause,
    old_rows::{KEYSPACES, OldRows},
    row,
};
use crate::{
    state::{Digest, INLINE_BYTES, Machine},
    storage::{FjallStores, Incoming, Keyspace, Row, StoreError, Stores as _},
};

/// Bytes of rows in one batch, which its last row may exceed. At most four batches are in memory.
const BATCH_BYTES: usize = 1 << 20;
/// Upper estimate of the engine's bytes per row: lengths, sequence number, filter, and the header and pointer of a separated value.
const ROW_OVERHEAD_BYTES: u64 = 32;
/// Upper estimate of an empty database.
const DATABASE_BYTES: u64 = 2 << 20;

/// Result of the first pass.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) records: u64,
    /// Of the converted rows.
    digest: Digest,
    bytes: u64,
    has_large_values: bool,
}

impl Survey {
    /// Reads and converts every row. Fails if one is damaged, so that damage never gets a valid new digest.
    pub(super) fn of(old: &OldRows) -> Result<Self, StoreError> {
        let mut survey = Survey::default();
        // Both formats hash a row in the same way.
        let mut found = Digest::default();
        for keyspace in KEYSPACES {
            for stored in old.scan(keyspace) {
                let (key, value) = stored?;
                found.add(keyspace, &key, &value);
                let converted = row::convert(keyspace, &key, &value, Digest::default())?;
                survey.digest.add(keyspace, &key, &converted);
                survey.bytes += (key.len() + converted.len()) as u64 + ROW_OVERHEAD_BYTES;
                if keyspace == Keyspace::Records {
                    survey.records += 1;
                    if value.len() > INLINE_BYTES && row::record(&value)?.is_apart() {
                        survey.has_large_values = true;
                        survey.bytes += (2 * key.len() + value.len()) as u64 + 2 * ROW_OVERHEAD_BYTES;
                    }
                }
            }
        }
        let kept = old.digest()?;
        if found.number() != kept {
            let (found, kept) = (found.to_string(), format!("{kept:032x}"));
            return Err(StoreError::Digest { found, kept });
        }
        Ok(survey)
    }

    /// Upper estimate of the new database's size on disk.
    pub(super) fn disk_bytes(&self) -> u64 {
        self.bytes + self.bytes / 16 + DATABASE_BYTES
    }

    /// The converted rows of a keyspace of format 2, in key order.
    pub(super) fn rows<'r>(&self, old: &'r OldRows, keyspace: Keyspace) -> Box<dyn Iterator<Item = Result<Row, StoreError>> + 'r> {
        let digest = self.digest;
        if keyspace == Keyspace::Values && self.has_large_values {
            let large_value = |(key, stored)| row::record(&stored).map(|record| record.is_apart().then_some((key, record.value)));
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

/// Writes the converted rows durably into a new set, and returns its number. After an error the set is removed.
pub(super) fn write(old: OldRows, survey: &Survey, stores: &FjallStores) -> Result<u64, StoreError> {
    let mut incoming = stores.create_next()?;
    for keyspace in Keyspace::ALL {
        write_keyspace(incoming.as_mut(), keyspace, survey.rows(&old, keyspace))?;
    }
    incoming.finish()
}

fn write_keyspace(
    incoming: &mut dyn Incoming,
    keyspace: Keyspace,
    rows: impl Iterator<Item = Result<Row, StoreError>>,
) -> Result<(), StoreError> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    for row in rows {
        let (key, value) = row?;
        bytes += key.len() + value.len() + size_of::<Row>();
        // A copy, because a key keeps the engine's whole block in memory.
        batch.push((key.to_vec().into(), value));
        if bytes >= BATCH_BYTES {
            incoming.write(keyspace, std::mem::take(&mut batch))?;
            bytes = 0;
        }
    }
    if batch.is_empty() {
        Ok(())
    } else {
        incoming.write(keyspace, batch)
    }
}

/// Opens the new set as a member would, and checks its rows against its digest.
pub(super) fn verify(stores: &FjallStores, set: u64) -> Result<(), Cause> {
    let (_machine, views) = Machine::open(stores.open(set)?)?;
    Ok(views.latest().scrub()?)
}
