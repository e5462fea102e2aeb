//! Errors from opening a log. Each message includes a remedy. An open log returns `std::io::Error` instead.

use std::io;

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("cannot {action} {file}: check that the volume is mounted, writable and not full")]
    Io {
        action: &'static str,
        file: String,
        source: io::Error,
    },
    /// A newer release wrote the log.
    #[error(
        "{file} has log format {found}, and this version reads formats up to {supported}: start the version of kvnode that wrote it, or a newer one"
    )]
    NewerFormat { file: String, found: u32, supported: u32 },
    /// The log has lost data that may have been acknowledged. The member must not vote with it.
    #[error(
        "the log is damaged in {file} at byte {offset}: {reason}; this member must not vote with it: replace the member, or restore the \
         intact directory"
    )]
    Damaged {
        file: String,
        /// Byte offset at which reading stopped.
        offset: u64,
        reason: String,
    },
    #[error("log option {option} is {found}: use {remedy}")]
    InvalidOption {
        /// Name of the field in [`WalOptions`](super::WalOptions).
        option: &'static str,
        found: u64,
        remedy: &'static str,
    },
}
