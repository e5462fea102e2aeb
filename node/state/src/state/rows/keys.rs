//! The key layout of every keyspace. Integers are big-endian and tenant ids have a fixed width, so nothing needs escaping and bytewise
//! order is scan order.
//!
//! ```text
//! keyspace  key                                        value (starts with a format byte, unless marked raw)
//! meta      "format"                                   raw: u64
//!           "applied"                                  term and index of the last applied entry
//!           "membership"                               entry id, then the membership as `raft` encodes it
//!           "rev"                                      last revision
//!           "clock"                                    time of the last entry, Unix milliseconds
//!           "next_tenant"                              next tenant id
//!           "ttl_cursor"                               raw: a key of keyspace ttl that no row precedes
//!           "ttl_counted"                              raw: a key of keyspace ttl; rows before it are counted as expired. Present only
//!                                                      while uncounted expired rows remain
//!           "level"                                    feature level; absent at the first level
//!           "settings"                                 settings and their revision
//!           "tokens"                                   join tokens: number, member, expiry
//!           "digest"                                   sum of the row hashes of tenants, records, requests, tombstones and accounts
//! tenants   'c' tenant:u32                             name, state, configuration
//!           'g' tenant:u32                             raw: reap cursor of a deleted tenant. A key of keyspace records that no row
//!                                                      precedes, or tenant, 0xff and a request id once only requests remain
//!           'n' tenant:u32                             settings of a standby's stage
//!           'r' tenant:u32 revision:u64                pending range delete
//!           's' tenant:u32                             staged transfer
//!           't' revision:u64                           committed transfer
//!           'w' number:u64                             note of a restore
//! usage     tenant:u32                                 bytes and rows, including expired records that have not been swept
//! records   tenant:u32 key:UTF-8                       record header: everything except a value above 1 KiB
//! ttl       expires_ms:u64 tenant:u32 key:UTF-8        revision of the record
//! values    tenant:u32 key:UTF-8                       raw: a value above 1 KiB
//! elements  'd' clock:u64 tenant:u32 list:u64          list deleted at this time: its first row index and exclusive end
//!           'e' tenant:u32 list:u64 index:u64          raw: list elements as comma-separated JSON strings
//!           'o' tenant:u32 id:u64                      number of headers that own this paged collection
//!           'u' tenant:u32 id:u64                      paged collection without an owner: the page at which reaping resumes
//! requests  'e' expires_ms:u64 tenant:u32 request:u128 empty: expiry index of idempotency records
//!           'r' tenant:u32 request:u128                idempotency record: expiry, request hash and response
//! tombstones
//!           'k' tenant:u32 key:UTF-8                   timestamp of a removed record, and creation time of the tombstone
//!           'w' tenant:u32 since_ms:u64 key:UTF-8      empty: index of a tenant's tombstones by age
//! accounts  see `accounts::keys`
//! ```

use std::ops::Bound;

use crate::{
    state::tenants::TenantId,
    storage::{self, KeyRange, Keyspace, StoreError},
};

/// `meta`: the format version of all rows.
pub const FORMAT: &[u8] = storage::FORMAT_KEY;
/// `meta`: the last applied entry.
pub const APPLIED: &[u8] = b"applied";
/// `meta`: the last applied membership.
pub const MEMBERSHIP: &[u8] = b"membership";
/// `meta`: the last revision.
pub const REVISION: &[u8] = b"rev";
/// `meta`: the time of the last entry.
pub const CLOCK: &[u8] = b"clock";
/// `meta`: the next tenant id.
pub const NEXT_TENANT: &[u8] = b"next_tenant";
/// `meta`: the key at which the sweep resumes. Without it, each sweep would scan the LSM tombstones left by all earlier sweeps.
pub const TTL_CURSOR: &[u8] = b"ttl_cursor";
/// `meta`: the key up to which expired rows are counted. Absent when all are counted.
pub const TTL_COUNTED: &[u8] = b"ttl_counted";
/// `meta`: the feature level of the group.
pub const LEVEL: &[u8] = b"level";
/// `meta`: the shard's settings.
pub const SETTINGS: &[u8] = b"settings";
/// `meta`: the used join tokens and their members.
pub const TOKENS: &[u8] = b"tokens";
/// `meta`: the row digest.
pub const DIGEST: &[u8] = b"digest";
/// `meta`: the time of the last correction of the digest.
pub const DIGEST_CORRECTED: &[u8] = b"digest_corrected";
/// `meta`: the last revision before each rebuild.
pub const REBUILDS: &[u8] = b"rebuilds";
/// `meta`: the long write that is in progress.
pub const LONG_WRITE: &[u8] = b"long_write";

