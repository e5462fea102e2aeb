//! What the load may ask, and what each operation needs and stores.

use super::{BATCH_SIZE, KEY_BYTES, VALUE_BYTES};

/// Elements of all lists of one length together.
const TOTAL_ELEMENTS: usize = 1_000_000;

/// What the load asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Operation {
    /// Durable writes.
    Puts,
    /// Linearizable reads.
    Gets,
    /// Reads of what the asked member has (etcd: `serializable`).
    Any,
    /// `consistency=leader`.
    Leader,
    /// Writes with `ack=all`.
    PutsEverywhere,
    /// [`BATCH_SIZE`] durable writes in one request, all or none (etcd: a transaction).
    Batches,
    /// Changes of records that exist.
    Updates,
    /// One more on a counter.
    Counts,
    /// Lists of 10 elements: one is added at the tail, then one taken at the head.
    #[value(name = "lists-of-10")]
    ListsOf10,
    /// Lists of 1,000 elements.
    #[value(name = "lists-of-1000")]
    ListsOf1000,
    /// Lists of almost 100,000 elements, the most that a list may have.
    #[value(name = "lists-of-100000")]
    ListsOf100000,
    /// Deletions of records that exist, each once.
    Deletes,
}

impl Operation {
    /// Each that has a price of its own, for one table.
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

    /// As in tables.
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

    /// Whether it writes.
    pub fn is_write(self) -> bool {
        !matches!(self, Operation::Gets | Operation::Any | Operation::Leader)
    }

    /// Whether etcd is asked for the like.
    pub fn supported_by_etcd(self) -> bool {
        matches!(self, Operation::Puts | Operation::Gets | Operation::Any | Operation::Batches)
    }

    /// Whether the records must be there before, or it would be measured on absent ones. Those that are deleted are written for each run.
    pub fn needs_records(self) -> bool {
        !self.is_write() || self == Operation::Updates
    }

    /// How many elements its lists have.
    pub fn list_len(self) -> Option<usize> {
        match self {
            Operation::ListsOf10 => Some(10),
            Operation::ListsOf1000 => Some(1_000),
            // A push and the pop that goes with it meet different lists: room for those that grow for a while.
            Operation::ListsOf100000 => Some(99_000),
            _ => None,
        }
    }

    /// On how many records it is measured, where others have so many keys: long lists are few.
    pub fn record_count(self, keys: usize) -> usize {
        self.list_len().map_or(keys, |elements| keys.min(TOTAL_ELEMENTS / elements))
    }

    /// Bytes of key and value that a request stores; none where that is not what it costs.
    pub fn stored_bytes(self) -> Option<usize> {
        match self {
            Operation::Puts | Operation::PutsEverywhere | Operation::Updates => Some(KEY_BYTES + VALUE_BYTES),
            Operation::Batches => Some(BATCH_SIZE * (KEY_BYTES + VALUE_BYTES)),
            _ => None,
        }
    }

    /// What its keys begin with: a counter is no list, and neither is a value.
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
