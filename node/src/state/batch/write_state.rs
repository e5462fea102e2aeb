//! Per-write state of a batch: eviction candidates and accumulated cost. `eviction` and `write_cost` implement the rules.

/// Records that the current write may evict.
#[derive(Default)]
pub(super) struct Victims {
    pub(super) keys: Vec<String>,
    /// Index of the next unused candidate.
    pub(super) next: usize,
}

/// The cost of the current write so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WriteCost {
    /// Bytes of headers and values written.
    pub(super) written_bytes: u64,
    /// Bytes of list elements read, including for refused operations.
    pub(super) read_bytes: u64,
    /// Eviction attempts, including for refused operations.
    pub(super) victims: usize,
    /// List elements requested by pops.
    pub(super) elements: u64,
    /// Bytes of the elements actually popped.
    pub(super) popped_bytes: u64,
}