const TENANT_CONFIG: u8 = b'c';
const TENANT_TOMBSTONE: u8 = b'g';
const STAGED_SETTINGS: u8 = b'n';
const RANGE_DELETE: u8 = b'r';
const STAGED_TRANSFER: u8 = b's';
const COMMITTED_TRANSFER: u8 = b't';
const RESTORE_NOTE: u8 = b'w';

/// `tenants`: a tenant's configuration.
pub fn tenant_config(tenant: TenantId) -> Vec<u8> {
    tagged(TENANT_CONFIG, tenant)
}

/// `tenants`: a deleted tenant that still has rows.
pub fn tenant_tombstone(tenant: TenantId) -> Vec<u8> {
    tagged(TENANT_TOMBSTONE, tenant)
}

/// `tenants`: a pending range delete, identified by its revision.
pub fn range_delete(tenant: TenantId, revision: u64) -> Vec<u8> {
    [tagged(RANGE_DELETE, tenant).as_slice(), &revision.to_be_bytes()].concat()
}

/// `tenants`: a staged transfer.
pub fn staged_transfer(storage_id: TenantId) -> Vec<u8> {
    tagged(STAGED_TRANSFER, storage_id)
}

/// `tenants`: the settings of a standby's stage.
pub fn staged_settings(storage_id: TenantId) -> Vec<u8> {
    tagged(STAGED_SETTINGS, storage_id)
}

/// `tenants`: a committed transfer, ordered by the revision of its commit.
pub fn committed_transfer(revision: u64) -> Vec<u8> {
    [[COMMITTED_TRANSFER].as_slice(), &revision.to_be_bytes()].concat()
}

/// `tenants`: a note of a restore, ordered by age.
pub fn restore_note(number: u64) -> Vec<u8> {
    [[RESTORE_NOTE].as_slice(), &number.to_be_bytes()].concat()
}

pub(crate) fn tagged(tag: u8, tenant: TenantId) -> Vec<u8> {
    [&[tag], tenant.0.to_be_bytes().as_slice()].concat()
}

/// A parsed key of keyspace `tenants`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TenantRow {
    Config(TenantId),
    /// A deleted tenant.
    Tombstone(TenantId),
    Range(TenantId),
    /// A staged transfer, with its storage id.
    Staged(TenantId),
    StagedSettings(TenantId),
    /// A committed transfer, with the revision of its commit.
    Committed(u64),
    /// A note of a restore, with its number.
    Note(u64),
}

/// Converts a parse failure into a corruption error.
pub(crate) fn or_damaged<T>(keyspace: Keyspace, parsed: Option<T>) -> Result<T, StoreError> {
    parsed.ok_or_else(|| StoreError::damaged(keyspace, "unknown key"))
}

pub(crate) fn tenant_id(key: &[u8]) -> Option<TenantId> {
    Some(TenantId(u32::from_be_bytes(key.try_into().ok()?)))
}

/// Parses any key of keyspace `tenants`. The revision of a range delete is omitted, because the row has it too.
pub fn parse_tenant(key: &[u8]) -> Result<TenantRow, StoreError> {
    let row = match key.split_first() {
        Some((&TENANT_CONFIG, id)) => tenant_id(id).map(TenantRow::Config),
        Some((&TENANT_TOMBSTONE, id)) => tenant_id(id).map(TenantRow::Tombstone),
        Some((&STAGED_TRANSFER, id)) => tenant_id(id).map(TenantRow::Staged),
        Some((&STAGED_SETTINGS, id)) => tenant_id(id).map(TenantRow::StagedSettings),
        Some((&COMMITTED_TRANSFER, revision)) => revision.try_into().ok().map(u64::from_be_bytes).map(TenantRow::Committed),
        Some((&RESTORE_NOTE, number)) => number.try_into().ok().map(u64::from_be_bytes).map(TenantRow::Note),
        Some((&RANGE_DELETE, rest)) => {
            let (id, _revision) = rest.split_at_checked(4).filter(|(_, revision)| revision.len() == 8).unzip();
            id.and_then(tenant_id).map(TenantRow::Range)
        }
        _ => None,
    };
    or_damaged(Keyspace::Tenants, row)
}

