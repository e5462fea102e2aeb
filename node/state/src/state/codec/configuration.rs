//! Field numbers for the types that `api` defines: tenant configuration, shard settings and their status.

use bytes::Bytes;
use kvfleet_api::{
    admin::{Settings, SettingsStatus},
    tenant::{Access, DefaultConsistency, Eviction, RateLimit, TenantConfig, TenantLimits, TenantOptions, TenantState, Weight, bounds},
    usage::Used,
};
use prost::encoding::WireType;

use super::{
    DecodeError,
    fields::{Field, Output},
    numbered::{message, numbers},
};

message!(TenantConfig {
    1 = uid,
    2 = owner,
    3 = generation,
    4 = cluster_generation,
    5 = credential_generation,
    6 = limits,
    7 = previous_credential_issued_at,
});

message!(TenantLimits {
    1 = quota_storage,
    2 = quota_keys,
    3 = max_key_length,
    4 = max_value_size,
    5 = max_metadata_size,
    6 = ttl_default_ms,
    7 = ttl_max_ms,
    8 = access,
    9 = max_list_length or bounds::LIST_LENGTH_DEFAULT,
    10 = max_batch_size or bounds::BATCH_BYTES,
    11 = max_batch_operations or bounds::BATCH_OPERATIONS as u64,
    12 = rate_limit or RateLimit::DEFAULT_0_2,
    13 = eviction or Eviction::Reject,
    14 = max_feeds or bounds::FEEDS_DEFAULT,
});

message!(RateLimit {
    1 = requests_per_second,
    2 = burst,
    3 = bytes_per_second,
});

impl Field for Weight {
    fn missing() -> Option<Self> {
        Some(Weight::DEFAULT)
    }

    fn put(&self, number: u32, output: &mut Output) {
        self.get().put(number, output);
    }

    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        let value = u64::take(wire, bytes)?;
        Weight::new(value).ok_or(DecodeError::InvalidValue { field: "weight", value })
    }
}

/// The fields of [`TenantOptions`]. That type is not exhaustive, so `message!` cannot encode it.
#[derive(PartialEq)]
struct StoredOptions {
    raised_value_size: bool,
    leader_reads: bool,
}

message!(StoredOptions {
    1 = raised_value_size,
    2 = leader_reads,
});

impl Field for TenantOptions {
    fn missing() -> Option<Self> {
        Some(TenantOptions::default())
    }

    fn put(&self, number: u32, output: &mut Output) {
        let stored = StoredOptions {
            raised_value_size: self.raised_value_size,
            leader_reads: self.consistency == DefaultConsistency::Leader,
        };
        stored.put(number, output);
    }

    fn take(wire: WireType, bytes: &mut Bytes) -> Result<Self, DecodeError> {
        let stored = StoredOptions::take(wire, bytes)?;
        let mut options = TenantOptions::default();
        options.raised_value_size = stored.raised_value_size;
        if stored.leader_reads {
            options.consistency = DefaultConsistency::Leader;
        }
        Ok(options)
    }
}

numbers!("access", Access { 1 = ReadWrite, 2 = ReadOnly, 3 = Suspended });

numbers!("eviction", Eviction { 1 = Reject, 2 = LeastRecentlyUsed });

numbers!("tenant state", TenantState { 1 = Active, 2 = Released });

message!(Used { 1 = storage, 2 = keys });

message!(Settings {
    1 = generation,
    2 = log_level,
    3 = sweep_interval_ms,
    4 = scan_items,
    5 = scan_bytes,
    6 = request_timeout_ms,
    7 = max_request_timeout_ms,
    8 = hold_level,
    9 = history_retention_ms or Settings::HISTORY_RETENTION_MS,
    10 = tombstone_retention_ms or Settings::TOMBSTONE_RETENTION_MS,
    11 = idempotency_retention_ms or Settings::IDEMPOTENCY_RETENTION_MS,
    12 = long_poll_ms or Settings::LONG_POLL_MS,
});

message!(SettingsStatus { 1 = revision, 2 = settings });
