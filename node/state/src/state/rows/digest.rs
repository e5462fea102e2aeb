//! An incremental digest of records, tenants, idempotency records, tombstones and accounts. Members that have applied the same entries have
//! the same digest; `raft` compares it at each [`Checkpoint`], which `tables` computes.
//!
//! The digest is the sum of one hash per row. Replacing a row subtracts the old hash and adds the new one, so a batch costs two hashes per
//! record and reads no other rows. A full scan must produce the same sum, which is how a member detects corrupted rows.
//!
//! A record contributes only its header, which includes the hash of a separately stored value. Neither the sum nor the scan reads large
//! values, yet members with different values have different digests. A value is verified against its header when it is read (`View::get`, a
//! scan, a snapshot). The hash is not cryptographic and does not protect against deliberate forgery.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128, xxh3_128_with_seed};

use crate::{
    state::codec::{DecodeError, fields},
    storage::{Keyspace, Reader, StoreError},
};

/// All other state is derived from these keyspaces or is included in each checkpoint directly.
const COVERED_KEYSPACES: [Keyspace; 5] = [
    Keyspace::Tenants,
    Keyspace::Records,
    Keyspace::Requests,
    Keyspace::Tombstones,
    Keyspace::Accounts,
];

/// The sum of the hashes of all covered rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest(u128);

impl Digest {
    /// Adds a row. Rows of uncovered keyspaces are ignored.
    pub fn add(&mut self, keyspace: Keyspace, key: &[u8], value: &[u8]) {
        self.0 = self.0.wrapping_add(hash(keyspace, key, value));
    }

    /// Subtracts a row that was added earlier.
    pub(crate) fn remove(&mut self, keyspace: Keyspace, key: &[u8], value: &[u8]) {
        self.0 = self.0.wrapping_sub(hash(keyspace, key, value));
    }

    pub(crate) fn replace(&mut self, keyspace: Keyspace, key: &[u8], old: Option<&Bytes>, new: Option<&Bytes>) {
        if let Some(old) = old {
            self.remove(keyspace, key, old);
        }
        if let Some(new) = new {
            self.add(keyspace, key, new);
        }
    }

    /// Computes the digest with a full scan.
    pub(crate) fn from_rows(reader: &dyn Reader) -> Result<Self, StoreError> {
        Digest::begin_scan(reader)()
    }

    /// Returns a function that computes the digest with a full scan. It does not hold the reader.
    pub(crate) fn begin_scan(reader: &dyn Reader) -> impl FnOnce() -> Result<Self, StoreError> + Send + use<> {
        let scans = COVERED_KEYSPACES.map(|keyspace| (keyspace, reader.scan(keyspace)));
        move || {
            let mut digest = Digest::default();
            for (keyspace, rows) in scans {
                for row in rows {
                    let (key, value) = row?;
                    digest.add(keyspace, &key, &value);
                }
            }
            Ok(digest)
        }
    }

    /// Fails with [`StoreError::DigestMismatch`] unless the digest that a scan has `found` is this one.
    pub(crate) fn verify(self, found: Digest) -> Result<(), StoreError> {
        if found == self {
            return Ok(());
        }
        Err(StoreError::DigestMismatch {
            found: found.to_string(),
            expected: self.to_string(),
        })
    }

    /// Returns the drift: the amount by which the digest that a scan has `found` exceeds this one. A correct write changes both by the
    /// same amount, so it keeps the drift.
    pub(crate) fn drift(self, found: Digest) -> u128 {
        found.0.wrapping_sub(self.0)
    }

    /// Returns the digest that a scan finds if this one has `drift`.
    pub(crate) fn with_drift(self, drift: u128) -> Self {
        Digest(self.0.wrapping_add(drift))
    }

    /// Hashes arbitrary bytes.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        Digest(xxh3_128(bytes))
    }

    pub fn encode(self) -> Bytes {
        fields::encode(&(self.0,))
    }

    pub(crate) fn decode(row: &Bytes) -> Result<Self, DecodeError> {
        fields::decode("a digest", row).map(|(number,)| Digest(number))
    }

    pub fn as_u128(self) -> u128 {
        self.0
    }
}

impl std::fmt::Display for Digest {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{:032x}", self.0)
    }
}

/// Hashes key and value separately, so that moving bytes between them changes the result. Returns 0 for an uncovered row.
fn hash(keyspace: Keyspace, key: &[u8], value: &[u8]) -> u128 {
    if !COVERED_KEYSPACES.contains(&keyspace) {
        return 0;
    }
    xxh3_128_with_seed(value, xxh3_64_with_seed(key, keyspace.code().into()))
}

/// A checkpoint is taken at every multiple of this index: often enough to detect corruption early, at negligible cost.
pub(crate) const CHECKPOINT_INTERVAL: u64 = 4096;
/// Members are at different log indexes when they compare, so several checkpoints are kept. These cover a few seconds at peak load.
const MAX_CHECKPOINTS: usize = 16;

/// A digest of the state after one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    pub index: u64,
    pub revision: u64,
    /// Covers the row digest, the revision, the clock, the index, the settings revision and the next tenant id.
    pub digest: Digest,
}

/// The most recent checkpoints, oldest first.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checkpoints(Arc<VecDeque<Checkpoint>>);

impl Checkpoints {
    pub(crate) fn push(&mut self, checkpoint: Checkpoint) {
        let recent = Arc::make_mut(&mut self.0);
        if recent.len() == MAX_CHECKPOINTS {
            recent.pop_front();
        }
        recent.push_back(checkpoint);
    }

    pub(crate) fn to_vec(&self) -> Vec<Checkpoint> {
        self.0.iter().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Members of different releases compare these digests.
    #[test]
    fn row_hash_is_stable() {
        let mut digest = Digest::default();
        digest.add(Keyspace::Records, b"key", b"value");
        assert_eq!(digest.to_string(), "b0589c5a103e96efd2186b1797b9bf37");
    }

    #[test]
    fn digest_is_independent_of_order_and_history() {
        let mut one = Digest::default();
        let mut other = Digest::default();
        one.add(Keyspace::Records, b"a", b"1");
        one.add(Keyspace::Records, b"b", b"2");
        other.add(Keyspace::Records, b"b", b"0");
        other.add(Keyspace::Records, b"a", b"1");
        assert_ne!(one, other);
        other.remove(Keyspace::Records, b"b", b"0");
        other.add(Keyspace::Records, b"b", b"2");
        assert_eq!(one, other);
        let mut moved = Digest::default();
        moved.add(Keyspace::Records, b"a1", b"");
        moved.add(Keyspace::Records, b"b", b"2");
        assert_ne!(one, moved);
    }
}