/// `usage`: a tenant's counters.
pub fn usage(tenant: TenantId) -> Vec<u8> {
    tenant.0.to_be_bytes().to_vec()
}

/// Parses a key built by [`usage`].
pub fn parse_usage(key: &[u8]) -> Result<TenantId, StoreError> {
    or_damaged(Keyspace::Usage, tenant_id(key))
}

/// `records`: a record.
pub fn record(tenant: TenantId, key: &str) -> Vec<u8> {
    [tenant.0.to_be_bytes().as_slice(), key.as_bytes()].concat()
}

/// Like [`record`], but reuses `buffer`.
pub fn record_into(buffer: &mut Vec<u8>, tenant: TenantId, key: &str) {
    buffer.clear();
    buffer.extend_from_slice(&tenant.0.to_be_bytes());
    buffer.extend_from_slice(key.as_bytes());
}

/// Parses a key built by [`record`].
pub fn parse_record(key: &[u8]) -> Result<(TenantId, &str), StoreError> {
    or_damaged(Keyspace::Records, tenant_and_key(key))
}

fn tenant_and_key(key: &[u8]) -> Option<(TenantId, &str)> {
    let (id, key) = key.split_first_chunk::<4>()?;
    Some((TenantId(u32::from_be_bytes(*id)), std::str::from_utf8(key).ok()?))
}

/// `records`: a tenant's rows starting at `from`, which is a full key of this keyspace.
pub fn records_of(tenant: TenantId, from: Vec<u8>) -> KeyRange {
    KeyRange {
        start: Bound::Included(from),
        end: tenant_end(tenant),
    }
}

/// `records`: a tenant's rows with `prefix`, starting at `from`, which must have the same prefix.
pub fn records_with_prefix(tenant: TenantId, prefix: &str, from: &str) -> KeyRange {
    let end = prefix_end(prefix.as_bytes());
    KeyRange {
        start: Bound::Included(record(tenant, from)),
        end: end.map_or_else(
            || tenant_end(tenant),
            |end| Bound::Excluded([tenant.0.to_be_bytes().as_slice(), &end].concat()),
        ),
    }
}

/// `records`: the end of a tenant's rows.
pub fn tenant_end(tenant: TenantId) -> Bound<Vec<u8>> {
    tenant
        .0
        .checked_add(1)
        .map_or(Bound::Unbounded, |next| Bound::Excluded(next.to_be_bytes().to_vec()))
}

/// `ttl`: the expiry index row of a record.
pub fn ttl(expires_at_ms: u64, tenant: TenantId, key: &str) -> Vec<u8> {
    [expires_at_ms.to_be_bytes().as_slice(), &tenant.0.to_be_bytes(), key.as_bytes()].concat()
}

/// Parses a key built by [`ttl`].
pub fn parse_ttl(key: &[u8]) -> Result<(u64, TenantId, &str), StoreError> {
    let parsed = key.split_first_chunk::<8>().and_then(|(expires, rest)| {
        let (tenant, key) = tenant_and_key(rest)?;
        Some((u64::from_be_bytes(*expires), tenant, key))
    });
    or_damaged(Keyspace::Ttl, parsed)
}

/// `ttl`: the lower bound of the rows that expire after `time_ms`.
pub fn ttl_end(time_ms: u64) -> Vec<u8> {
    time_ms.saturating_add(1).to_be_bytes().to_vec()
}

/// `ttl`: the rows starting at `from` that expire at or before `time_ms`. The upper bound matters: finding the next live row could mean
/// scanning the LSM tombstones of every record that was refreshed or deleted before it expired.
pub fn ttl_until(from: Vec<u8>, time_ms: u64) -> KeyRange {
    KeyRange {
        start: Bound::Included(from),
        end: Bound::Excluded(ttl_end(time_ms)),
    }
}

const DELETED_LIST: u8 = b'd';
const ELEMENTS: u8 = b'e';

