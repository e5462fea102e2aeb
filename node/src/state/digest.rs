//! One number for all records, tenants and remembered requests: members that have applied the same entries have the same number.
//!
//! It is the sum of a hash per row. Replacing a row takes the old hash off and adds the new one, so a batch costs two hashes per record
//! and no look at the others; and the sum of a whole scan must give the same number again, which is how a member finds that a row has
//! changed under it. A record counts by its header, and the header has the hash of a value that lies apart: so neither the sum nor the scan
//! reads large values, and members with other values have other sums all the same. Whether a value is the one that its header names is
//! looked at when it is read (`View::get`, a page, a snapshot). In: rows, old and new. Out: the sum. Absent: where members compare it
//! (`checkpoint`), and any protection against rows that are forged on purpose: the hash is fast, not cryptographic.

use bytes::Bytes;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128, xxh3_128_with_seed};

use super::codec::{DecodeError, fields};
use crate::storage::{Direction, KeyRange, Keyspace, Reader, StoreError};

/// What the digest covers. Everything else follows from these rows, or stands in every checkpoint by itself.
const COVERED_KEYSPACES: [Keyspace; 4] = [Keyspace::Tenants, Keyspace::Records, Keyspace::Requests, Keyspace::Tombstones];

/// The sum over all rows covered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest(u128);

impl Digest {
    /// Adds a row, if it is of a keyspace that the digest covers.
    pub(crate) fn add(&mut self, keyspace: Keyspace, key: &[u8], value: &[u8]) {
        self.0 = self.0.wrapping_add(hash(keyspace, key, value));
    }

    /// Takes a row off that was added before.
    pub(super) fn remove(&mut self, keyspace: Keyspace, key: &[u8], value: &[u8]) {
        self.0 = self.0.wrapping_sub(hash(keyspace, key, value));
    }

    /// Puts a row in the place of another.
    pub(super) fn replace(&mut self, keyspace: Keyspace, key: &[u8], old: Option<&Bytes>, new: Option<&Bytes>) {
        if let Some(old) = old {
            self.remove(keyspace, key, old);
        }
        if let Some(new) = new {
            self.add(keyspace, key, new);
        }
    }

    /// The sum of the rows that are there.
    ///
    /// # Errors
    /// Those of the store.
    pub(super) fn from_rows(reader: &dyn Reader) -> Result<Self, StoreError> {
        let mut digest = Digest::default();
        for keyspace in COVERED_KEYSPACES {
            for row in reader.range(keyspace, KeyRange::ALL, Direction::Ascending) {
                let (key, value) = row?;
                digest.add(keyspace, &key, &value);
            }
        }
        Ok(digest)
    }

    /// Of what is no row.
    pub(super) fn from_bytes(bytes: &[u8]) -> Self {
        Digest(xxh3_128(bytes))
    }

    pub(crate) fn encode(self) -> Bytes {
        fields::encode(&(self.0,))
    }

    pub(super) fn decode(row: &Bytes) -> Result<Self, DecodeError> {
        fields::decode("a digest", row).map(|(number,)| Digest(number))
    }

    /// As a number, for messages between members.
    pub fn as_u128(self) -> u128 {
        self.0
    }
}

/// Hexadecimal, as people compare it.
impl std::fmt::Display for Digest {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{:032x}", self.0)
    }
}

/// Key and value are hashed apart, so that bytes which move from the one to the other make a difference. A row that is not covered adds 0.
fn hash(keyspace: Keyspace, key: &[u8], value: &[u8]) -> u128 {
    if !COVERED_KEYSPACES.contains(&keyspace) {
        return 0;
    }
    xxh3_128_with_seed(value, xxh3_64_with_seed(key, keyspace.code().into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Golden: members of two versions compare these numbers.
    #[test]
    fn row_hash_is_stable() {
        let mut digest = Digest::default();
        digest.add(Keyspace::Records, b"key", b"value");
        assert_eq!(digest.to_string(), "b0589c5a103e96efd2186b1797b9bf37");
    }

    #[test]
    fn digest_is_independent_of_order_and_history() {
        let (mut one, mut other) = (Digest::default(), Digest::default());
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
