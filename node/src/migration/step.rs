//! Progress steps of a migration.

/// The steps, in order. Each is reported once it is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationStep {
    /// The directory has format 1, or an unfinished migration.
    Started,
    /// The old data is intact, and the disk has space for the new data.
    Checked,
    /// The new rows are written and verified.
    RowsWritten,
    /// The new log is written.
    LogWritten,
    /// The new rows are the current ones.
    Committed,
    /// The old log is moved out of `raft/`.
    OldLogMoved,
    /// The new log is in `raft/`.
    NewLogInstalled,
}
