//! The limits of a tenant, and the table that describes them. To add one, see docs/internals/contributing/add-a-tenant-limit.md.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::{bounds, unit::Unit};

/// Every limit, in the order of the stored field numbers. The defaults are those of [`TenantLimits`].
pub const LIMITS: &[Limit] = &[
    Limit {
        path: "quota.storage",
        pointer: "/quotaStorage",
        stored: Some(1),
        level: 1,
        unit: Unit::Bytes,
        range: 0..=1 << 50,
        label: "Storage quota",
        description: "Bytes of keys, values and metadata together: a quantity such as `1Gi`. Default: {default}.",
        get: |limits| Some(limits.quota_storage),
        set: |limits, value| limits.quota_storage = value,
    },
    Limit {
        path: "quota.keys",
        pointer: "/quotaKeys",
        stored: Some(2),
        level: 1,
        unit: Unit::Count,
        range: 0..=1_000_000_000_000,
        label: "Key quota",
        description: "Number of keys. Default: {default}.",
        get: |limits| Some(limits.quota_keys),
        set: |limits, value| limits.quota_keys = value,
    },
    Limit {
        path: "limits.maxKeyLength",
        pointer: "/maxKeyLength",
        stored: Some(3),
        level: 1,
        unit: Unit::Count,
        range: 1..=bounds::LONG_KEY_LENGTH_MAX as u64,
        label: "Max key length",
        description: "The longest key in characters (Unicode scalar values), {range}. Default: {default}.\n\n\
                      A key has at most 2048 bytes of UTF-8, or as many as this limit if that is higher.",
        get: |limits| Some(limits.max_key_length.into()),
        set: |limits, value| limits.max_key_length = u32::try_from(value).unwrap_or(u32::MAX),
    },
    Limit {
        path: "limits.maxValueSize",
        pointer: "/maxValueSize",
        stored: Some(4),
        level: 1,
        unit: Unit::Bytes,
        range: 0..=bounds::VALUE_SIZE_MAX,
        label: "Max value size",
        description: "The largest value in bytes, {range}: a quantity such as `16Ki`. Default: {default}.",
        get: |limits| Some(limits.max_value_size),
        set: |limits, value| limits.max_value_size = value,
    },
    Limit {
        path: "limits.maxMetadataSize",
        pointer: "/maxMetadataSize",
        stored: Some(5),
        level: 1,
        unit: Unit::Bytes,
        range: 0..=bounds::METADATA_SIZE_MAX,
        label: "Max metadata size",
        description: "The maximum metadata bytes per record, counting names and values, {range}. Default: {default}.",
        get: |limits| Some(limits.max_metadata_size),
        set: |limits, value| limits.max_metadata_size = value,
    },
    Limit {
        path: "ttl.default",
        pointer: "/ttlDefaultMs",
        stored: Some(6),
        level: 1,
        unit: Unit::Milliseconds,
        range: bounds::TTL_MIN_MS..=bounds::TTL_MAX_MS,
        label: "Default TTL",
        description: "The TTL of a record whose write sets no expiry, {range} (ten years). Default: no expiry.",
        get: |limits| limits.ttl_default_ms,
        set: |limits, value| limits.ttl_default_ms = Some(value),
    },
    Limit {
        path: "ttl.max",
        pointer: "/ttlMaxMs",
        stored: Some(7),
        level: 1,
        unit: Unit::Milliseconds,
        range: bounds::TTL_MIN_MS..=bounds::TTL_MAX_MS,
        label: "Max TTL",
        description: "The highest TTL that a write may set, {range} (ten years). Default: {default}.\n\n\
                      If set, every new or replaced record expires. Older records keep their expiry until you run \
                      `kubectl kv apply-max-ttl`.",
        get: |limits| limits.ttl_max_ms,
        set: |limits, value| limits.ttl_max_ms = Some(value),
    },
    Limit {
        path: "limits.maxListLength",
        pointer: "/maxListLength",
        stored: Some(9),
        level: 1,
        unit: Unit::Count,
        range: 1..=bounds::LIST_LENGTH_MAX,
        label: "Max list length",
        description: "The maximum list length, {range}. maxValueSize limits the total bytes. Default: {default}.",
        get: |limits| Some(limits.max_list_length),
        set: |limits, value| limits.max_list_length = value,
    },
    Limit {
        path: "limits.maxBatchSize",
        pointer: "/maxBatchSize",
        stored: Some(10),
        level: 1,
        unit: Unit::Bytes,
        range: 0..=bounds::BATCH_BYTES_MAX,
        label: "Max batch size",
        description: "The maximum total size of the values in a batch, {range}: a quantity such as `8Mi`. Default: {default}.",
        get: |limits| Some(limits.max_batch_size),
        set: |limits, value| limits.max_batch_size = value,
    },
    Limit {
        path: "limits.maxBatchOperations",
        pointer: "/maxBatchOperations",
        stored: Some(11),
        level: 1,
        unit: Unit::Count,
        range: 1..=bounds::BATCH_OPERATIONS_MAX as u64,
        label: "Max batch operations",
        description: "The maximum operations per batch, or conditions plus operations per transaction, {range}. Default: {default}.",
        get: |limits| Some(limits.max_batch_operations),
        set: |limits, value| limits.max_batch_operations = value,
    },
    Limit {
        path: "rateLimit.requestsPerSecond",
        pointer: "/rateLimit/requestsPerSecond",
        stored: None,
        level: 1,
        unit: Unit::Count,
        range: 1..=bounds::REQUESTS_MAX,
        label: "Requests per second",
        description: "Average requests per second across all members, {range}. Default: {default}.\n\n\
                      A batch counts as one. Reads with `consistency=any` or `bounded` are counted per member.",
        get: |limits| Some(limits.rate_limit.requests_per_second),
        set: |limits, value| limits.rate_limit.requests_per_second = value,
    },
    Limit {
        path: "rateLimit.burst",
        pointer: "/rateLimit/burst",
        stored: None,
        level: 1,
        unit: Unit::Count,
        range: 1..=bounds::REQUESTS_MAX,
        label: "Request burst",
        description: "The maximum burst of requests after an idle period, {range}. Default: twice requestsPerSecond, up to {default}.",
        get: |limits| Some(limits.rate_limit.burst),
        set: |limits, value| limits.rate_limit.burst = value,
    },
    Limit {
        path: "rateLimit.bytesPerSecond",
        pointer: "/rateLimit/bytesPerSecond",
        stored: None,
        level: 1,
        unit: Unit::Bytes,
        range: 1 << 10..=1 << 40,
        label: "Bytes per second",
        description: "Bytes of request and response bodies per second, combined, {range}: a quantity such as `10Mi`. Default: {default}.",
        get: |limits| limits.rate_limit.bytes_per_second,
        set: |limits, value| limits.rate_limit.bytes_per_second = Some(value),
    },
    Limit {
        path: "limits.maxFeeds",
        pointer: "/maxFeeds",
        stored: Some(14),
        level: 1,
        unit: Unit::Count,
        range: 1..=1_000,
        label: "Max feeds per member",
        description: "The maximum number of open `GET /changes` requests per member, {range}. Default: {default}.",
        get: |limits| Some(limits.max_feeds),
        set: |limits, value| limits.max_feeds = value,
    },
];

