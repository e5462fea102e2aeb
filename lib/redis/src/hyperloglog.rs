//! A HyperLogLog in the string format of Redis.
//!
//! | bytes | content |
//! |---|---|
//! | 0 to 3 | `HYLL` |
//! | 4 | the encoding: 0 for [`dense`], 1 for [`sparse`] |
//! | 5 to 7 | unused |
//! | 8 to 15 | a cached count in little-endian order, which is stale if its highest bit is set |
//! | from 16 | the registers |

mod dense;
mod estimate;
mod sparse;

pub(crate) use self::estimate::estimate;
use kvfleet_collections::Error;

/// The low bits of a hash, which select the register.
const INDEX_BITS: u32 = 14;
pub(crate) const REGISTERS: usize = 1 << INDEX_BITS;
const HASH_SEED: u64 = 0xadc8_3b19;
const HEADER_BYTES: usize = 16;
/// In the last byte of the header.
const STALE: u8 = 0x80;
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
/// The default of `hll-sparse-max-bytes` in Redis. It includes the header.
const MAX_SPARSE_BYTES: usize = 3_000;

pub(crate) type Registers = [u8; REGISTERS];

pub(crate) struct HyperLogLog {
    header: [u8; HEADER_BYTES],
    body: Vec<u8>,
}

impl Default for HyperLogLog {
    fn default() -> Self {
        HyperLogLog {
            header: *b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\0",
            body: sparse::zeros(REGISTERS),
        }
    }
}

impl HyperLogLog {
    /// Sparse registers are checked only when they are used.
    pub(crate) fn decode(string: &[u8]) -> Result<Self, Error> {
        match string.split_first_chunk::<HEADER_BYTES>() {
            Some((&header @ [b'H', b'Y', b'L', b'L', encoding, ..], body)) if encoding == SPARSE || is_dense(string) => Ok(HyperLogLog {
                header,
                body: body.to_vec(),
            }),
            _ => Err(Error::Reply("WRONGTYPE Key is not a valid HyperLogLog string value.".to_owned())),
        }
    }

    /// Marks the cached count as stale.
    pub(crate) fn encode(mut self) -> Vec<u8> {
        self.header[15] |= STALE;
        [self.header.as_slice(), &self.body].concat()
    }

    pub(crate) fn encoded_len(&self) -> usize {
        HEADER_BYTES + self.body.len()
    }

    pub(crate) fn cached_count(&self) -> Option<i64> {
        Some(i64::from_le_bytes(*self.header.last_chunk()?)).filter(|count| *count >= 0)
    }

    pub(crate) fn is_dense(&self) -> bool {
        self.header[4] == DENSE
    }

    /// Returns whether a register has changed.
    pub(crate) fn add(&mut self, element: &[u8]) -> Result<bool, Error> {
        let (index, value) = register(element);
        self.raise(index, value)
    }

    /// Sets a register to `value` if it is lower, and returns whether it was.
    pub(crate) fn raise(&mut self, index: usize, value: u8) -> Result<bool, Error> {
        if !self.is_dense() {
            match sparse::raise(&mut self.body, index, value, MAX_SPARSE_BYTES - HEADER_BYTES).ok_or_else(corrupted)? {
                sparse::Outcome::Unchanged => return Ok(false),
                sparse::Outcome::Raised => return Ok(true),
                sparse::Outcome::DoesNotFit => self.make_dense()?,
            }
        }
        dense::raise(&mut self.body, index, value).ok_or_else(corrupted)
    }

    pub(crate) fn make_dense(&mut self) -> Result<(), Error> {
        let mut registers = [0; REGISTERS];
        self.merge_into(&mut registers)?;
        self.body = dense::encode(&registers);
        self.header[4] = DENSE;
        Ok(())
    }

    /// Raises each register of `union` to the value that it has here.
    pub(crate) fn merge_into(&self, union: &mut Registers) -> Result<(), Error> {
        if self.is_dense() {
            dense::merge_into(&self.body, union);
            return Ok(());
        }
        sparse::merge_into(&self.body, union).ok_or_else(corrupted)
    }
}

/// Returns the index of an element's register, and the value to which the element raises it.
fn register(element: &[u8]) -> (usize, u8) {
    let hash = murmur2::murmur64a(element, HASH_SEED);
    let zeros = (hash >> INDEX_BITS).trailing_zeros().min(u64::BITS - INDEX_BITS);
    (hash as usize % REGISTERS, zeros as u8 + 1)
}

/// Whether a string is a dense HyperLogLog. No change to it can fail, so it needs no copy.
pub(crate) fn is_dense(string: &[u8]) -> bool {
    matches!(string, [b'H', b'Y', b'L', b'L', DENSE, ..]) && string.len() == HEADER_BYTES + dense::bytes(REGISTERS)
}

/// Whether an element would change a dense string.
pub(crate) fn changes_dense(string: &[u8], element: &[u8]) -> bool {
    let (index, value) = register(element);
    string.get(HEADER_BYTES..).and_then(|body| dense::get(body, index)) < Some(value)
}

/// Adds an element to a dense string, and marks the cached count as stale.
pub(crate) fn add_to_dense(string: &mut [u8], element: &[u8]) {
    if let Some((header, body)) = string.split_first_chunk_mut::<HEADER_BYTES>() {
        let (index, value) = register(element);
        header[15] |= STALE;
        dense::raise(body, index, value);
    }
}

fn corrupted() -> Error {
    Error::Reply("INVALIDOBJ Corrupted HLL object detected".to_owned())
}
