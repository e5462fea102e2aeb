//! Format version of the state store. It is checked before any other keyspace is opened, so that a store of another format is not modified.

use super::{error::StoreError, keyspace::Keyspace};

/// The format that this release reads and writes. Raise it for layout changes that older releases cannot read, but not for a new field or
/// keyspace.
pub const FORMAT: u64 = 2;

/// Key of the format number in `meta`. The value is a plain `u64` without a leading format byte.
pub const FORMAT_KEY: &[u8] = b"format";

/// Checks the value of the format row. Returns true if the format is supported, and false if the row is missing.
///
/// # Errors
/// [`StoreError::OlderFormat`], [`StoreError::NewerFormat`], [`StoreError::Damaged`].
pub fn check(row: Option<&[u8]>) -> Result<bool, StoreError> {
    let Some(row) = row else { return Ok(false) };
    let damaged = |reason| StoreError::damaged(Keyspace::Meta, reason);
    let bytes = <[u8; 8]>::try_from(row).map_err(|_| damaged("the format is not eight bytes"))?;
    match u64::from_be_bytes(bytes) {
        0 => Err(damaged("format 0 was never written")),
        FORMAT => Ok(true),
        found if found < FORMAT => Err(StoreError::OlderFormat { found }),
        found => Err(StoreError::NewerFormat { found, supported: FORMAT }),
    }
}