/// `elements`: one row of a list.
pub fn elements(tenant: TenantId, list: u64, index: u64) -> Vec<u8> {
    [
        &[ELEMENTS],
        tenant.0.to_be_bytes().as_slice(),
        &list.to_be_bytes(),
        &index.to_be_bytes(),
    ]
    .concat()
}

/// `elements`: the rows `first..end` of a list.
pub fn elements_between(tenant: TenantId, list: u64, first: u64, end: u64) -> KeyRange {
    KeyRange {
        start: Bound::Included(elements(tenant, list, first)),
        end: Bound::Excluded(elements(tenant, list, end)),
    }
}

/// Parses the row index from a key built by [`elements`].
pub fn parse_element_index(key: &[u8]) -> Result<u64, StoreError> {
    let index = key.last_chunk::<8>().filter(|_| key.first() == Some(&ELEMENTS));
    or_damaged(Keyspace::Elements, index.map(|index| u64::from_be_bytes(*index)))
}

/// `elements`: a deleted list that awaits reaping. Ordered by deletion time, so that no LSM tombstones follow the reap cursor.
pub fn deleted_list(clock_ms: u64, tenant: TenantId, list: u64) -> Vec<u8> {
    [
        &[DELETED_LIST],
        clock_ms.to_be_bytes().as_slice(),
        &tenant.0.to_be_bytes(),
        &list.to_be_bytes(),
    ]
    .concat()
}

/// `elements`: the lists deleted at or after `from_ms`.
pub fn deleted_lists(from_ms: u64) -> KeyRange {
    KeyRange {
        start: Bound::Included([&[DELETED_LIST], from_ms.to_be_bytes().as_slice()].concat()),
        end: Bound::Excluded(vec![DELETED_LIST + 1]),
    }
}

/// Parses a key built by [`deleted_list`].
pub fn parse_deleted_list(key: &[u8]) -> Result<(u64, TenantId, u64), StoreError> {
    let parsed = || {
        let (clock, rest) = key.strip_prefix(&[DELETED_LIST])?.split_first_chunk::<8>()?;
        let (tenant, list) = rest.split_first_chunk::<4>()?;
        let list = u64::from_be_bytes(list.try_into().ok()?);
        Some((u64::from_be_bytes(*clock), TenantId(u32::from_be_bytes(*tenant)), list))
    };
    or_damaged(Keyspace::Elements, parsed())
}

const OWNERS: u8 = b'o';
const UNOWNED: u8 = b'u';

/// `elements`: the number of owners of a paged collection.
pub fn owners(tenant: TenantId, id: u64) -> Vec<u8> {
    [tagged(OWNERS, tenant).as_slice(), &id.to_be_bytes()].concat()
}

/// `elements`: a paged collection that awaits reaping.
pub fn unowned(tenant: TenantId, id: u64) -> Vec<u8> {
    [tagged(UNOWNED, tenant).as_slice(), &id.to_be_bytes()].concat()
}

/// `elements`: the unowned collections of all tenants.
pub fn all_unowned() -> KeyRange {
    KeyRange {
        start: Bound::Included(vec![UNOWNED]),
        end: Bound::Excluded(vec![UNOWNED + 1]),
    }
}

/// Parses a key built by [`unowned`].
pub fn parse_unowned(key: &[u8]) -> Result<(TenantId, u64), StoreError> {
    let parsed = || {
        let (tenant, id) = key.strip_prefix(&[UNOWNED])?.split_last_chunk::<8>()?;
        Some((tenant_id(tenant)?, u64::from_be_bytes(*id)))
    };
    or_damaged(Keyspace::Elements, parsed())
}

const REQUEST_EXPIRY: u8 = b'e';
const REQUEST: u8 = b'r';

/// `requests`: the combined size of both keys of an idempotency record.
pub const REQUEST_KEY_BYTES: u64 = (1 + 4 + 16) + (1 + 8 + 4 + 16);

/// `requests`: an idempotency record.
pub fn request(tenant: TenantId, request: u128) -> Vec<u8> {
    [tagged(REQUEST, tenant).as_slice(), &request.to_be_bytes()].concat()
}

/// `requests`: a tenant's idempotency records, starting at `from`.
pub fn requests_of(tenant: TenantId, from: u128) -> KeyRange {
    KeyRange {
        start: Bound::Included(request(tenant, from)),
        end: Bound::Included(request(tenant, u128::MAX)),
    }
}