/// One limit of a tenant: a row of [`LIMITS`].
#[derive(Debug)]
pub struct Limit {
    /// `<section>.<name>` in a Tenant, in a KvCluster's defaults and ceilings, and in the tenants file.
    pub path: &'static str,
    /// The JSON pointer in a serialized [`TenantLimits`].
    pub pointer: &'static str,
    /// The field number in the stored form. `None` for a field of [`RateLimit`], which is stored as one message.
    pub stored: Option<u32>,
    /// The feature level that a shard needs before a tenant may have this limit.
    pub level: u32,
    /// The unit of the value and of `range`.
    pub unit: Unit,
    /// The values that input may have.
    pub range: RangeInclusive<u64>,
    /// The name in the plugin's output and in the manual.
    pub label: &'static str,
    /// The description in the CRDs. Its first paragraph ends with `Default: …`. See [`Limit::describe`] for the placeholders.
    pub description: &'static str,
    /// Returns the value, or `None` if the tenant has no such limit.
    pub get: fn(&TenantLimits) -> Option<u64>,
    /// Sets the value.
    pub set: fn(&mut TenantLimits, u64),
}

impl Limit {
    /// Returns the section and the name in `path`.
    pub fn split_path(&self) -> (&'static str, &'static str) {
        self.path.split_once('.').expect("a path has a section")
    }

    /// Whether this limits the total of a tenant's records.
    pub fn is_quota(&self) -> bool {
        self.split_path().0 == "quota"
    }

