//! What a draft notes of the write under way. Absent: the rules (`victims`, `write_cost`).

/// Records that it may remove.
#[derive(Default)]
pub(super) struct Victims {
    pub(super) keys: Vec<String>,
    /// Those before it were looked at.
    pub(super) next: usize,
}

/// What it has cost so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct WriteCost {
    /// Bytes of headers and values.
    pub(super) written_bytes: u64,
    /// Bytes of elements that were read, also for what was refused.
    pub(super) read_bytes: u64,
    /// How often a record was looked at that may go, also for what was refused.
    pub(super) victims: usize,
    /// Elements that were to be taken off lists.
    pub(super) elements: u64,
    /// Bytes of those that were.
    pub(super) popped_bytes: u64,
}