/// Parses the request id from a key built by [`request`].
pub fn parse_request(key: &[u8]) -> Result<u128, StoreError> {
    let number = key.last_chunk::<16>().filter(|_| key.first() == Some(&REQUEST));
    or_damaged(Keyspace::Requests, number.map(|number| u128::from_be_bytes(*number)))
}

/// `requests`: the expiry index row of an idempotency record.
pub fn request_expiry(expires_ms: u64, tenant: TenantId, request: u128) -> Vec<u8> {
    [
        &[REQUEST_EXPIRY],
        expires_ms.to_be_bytes().as_slice(),
        &tenant.0.to_be_bytes(),
        &request.to_be_bytes(),
    ]
    .concat()
}

/// `requests`: the expiry index rows at or after `from_ms`.
pub fn request_expiries(from_ms: u64) -> KeyRange {
    KeyRange {
        start: Bound::Included([&[REQUEST_EXPIRY], from_ms.to_be_bytes().as_slice()].concat()),
        end: Bound::Excluded(vec![REQUEST_EXPIRY + 1]),
    }
}

/// Parses a key built by [`request_expiry`].
pub fn parse_request_expiry(key: &[u8]) -> Result<(u64, TenantId, u128), StoreError> {
    let parsed = || {
        let (expires, rest) = key.strip_prefix(&[REQUEST_EXPIRY])?.split_first_chunk::<8>()?;
        let (tenant, request) = rest.split_first_chunk::<4>()?;
        let request = u128::from_be_bytes(request.try_into().ok()?);
        Some((u64::from_be_bytes(*expires), TenantId(u32::from_be_bytes(*tenant)), request))
    };
    or_damaged(Keyspace::Requests, parsed())
}

/// This byte never occurs in UTF-8, so it sorts after every record key.
const AFTER_RECORDS: u8 = 0xff;

/// Builds the reap cursor of a deleted tenant whose records are all removed and whose requests remain from `request` on.
pub fn tombstone_at_request(tenant: TenantId, request: u128) -> Vec<u8> {
    [&tenant.0.to_be_bytes(), [AFTER_RECORDS].as_slice(), &request.to_be_bytes()].concat()
}

/// Parses a cursor built by [`tombstone_at_request`]. Returns `None` if the cursor still points at a record.
pub fn request_of_tombstone(from: &[u8]) -> Option<u128> {
    let request = from.get(4..)?.strip_prefix(&[AFTER_RECORDS])?;
    Some(u128::from_be_bytes(request.try_into().ok()?))
}

const TOMBSTONE: u8 = b'k';
const TOMBSTONE_BY_AGE: u8 = b'w';

/// `tombstones`: the tombstone of a key.
pub fn tombstone(tenant: TenantId, key: &str) -> Vec<u8> {
    [tagged(TOMBSTONE, tenant).as_slice(), key.as_bytes()].concat()
}

/// `tombstones`: a tenant's tombstones, starting at the key `from`.
pub fn tombstones_of(tenant: TenantId, from: &str) -> KeyRange {
    KeyRange {
        start: Bound::Included(tombstone(tenant, from)),
        end: prefix_end(&tagged(TOMBSTONE, tenant)).map_or(Bound::Unbounded, Bound::Excluded),
    }
}

/// Parses the record key from a key built by [`tombstone`].
pub fn parse_tombstone(row: &[u8]) -> Result<&str, StoreError> {
    let parsed = row.strip_prefix(&[TOMBSTONE]).and_then(tenant_and_key);
    or_damaged(Keyspace::Tombstones, parsed.map(|(_, key)| key))
}

/// `tombstones`: the index row of a tombstone, ordered by creation time.
pub fn tombstone_by_age(tenant: TenantId, since_ms: u64, key: &str) -> Vec<u8> {
    [tagged(TOMBSTONE_BY_AGE, tenant).as_slice(), &since_ms.to_be_bytes(), key.as_bytes()].concat()
}

/// `tombstones`: a tenant's index rows at or after `from_ms`, oldest first.
pub fn tombstones_from(tenant: TenantId, from_ms: u64) -> KeyRange {
    let end = prefix_end(&tagged(TOMBSTONE_BY_AGE, tenant));
    KeyRange {
        start: Bound::Included(tombstone_by_age(tenant, from_ms, "")),
        end: end.map_or(Bound::Unbounded, Bound::Excluded),
    }
}