    /// Returns the lowest and the highest value, as a manifest has them.
    pub fn format_range(&self) -> [String; 2] {
        [self.range.start(), self.range.end()].map(|bound| self.unit.format(*bound))
    }

    /// Returns the description. `{range}` becomes `from 1 to 100`. `{default}` becomes the built-in default, with that of the Redis port.
    pub fn describe(&self) -> String {
        let format = |limits| (self.get)(&limits).map_or("no limit".to_owned(), |value| self.unit.format(value));
        let mut default = format(TenantLimits::default());
        let with_redis = format(TenantLimits::default_with_redis());
        if with_redis != default {
            default = format!("{default}, or {with_redis} with the Redis port");
        }

        let [min, max] = self.format_range();
        let range = format!("from {min} to {max}");
        self.description.replace("{range}", &range).replace("{default}", &default)
    }
}

/// The error of [`TenantLimits::check`].
#[derive(Debug, PartialEq, Eq)]
pub struct InvalidLimit {
    /// The JSON pointer of the field.
    pub pointer: &'static str,
    /// The rest of a sentence that begins with the field.
    pub problem: String,
}

/// A tenant's access mode. A stricter mode compares as greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Access {
    /// Reads and writes are allowed.
    #[default]
    ReadWrite,
    /// Every write is rejected. Records still expire.
    ReadOnly,
    /// Every request is rejected.
    Suspended,
}

/// The policy for a write that would exceed the tenant's quota.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Eviction {
    /// Reject the write.
    #[default]
    Reject,
    /// Evict as many least recently used records as the write needs.
    LeastRecentlyUsed,
}

/// A tenant's request and bandwidth limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RateLimit {
    /// Average requests per second. A batch counts as one request.
    pub requests_per_second: u64,
    /// Number of requests allowed at once after an idle period.
    pub burst: u64,
    /// Body bytes per second, requests and responses combined. `None` means unlimited.
    pub bytes_per_second: Option<u64>,
}

impl RateLimit {
    /// The highest allowed limit, which is the default.
    pub const HIGHEST: RateLimit = RateLimit {
        requests_per_second: bounds::REQUESTS_MAX,
        burst: bounds::REQUESTS_MAX,
        bytes_per_second: None,
    };

    /// The limit of a stored tenant that has none. It was the default of release 0.2.0, which did not store it.
    pub const DEFAULT_0_2: RateLimit = RateLimit {
        requests_per_second: 1_000,
        burst: 2_000,
        bytes_per_second: None,
    };
}

impl Default for RateLimit {
    fn default() -> Self {
        RateLimit::HIGHEST
    }
}

fn default_list_length() -> u64 {
    bounds::LIST_LENGTH_DEFAULT
}

fn default_batch_size() -> u64 {
    bounds::BATCH_BYTES
}

fn default_batch_operations() -> u64 {
    bounds::BATCH_OPERATIONS as u64
}

fn default_feeds() -> u64 {
    100
}

/// The limits that members enforce for one tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct TenantLimits {
    /// Storage quota in bytes, counting keys, values and metadata.
    pub quota_storage: u64,
    /// Maximum number of keys.
    pub quota_keys: u64,
    /// Maximum key length in Unicode scalar values.
    pub max_key_length: u32,
    /// Maximum value size in bytes.
    pub max_value_size: u64,
    /// Maximum metadata of a key in bytes.
    pub max_metadata_size: u64,
    /// TTL of a record that is written without one, in milliseconds. `None` means no expiry.
    pub ttl_default_ms: Option<u64>,
    /// Maximum TTL in milliseconds. `None` means unlimited, and allows records that never expire.
    pub ttl_max_ms: Option<u64>,
    /// The access mode.
    pub access: Access,
    /// Maximum number of elements in a list.
    #[serde(default = "default_list_length")]
    pub max_list_length: u64,
    /// Maximum total size of a batch's values in bytes.
    #[serde(default = "default_batch_size")]
    pub max_batch_size: u64,
    /// Maximum number of operations and conditions in a batch.
    #[serde(default = "default_batch_operations")]
    pub max_batch_operations: u64,
    /// The request and bandwidth limits.
    #[serde(default)]
    pub rate_limit: RateLimit,
    /// The policy for a write that would exceed the quota.
    #[serde(default)]
    pub eviction: Eviction,
    /// Maximum number of open change feeds per member.
    #[serde(default = "default_feeds")]
    pub max_feeds: u64,
}

