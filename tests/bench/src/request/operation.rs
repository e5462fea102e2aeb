//! The operations that can be benchmarked, with the data that each needs and stores.

pub const VALUE_BYTES: usize = 256;
/// A key is one letter and seven digits.
pub const KEY_BYTES: usize = 8;
/// Number of puts per batch.
pub const BATCH_SIZE: usize = 100;
/// Number of puts per batch of a load that fills a store.
pub const LARGE_BATCH_SIZE: usize = 500;
/// Number of lists for pops, and of elements in each.
pub const LISTS: usize = 1_000;
pub const LIST_ELEMENTS: usize = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Operation {
    /// Durable writes.
    Puts,
    /// Linearizable reads.
    Gets,
    /// Reads from the local state of the member (etcd: `serializable`; Redis: `GET`).
    Any,
    /// Reads with `consistency=leader`.
    Leader,
    /// Writes with `ack=all`.
    PutsEverywhere,
    /// Atomic batches of 100 durable writes (etcd: a transaction).
    Batches,
    /// Pops at the head of lists, which start with a million elements in total.
    Pops,
}

impl Operation {
    /// Returns the label used in tables.
    pub fn title(self) -> &'static str {
        match self {
            Operation::Puts => "put",
            Operation::Gets => "get, linearizable",
            Operation::Any => "get, `consistency=any`",
            Operation::Leader => "get, `consistency=leader`",
            Operation::PutsEverywhere => "put, `ack=all`",
            Operation::Batches => "batch of 100 puts",
            Operation::Pops => "pop",
        }
    }

    pub fn is_write(self) -> bool {
        !matches!(self, Operation::Gets | Operation::Any | Operation::Leader)
    }

    /// Returns the number of records to use.
    pub fn record_count(self, keys: usize) -> usize {
        if self == Operation::Pops { LISTS } else { keys }
    }

    /// Returns the bytes of keys and values that one request stores, or `None` if write amplification is not meaningful.
    pub fn stored_bytes(self) -> Option<usize> {
        match self {
            Operation::Puts | Operation::PutsEverywhere => Some(KEY_BYTES + VALUE_BYTES),
            Operation::Batches => Some(BATCH_SIZE * (KEY_BYTES + VALUE_BYTES)),
            _ => None,
        }
    }

    /// Keeps lists and plain values under separate keys.
    pub(super) fn key_prefix(self) -> char {
        if self == Operation::Pops { 'l' } else { 'k' }
    }
}