/// Parses the creation time and the record key from a key built by [`tombstone_by_age`].
pub fn parse_tombstone_by_age(row: &[u8]) -> Result<(u64, &str), StoreError> {
    let parsed = || {
        let (_tenant, rest) = row.strip_prefix(&[TOMBSTONE_BY_AGE])?.split_first_chunk::<4>()?;
        let (since, key) = rest.split_first_chunk::<8>()?;
        Some((u64::from_be_bytes(*since), std::str::from_utf8(key).ok()?))
    };
    or_damaged(Keyspace::Tombstones, parsed())
}

/// Returns the exclusive upper bound of the keys that start with `prefix`, or `None` if there is no such bound.
pub fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte != 0xff)?;
    let (head, _) = prefix.split_at(last + 1);
    let mut end = head.to_vec();
    let byte = end.last_mut()?;
    *byte += 1;
    Some(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_round_trip_and_sort_correctly() {
        let a = TenantId(7);
        let b = TenantId(0x0100_0000);
        assert_eq!(parse_record(&record(a, "x/y")).unwrap(), (a, "x/y"));
        assert_eq!(parse_ttl(&ttl(9, b, "k")).unwrap(), (9, b, "k"));
        assert_eq!(parse_usage(&usage(b)).unwrap(), b);
        assert_eq!(parse_tenant(&tenant_config(a)).unwrap(), TenantRow::Config(a));
        assert_eq!(parse_tenant(&tenant_tombstone(b)).unwrap(), TenantRow::Tombstone(b));
        assert_eq!(parse_tenant(&range_delete(b, 9)).unwrap(), TenantRow::Range(b));
        assert!(matches!(parse_tenant(b"r1234"), Err(StoreError::Damaged { .. })));
        assert!(matches!(parse_tenant(b"x1234"), Err(StoreError::Damaged { .. })));
        assert_eq!(parse_element_index(&elements(a, 3, 5)).unwrap(), 5);
        assert_eq!(parse_deleted_list(&deleted_list(9, b, 3)).unwrap(), (9, b, 3));
        assert!(parse_element_index(&deleted_list(9, b, 3)).is_err() && parse_deleted_list(&elements(a, 3, 5)).is_err());
        assert!(deleted_list(u64::MAX, b, u64::MAX) < elements(a, 0, 0) && elements(a, 1, u64::MAX) < elements(a, 2, 0));
        assert_eq!(parse_request(&request(a, 3)).unwrap(), 3);
        assert_eq!(parse_request_expiry(&request_expiry(9, b, 3)).unwrap(), (9, b, 3));
        assert!(parse_request(&request_expiry(9, b, 3)).is_err() && parse_request_expiry(&request(a, 3)).is_err());
        assert_eq!((request(a, 0).len() + request_expiry(0, a, 0).len()) as u64, REQUEST_KEY_BYTES);
        assert_eq!(request_of_tombstone(&tombstone_at_request(a, 3)), Some(3));
        assert!(request_of_tombstone(&record(a, "\u{10ffff}")).is_none() && record(a, "\u{10ffff}") < tombstone_at_request(a, 0));
        assert!(record(a, "zzz") < record(b, "a"), "a tenant's keys are contiguous");
        assert_eq!(parse_tombstone_by_age(&tombstone_by_age(b, 9, "k")).unwrap(), (9, "k"));
        assert!(parse_tombstone_by_age(&tombstone(b, "a key that is long enough")).is_err());
        assert!(ttl(255, b, "z") < ttl(256, a, "a"), "rows sort by expiry, regardless of tenant");
        assert!(ttl(255, b, "z") < ttl_end(255) && ttl_end(255) < ttl(256, TenantId(0), "a"));
    }

    #[test]
    fn prefix_end_is_the_first_key_after_the_prefix() {
        assert_eq!(prefix_end(b"ab"), Some(b"ac".to_vec()));
        assert_eq!(prefix_end(&[1, 0xff, 0xff]), Some(vec![2]));
        assert_eq!(prefix_end(&[0xff, 0xff]), None);
        assert_eq!(tenant_end(TenantId(u32::MAX)), Bound::Unbounded);
    }
}