impl TenantLimits {
    /// Returns the defaults of a cluster with the Redis port. An application cannot shorten the keys of its Redis library, or split its
    /// transactions. A tenant that gets its `max_value_size` from here needs the option `raisedValueSize`.
    pub fn default_with_redis() -> Self {
        TenantLimits {
            max_key_length: bounds::LONG_KEY_LENGTH_MAX,
            max_value_size: bounds::VALUE_SIZE_MAX,
            max_batch_operations: bounds::BATCH_OPERATIONS_MAX as u64,
            ..TenantLimits::default()
        }
    }

    /// Whether the tenant is a cache, in which a write that would exceed the quota evicts other records.
    pub fn evicts(&self) -> bool {
        self.eviction == Eviction::LeastRecentlyUsed
    }

    /// Returns the feature level that a shard needs for these limits.
    pub fn level(&self) -> u32 {
        let in_use = LIMITS.iter().filter(|limit| (limit.get)(self).is_some());
        in_use.map(|limit| limit.level).max().unwrap_or(1)
    }

    /// Checks limits that arrive as input. `stored` has the limits that a shard or a backup already holds for this tenant.
    ///
    /// A quota that equals the stored one always passes, because members of earlier releases stored quotas of any size.
    pub fn check(&self, stored: Option<&TenantLimits>) -> Result<(), InvalidLimit> {
        for limit in LIMITS {
            let Some(value) = (limit.get)(self) else { continue };
            let is_stored_quota = limit.is_quota() && stored.and_then(limit.get) == Some(value);
            if !limit.range.contains(&value) && !is_stored_quota {
                return Err(InvalidLimit {
                    pointer: limit.pointer,
                    problem: format!("must be between {} and {}", limit.range.start(), limit.range.end()),
                });
            }
        }

        if self.ttl_default_ms.zip(self.ttl_max_ms).is_some_and(|(default, max)| default > max) {
            return Err(InvalidLimit {
                pointer: "/ttlDefaultMs",
                problem: "must be at most ttlMaxMs".to_owned(),
            });
        }
        Ok(())
    }
}

impl Default for TenantLimits {
    /// Returns the limits of a Tenant that sets no field.
    fn default() -> Self {
        TenantLimits {
            quota_storage: 1 << 30,
            quota_keys: 1_000_000,
            max_key_length: bounds::KEY_LENGTH_DEFAULT,
            max_value_size: bounds::VALUE_SIZE_DEFAULT,
            max_metadata_size: 1 << 10,
            ttl_default_ms: None,
            ttl_max_ms: None,
            access: Access::ReadWrite,
            max_list_length: default_list_length(),
            max_batch_size: default_batch_size(),
            max_batch_operations: default_batch_operations(),
            rate_limit: RateLimit::default(),
            eviction: Eviction::Reject,
            max_feeds: default_feeds(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_row_sets_only_the_field_at_its_pointer() {
        for limit in LIMITS {
            let value = limit.range.start() + 1;
            let mut limits = TenantLimits::default();
            (limit.set)(&mut limits, value);
            assert_eq!((limit.get)(&limits), Some(value), "{}", limit.path);

            let mut expected = serde_json::to_value(TenantLimits::default()).unwrap();
            let field = limit.pointer.split('/').skip(1).fold(&mut expected, |json, name| {
                json.as_object_mut().unwrap().entry(name).or_insert(serde_json::Value::Null)
            });
            *field = value.into();
            assert_eq!(serde_json::to_value(limits).unwrap(), expected, "{}", limit.path);
        }
    }

    /// Otherwise every tenant would wait for the level, and members of the previous release would refuse the unknown field.
    #[test]
    fn limit_that_needs_a_level_is_absent_by_default() {
        for defaults in [TenantLimits::default(), TenantLimits::default_with_redis()] {
            assert_eq!(defaults.level(), 1);
            let json = serde_json::to_value(defaults).unwrap();
            for limit in LIMITS {
                assert_eq!(json.pointer(limit.pointer).is_some(), limit.level == 1, "{}", limit.path);
            }
        }
    }

    #[test]
    fn only_a_stored_quota_may_exceed_its_maximum() {
        for limit in LIMITS {
            let mut limits = TenantLimits::default();
            (limit.set)(&mut limits, limit.range.end() + 1);
            assert_eq!(limits.check(Some(&limits)).is_ok(), limit.is_quota(), "{}", limit.path);
            assert_eq!(limits.check(Some(&TenantLimits::default())).unwrap_err().pointer, limit.pointer);
        }
    }
}
