//! The reasons for refusing a command. Every member reaches the same decision, and the proposer receives it.

use crate::{
    state::{
        accounts::AccountRefusal,
        codec::numbered::choice,
        level::Level,
        rows::record::Kind,
        transfers::{MoveRefusal, TransferRefusal},
    },
    storage::StoreError,
};

/// The reason why a command was refused. A refused command changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The tenant does not exist, or was released or deleted.
    TenantUnknown,
    TenantSuspended,
    TenantReadOnly,
    /// The key exceeds the tenant's limit, in Unicode scalar values.
    KeyTooLong {
        limit: u32,
    },
    /// The value exceeds the tenant's limit, in bytes.
    ValueTooLarge {
        limit: u64,
    },
    /// The metadata exceeds the tenant's limit, in bytes.
    MetadataTooLarge {
        limit: u64,
    },
    /// The write would exceed the storage quota. All sizes are in bytes.
    StorageQuotaExceeded {
        limit: u64,
        /// Usage before the write.
        used: u64,
        /// Usage if the write were applied.
        required: u64,
        /// Expired or range-deleted records still count against the quota. Retry once they have been removed.
        sweep_pending: bool,
    },
    /// The write would exceed the key quota. Records that have been counted as expired do not count.
    KeyCountExceeded {
        limit: u64,
        /// Expired or range-deleted records may still be counted. Retry once they have been removed.
        sweep_pending: bool,
    },
    /// The TTL exceeds the tenant's maximum, or is "never" although there is a maximum.
    TtlAboveMaximum {
        limit_ms: u64,
    },
    /// The TTL is under one second, or the expiry time has passed.
    TtlTooShort,
    PreconditionFailed {
        /// The record's revision, or 0 if it is absent.
        current: u64,
    },
    /// The name belongs to another Tenant object.
    TenantNameTaken {
        /// `<namespace>/<name>` of the holder.
        owner: String,
    },
    /// A generation is lower than the stored one.
    StaleGeneration {
        /// `generation`, `clusterGeneration` or `credentialGeneration`.
        field: String,
        stored: u64,
    },
    /// The uid differs from the stored one.
    UidMismatch,
    /// The record to change does not exist.
    KeyNotFound,
    /// The operation does not apply to the record's kind.
    KindMismatch {
        found: Kind,
    },
    /// The counter would leave its bounds.
    OutOfBounds {
        /// The current value.
        value: i64,
    },
    /// The list would exceed the tenant's length limit.
    ListTooLong {
        limit: u64,
    },
    /// The value is not an array of strings.
    NotAList,
    /// The write pops, reads, rewrites or evicts more than one write may.
    WriteTooCostly {
        /// In bytes, elements or records, depending on the limit that was exceeded.
        limit: u64,
    },
    /// The write has too many checks and operations.
    TooManyOperations {
        limit: u64,
    },
    /// The feature level can only be raised by one.
    LevelSkipped {
        /// The current level.
        level: Level,
    },
    /// The tenant has too many pending range deletes.
    TooManyRangeDeletes {
        limit: u64,
    },
    /// The idempotency key was already used for a different request.
    RequestIdReused,
    /// The tenant's idempotency records have reached their size limit.
    TooManyRequestIds {
        /// In bytes.
        limit: u64,
    },
    /// The response is too large for an idempotency record.
    ResponseTooLarge {
        /// In bytes.
        limit: u64,
    },
    /// A request with the same idempotency key and a higher sequence was applied.
    SequenceOutdated {
        latest: u64,
    },
    /// The request was applied before, but its response was too large for its slot.
    ResponseDropped,
    /// The stored record or tombstone has a later timestamp.
    StaleTimestamp {
        /// Unix milliseconds.
        stored_ms: u64,
    },
    /// The client's timestamp is too far in the future.
    TimestampInFuture {
        /// Shard time, in Unix milliseconds.
        now_ms: u64,
    },
    /// The tenant's tombstones have reached their size limit, and the oldest must be reaped first.
    TooManyTombstones {
        /// In bytes.
        limit: u64,
    },
    /// An account command was refused.
    Account(AccountRefusal),
    /// A restore has replaced the tenant's records since the write was admitted. It must be admitted again.
    TenantRestored,
    /// A step of a transfer was refused.
    Transfer(TransferRefusal),
    /// A move has frozen the tenant, taken it to another shard, or reserved its name.
    TenantMoving,
    /// A long write of the tenant is in progress. For a step of a long write: another one is, or its own has ended.
    TenantLocked,
    /// A page of the collection is missing or malformed.
    DamagedCollection,
    /// The write changes too many pages of existing collections.
    TooManyPages {
        limit: u64,
    },
    /// The write pushes or pops, and earlier writes have read as much as their entry may. The leader proposes it again.
    EntryFull,
}

impl Refusal {
    /// Whether a quota was exceeded, which eviction can resolve for a cache.
    pub fn is_quota(&self) -> bool {
        matches!(self, Refusal::StorageQuotaExceeded { .. } | Refusal::KeyCountExceeded { .. })
    }

    /// Whether the write may succeed once the tenant's expired and range-deleted records have been removed.
    pub fn waits_for_sweep(&self) -> bool {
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
    30 = Account(refusal),
    31 = TenantRestored,
    32 = Transfer(refusal),
    33 = TenantMoving,
    34 = DamagedCollection,
    35 = TooManyPages { 1 = limit },
    36 = TenantLocked,
    37 = SequenceOutdated { 1 = latest },
    38 = ResponseDropped,
    39 = EntryFull,
});

/// An error that aborts a command.
#[derive(Debug)]
pub enum ApplyError {
    /// The command changed nothing, and the proposer receives the refusal.
    Refused(Refusal),
    /// Rows could not be read, so the member must restart.
    Store(StoreError),
}

impl From<Refusal> for ApplyError {
    fn from(refusal: Refusal) -> Self {
        ApplyError::Refused(refusal)
    }
}

impl From<AccountRefusal> for ApplyError {
    fn from(refusal: AccountRefusal) -> Self {
        ApplyError::Refused(Refusal::Account(refusal))
    }
}

impl From<TransferRefusal> for ApplyError {
    fn from(refusal: TransferRefusal) -> Self {
        ApplyError::Refused(Refusal::Transfer(refusal))
    }
}

impl From<MoveRefusal> for ApplyError {
    fn from(refusal: MoveRefusal) -> Self {
        TransferRefusal::Move(refusal).into()
    }
}

impl From<StoreError> for ApplyError {
    fn from(error: StoreError) -> Self {
        ApplyError::Store(error)
    }
}
