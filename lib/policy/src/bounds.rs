//! The defaults and bounds that other code needs by name. All others are only in [`LIMITS`](crate::LIMITS).

/// Default key length limit, in Unicode scalar values.
pub const KEY_LENGTH_DEFAULT: u32 = 512;
/// Maximum key length in UTF-8 bytes, unless the tenant's limit is higher.
pub const KEY_LENGTH_MAX: u32 = 2_048;
/// Highest key length limit.
pub const LONG_KEY_LENGTH_MAX: u32 = 8_192;
/// Returns the limit on the UTF-8 bytes of a key, for a limit on its scalar values.
pub fn key_bytes(max_key_length: u32) -> u32 {
    max_key_length.clamp(KEY_LENGTH_MAX, LONG_KEY_LENGTH_MAX)
}
/// Default value size limit in bytes.
pub const VALUE_SIZE_DEFAULT: u64 = 1 << 20;
/// Maximum value size in bytes.
pub const VALUE_SIZE_MAX: u64 = 8 << 20;
/// Maximum metadata of a key in bytes.
pub const METADATA_SIZE_MAX: u64 = 8 << 10;
/// Maximum number of elements in a list.
pub const LIST_LENGTH_MAX: u64 = 100_000;
/// Default limit on the elements in a list.
pub const LIST_LENGTH_DEFAULT: u64 = 10_000;
/// Default limit on the operations and conditions in a batch. Also the limit on the keys in a multi-key read.
pub const BATCH_OPERATIONS: usize = 1_000;
/// Maximum number of operations in a batch.
pub const BATCH_OPERATIONS_MAX: usize = 10_000;
/// Default limit on the total size of a batch's values, in bytes.
pub const BATCH_BYTES: u64 = 4 << 20;
/// Maximum total size of a batch's values in bytes.
pub const BATCH_BYTES_MAX: u64 = 16 << 20;
/// Maximum requests per second, and maximum burst.
pub const REQUESTS_MAX: u64 = 1_000_000;
/// Minimum TTL in milliseconds.
pub const TTL_MIN_MS: u64 = 1_000;
/// Maximum TTL in milliseconds: ten years of 365 days.
pub const TTL_MAX_MS: u64 = 10 * 365 * 24 * 3_600_000;
