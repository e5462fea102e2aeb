//! Binary encoding of commands, responses and rows.
//!
//! All are messages with numbered fields; the numbers are declared next to each type (see `numbered`). Every top-level message (proposal,
//! response or row) starts with a format byte. Golden tests pin the encoding, because one release replays a log written by the previous
//! one. serde is deliberately not used: renaming or reordering a Rust field must not change the bytes on disk.

mod configuration;
pub mod entry;
pub mod fields;
pub(crate) mod numbered;
mod outline;

pub use outline::Outline;

/// The format byte of messages with numbered fields. Format 1 is migrated at startup, and 3 marks a multi-write entry.
pub const FORMAT: u8 = 2;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("the input is truncated in `{field}`")]
    Truncated { field: &'static str },
    #[error("{count} unexpected trailing bytes")]
    TrailingBytes { count: usize },
    /// A value that no release writes.
    #[error("invalid value {value} for `{field}`")]
    InvalidValue { field: &'static str, value: u64 },
    /// The format byte is not the expected one.
    #[error("{what} of format {found}, and this program reads {supported}: start the kvnode that wrote it")]
    UnsupportedFormat { what: &'static str, found: u8, supported: u8 },
    /// An unknown enum variant. Skipping it would make this member diverge from the others.
    #[error("unknown {what} from a newer release: upgrade this member")]
    Newer { what: &'static str },
    #[error("`{field}` is missing")]
    Missing { field: &'static str },
    #[error("malformed message: {0}")]
    Damaged(#[from] prost::DecodeError),
    #[error("`{field}` is not utf-8")]
    InvalidUtf8 { field: &'static str },
}
