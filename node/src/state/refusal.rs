//! Why a command changes nothing. Every member decides the same; the proposer is told.

use super::{codec::numbered::choice, level::Level, record::Kind};
use crate::storage::StoreError;

/// Why a command changed nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No such tenant, or it is released or deleted.
    TenantUnknown,
    /// The tenant is suspended.
    TenantSuspended,
    /// The tenant is read-only.
    TenantReadOnly,
    /// The key is longer than the tenant's limit (scalar values).
    KeyTooLong {
        /// The limit.
        limit: u32,
    },
    /// The value is longer than the tenant's limit (bytes).
    ValueTooLarge {
        /// The limit.
        limit: u64,
    },
    /// The metadata is longer than the tenant's limit (bytes).
    MetadataTooLarge {
        /// The limit.
        limit: u64,
    },
    /// The write would grow the tenant above its storage quota.
    StorageQuotaExceeded {
        /// The quota, bytes.
        limit: u64,
        /// In use before the write, bytes.
        used: u64,
        /// What the use would be, bytes.
        required: u64,
        /// Records that are absent already wait to be removed, expired or hidden by a range delete: propose again after it.
        sweep_pending: bool,
    },
    /// The write would give the tenant more keys than its quota. Expired records do not count once they have been counted as such.
    KeyCountExceeded {
        /// The quota.
        limit: u64,
        /// Some that are absent already may be counted still: propose again after they were removed.
        sweep_pending: bool,
    },
    /// The TTL is above the tenant's maximum, or "never" where there is a maximum.
    TtlAboveMaximum {
        /// The maximum, milliseconds.
        limit_ms: u64,
    },
    /// The TTL is under a second, or the moment has passed.
    TtlTooShort,
    /// A condition does not hold.
    PreconditionFailed {
        /// The record's revision, 0 when absent.
        current: u64,
    },
    /// The name belongs to another Tenant object.
    TenantNameTaken {
        /// `<namespace>/<name>` of the holder.
        owner: String,
    },
    /// A generation is below the stored one.
    StaleGeneration {
        /// Which: `generation`, `clusterGeneration` or `credentialGeneration`.
        field: String,
        /// The stored one.
        stored: u64,
    },
    /// The uid is not the stored one.
    UidMismatch,
    /// There is no such record to change.
    KeyNotFound,
    /// The record is of another kind than the operation is for.
    KindMismatch {
        /// Its kind.
        found: Kind,
    },
    /// The counter would leave its bounds.
    OutOfBounds {
        /// What it has.
        value: i64,
    },
    /// The list would have more elements than the tenant's limit.
    ListTooLong {
        /// The limit.
        limit: u64,
    },
    /// The value is no array of strings.
    NotAList,
    /// The write takes too much off lists, or writes too much again.
    WriteTooCostly {
        /// The limit, bytes or elements.
        limit: u64,
    },
    /// The write has more checks and operations than one may have.
    TooManyOperations {
        /// The limit.
        limit: u64,
    },
    /// Levels are raised one by one.
    LevelSkipped {
        /// The one in force.
        level: Level,
    },
    /// The tenant has so many range deletes that are not finished.
    TooManyRangeDeletes {
        /// The limit.
        limit: u64,
    },
    /// Another request has the same key.
    RequestIdReused,
    /// So much is remembered of the tenant's requests that there is no room for this one.
    TooManyRequestIds {
        /// The limit, bytes.
        limit: u64,
    },
    /// The answer is longer than what is remembered of a request.
    ResponseTooLarge {
        /// The limit, bytes.
        limit: u64,
    },
    /// What is there was written later, by its client's clock.
    StaleTimestamp {
        /// When, Unix milliseconds.
        stored_ms: u64,
    },
    /// The client's timestamp lies too far ahead.
    TimestampInFuture {
        /// The shard's time, Unix milliseconds.
        now_ms: u64,
    },
    /// The tenant has so many bytes of tombstones that the oldest must go first.
    TooManyTombstones {
        /// The limit.
        limit: u64,
    },
}

impl Refusal {
    /// Whether the tenant's quota has no room: what a cache makes room for.
    pub(crate) fn is_quota(&self) -> bool {
        matches!(self, Refusal::StorageQuotaExceeded { .. } | Refusal::KeyCountExceeded { .. })
    }

    /// Whether the same write may succeed when the tenant's records that are absent already have been removed.
    pub(crate) fn waits_for_sweep(&self) -> bool {
        matches!(
            self,
            Refusal::StorageQuotaExceeded { sweep_pending: true, .. } | Refusal::KeyCountExceeded { sweep_pending: true, .. }
        )
    }
}

choice!("refusal", Refusal {
    1 = TenantUnknown,
    2 = TenantSuspended,
    3 = TenantReadOnly,
    4 = KeyTooLong { 1 = limit },
    5 = ValueTooLarge { 1 = limit },
    6 = MetadataTooLarge { 1 = limit },
    7 = StorageQuotaExceeded { 1 = limit, 2 = used, 3 = required, 4 = sweep_pending },
    8 = KeyCountExceeded { 1 = limit, 2 = sweep_pending },
    9 = TtlAboveMaximum { 1 = limit_ms },
    10 = TtlTooShort,
    11 = PreconditionFailed { 1 = current },
    12 = TenantNameTaken { 1 = owner },
    13 = StaleGeneration { 1 = field, 2 = stored },
    14 = UidMismatch,
    15 = TooManyOperations { 1 = limit },
    16 = LevelSkipped { 1 = level },
    17 = KeyNotFound,
    18 = KindMismatch { 1 = found },
    19 = OutOfBounds { 1 = value },
    20 = ListTooLong { 1 = limit },
    21 = NotAList,
    22 = WriteTooCostly { 1 = limit },
    23 = TooManyRangeDeletes { 1 = limit },
    24 = RequestIdReused,
    25 = TooManyRequestIds { 1 = limit },
    26 = ResponseTooLarge { 1 = limit },
    27 = StaleTimestamp { 1 = stored_ms },
    28 = TimestampInFuture { 1 = now_ms },
    29 = TooManyTombstones { 1 = limit },
});

/// What ends a command before it is done.
#[derive(Debug)]
pub(super) enum ApplyError {
    /// It is refused: it has changed nothing, and its proposer is told.
    Refused(Refusal),
    /// Rows could not be read: the member must restart.
    Store(StoreError),
}

impl From<Refusal> for ApplyError {
    fn from(refusal: Refusal) -> Self {
        ApplyError::Refused(refusal)
    }
}

impl From<StoreError> for ApplyError {
    fn from(error: StoreError) -> Self {
        ApplyError::Store(error)
    }
}
