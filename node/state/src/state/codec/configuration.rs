//! Field numbers for the types that `api` defines: tenant configuration, shard settings and their status.

use std::ops::Range;

use bytes::Bytes;
use kvfleet_api::{
    admin::{Settings, SettingsStatus},
    tenant::{
        Access, DefaultConsistency, Eviction, RateLimit, TenantConfig, TenantLimits, TenantOptions, TenantState, Weight, policy::LIMITS,
    },
    usage::Used,
};
use prost::encoding::WireType;

use super::{
    DecodeError, Outline,
    fields::{Field, Message, Output, each_field, present, skip},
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

/// The field numbers of [`TenantLimits`] that are not rows of [`LIMITS`].
const ACCESS: u32 = 8;
const RATE_LIMIT: u32 = 12;
const EVICTION: u32 = 13;

/// Returns the value that each absent field stands for. These values decide the bytes of a row, and so the digest. They must never change,
/// even if a default does.
fn omitted_limits() -> TenantLimits {
    TenantLimits {
        quota_storage: 0,
        quota_keys: 0,
        max_key_length: 0,
        max_value_size: 0,
        max_metadata_size: 0,
        max_list_length: 10_000,
        max_batch_size: 4 << 20,
        max_batch_operations: 1_000,
        rate_limit: RateLimit::DEFAULT_0_2,
        eviction: Eviction::Reject,
        max_feeds: 100,
        // The optional limits, which are all `None`.
        ..TenantLimits::default()
    }
}

impl Message for TenantLimits {
    fn put_body(&self, output: &mut Output) {
        let omitted = omitted_limits();
        let put_rows = |numbers: Range<u32>, output: &mut Output| {
            for limit in LIMITS.iter().filter(|limit| (limit.get)(self) != (limit.get)(&omitted)) {
                if let Some(number) = limit.stored.filter(|number| numbers.contains(number)) {
                    (limit.get)(self).put(number, output);
                }
            }
        };

        // Fields are written in number order.
        put_rows(1..ACCESS, output);
        self.access.put(ACCESS, output);
        put_rows(ACCESS..RATE_LIMIT, output);
        if self.rate_limit != omitted.rate_limit {
            self.rate_limit.put(RATE_LIMIT, output);
        }
        if self.eviction != omitted.eviction {
            self.eviction.put(EVICTION, output);
        }
        put_rows(EVICTION..u32::MAX, output);
    }

    fn take_body(bytes: &mut Bytes, left: usize) -> Result<Self, DecodeError> {
        let mut limits = omitted_limits();
        let mut access = None;
        each_field(bytes, left, |number, wire, bytes| {
            match number {
                ACCESS => access = Some(Field::take(wire, bytes)?),
                RATE_LIMIT => limits.rate_limit = Field::take(wire, bytes)?,
                EVICTION => limits.eviction = Field::take(wire, bytes)?,
                // The range is not checked, because it applies only to input.
                _ if let Some(limit) = LIMITS.iter().find(|limit| limit.stored == Some(number)) => {
                    (limit.set)(&mut limits, u64::take(wire, bytes)?);
                }
                _ => skip(number, wire, bytes)?,
            }
            Ok(())
        })?;
        limits.access = present("access", access)?;
        Ok(limits)
    }

    fn outline(&self) -> Outline {
        let rows = LIMITS.iter().map(|limit| (limit.path, (limit.get)(self).outline()));
        let others = [("access", self.access.outline()), ("eviction", self.eviction.outline())];
        Outline::Fields(rows.chain(others).collect())
    }
}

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

    fn outline(&self) -> Outline {
        self.get().outline()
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

impl From<&TenantOptions> for StoredOptions {
    fn from(options: &TenantOptions) -> Self {
        StoredOptions {
            raised_value_size: options.raised_value_size,
            leader_reads: options.consistency == DefaultConsistency::Leader,
        }
    }
}

impl Field for TenantOptions {
    fn missing() -> Option<Self> {
        Some(TenantOptions::default())
    }

    fn put(&self, number: u32, output: &mut Output) {
        StoredOptions::from(self).put(number, output);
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

    fn outline(&self) -> Outline {
        Field::outline(&StoredOptions::from(self))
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
