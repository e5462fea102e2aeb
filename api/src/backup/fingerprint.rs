//! An order-independent checksum of a tenant's keys and revisions. A revision identifies one write, so the values need not be read.

use std::{fmt, ops::AddAssign};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// The fingerprint of a set of records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    /// The number of records.
    pub count: u64,
    /// The sum, modulo 2^128, of the XXH3-128 of each key, seeded with the record's revision. Hexadecimal in JSON.
    #[serde(serialize_with = "serialize_hex", deserialize_with = "deserialize_hex")]
    pub sum: u128,
}

impl Fingerprint {
    /// Returns the fingerprint of one record.
    pub fn of(key: &str, revision: u64) -> Self {
        let sum = xxh3_128_with_seed(key.as_bytes(), revision);
        Fingerprint { count: 1, sum }
    }
}

impl AddAssign for Fingerprint {
    fn add_assign(&mut self, other: Self) {
        self.count += other.count;
        self.sum = self.sum.wrapping_add(other.sum);
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} records with the checksum {:032x}", self.count, self.sum)
    }
}

fn serialize_hex<S: Serializer>(sum: &u128, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&format_args!("{sum:032x}"))
}

fn deserialize_hex<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u128, D::Error> {
    u128::from_str_radix(&String::deserialize(deserializer)?, 16).map_err(D::Error::custom)
}

/// Body of `POST /admin/copy/fingerprint`, which returns the [`Fingerprint`] of the visible records of a tenant or a staged transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct FingerprintRequest {
    /// The storage id.
    pub tenant: u32,
    /// Only records that have no expiry, or expire after this time, count. Unix milliseconds. If the shard's last log entry is later,
    /// such records may have been removed, and the response is 409 `conflict` with the pointer `/outliveMs`.
    pub outlive_ms: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(records: &[(&str, u64)]) -> Fingerprint {
        let mut fingerprint = Fingerprint::default();
        for (key, revision) in records {
            fingerprint += Fingerprint::of(key, *revision);
        }
        fingerprint
    }

    #[test]
    fn fingerprint_depends_on_keys_and_revisions_but_not_on_order() {
        let fingerprint = of(&[("a", 1), ("b", 2)]);
        assert_eq!(fingerprint, of(&[("b", 2), ("a", 1)]));
        assert_ne!(fingerprint, of(&[("a", 2), ("b", 1)]));
        assert_ne!(fingerprint, of(&[("a", 1), ("c", 2)]));
        let json = serde_json::to_string(&fingerprint).unwrap();
        assert_eq!(serde_json::from_str::<Fingerprint>(&json).unwrap(), fingerprint);
    }
}
