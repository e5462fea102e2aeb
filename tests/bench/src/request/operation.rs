//! The operations that can be benchmarked, with the data that each needs and stores.

pub const VALUE_BYTES: usize = 256;
/// A key is one letter and seven digits.
pub const KEY_BYTES: usize = 8;
/// Number of puts per batch.
pub const BATCH_SIZE: usize = 100;
/// Number of puts per batch of a load that fills a store.
pub const LARGE_BATCH_SIZE: usize = 500;
/// Maximum total number of elements in all lists of one length.
const TOTAL_ELEMENTS: usize = 1_000_000;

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
    /// Updates of existing records.
    Updates,
    /// Counter increments.
    Counts,
    /// Lists of 10 elements: a push at the tail, then a pop at the head.
    #[value(name = "lists-of-10")]
    ListsOf10,
    /// Lists of 1,000 elements.
    #[value(name = "lists-of-1000")]
    ListsOf1000,
    /// Lists of almost 100,000 elements, the maximum length.
    #[value(name = "lists-of-100000")]
    ListsOf100000,
    /// Deletes of existing records, once per record.
    Deletes,
}

impl Operation {
    /// Operations in the table of per-operation costs.
    pub const COST_TABLE: [Operation; 9] = [
        Operation::Gets,
        Operation::Puts,
        Operation::Updates,
        Operation::Counts,
        Operation::ListsOf10,
        Operation::ListsOf1000,
        Operation::ListsOf100000,
        Operation::Batches,
        Operation::Deletes,
    ];

    /// Returns the label used in tables.
    pub fn title(self) -> &'static str {
        match self {
            Operation::Puts => "put",
            Operation::Gets => "get, linearizable",
            Operation::Any => "get, `consistency=any`",
            Operation::Leader => "get, `consistency=leader`",
            Operation::PutsEverywhere => "put, `ack=all`",
            Operation::Batches => "batch of 100 puts",
            Operation::Updates => "update (PATCH)",
            Operation::Counts => "count (POST /counters)",
            Operation::ListsOf10 => "push or pop, list of 10",
            Operation::ListsOf1000 => "push or pop, list of 1,000",
            Operation::ListsOf100000 => "push or pop, list of 99,000",
            Operation::Deletes => "delete",
        }
    }

    pub fn is_write(self) -> bool {
        !matches!(self, Operation::Gets | Operation::Any | Operation::Leader)
    }

    /// Returns whether the records must be written in advance. Deletes are excluded, because their records are written before each run.
    pub fn needs_records(self) -> bool {
        !self.is_write() || self == Operation::Updates
    }

    pub fn list_len(self) -> Option<usize> {
        match self {
            Operation::ListsOf10 => Some(10),
            Operation::ListsOf1000 => Some(1_000),
            // A push and its pop go to different lists, so leave headroom for lists that grow temporarily.
            Operation::ListsOf100000 => Some(99_000),
            _ => None,
        }
    }

    /// Returns the number of records to use: `keys`, or fewer for long lists.
    pub fn record_count(self, keys: usize) -> usize {
        self.list_len().map_or(keys, |elements| keys.min(TOTAL_ELEMENTS / elements))
    }

    /// Returns the bytes of keys and values that one request stores, or `None` if write amplification is not meaningful.
    pub fn stored_bytes(self) -> Option<usize> {
        match self {
            Operation::Puts | Operation::PutsEverywhere | Operation::Updates => Some(KEY_BYTES + VALUE_BYTES),
            Operation::Batches => Some(BATCH_SIZE * (KEY_BYTES + VALUE_BYTES)),
            _ => None,
        }
    }

    /// Keeps counters, lists and plain values under separate keys.
    pub(super) fn key_prefix(self) -> char {
        match self {
            Operation::Counts => 'c',
            Operation::ListsOf10 => 's',
            Operation::ListsOf1000 => 'm',
            Operation::ListsOf100000 => 'l',
            _ => 'k',
        }
    }
}
