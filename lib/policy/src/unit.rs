//! The units of limits, and their syntax in a manifest.

use kvfleet_units::{UnitError, duration, quantity};

/// The unit of a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// An integer.
    Count,
    /// A quantity, such as `16Ki`.
    Bytes,
    /// A duration, such as `24h`.
    Milliseconds,
}

impl Unit {
    /// Parses a value as a user wrote it. A count may have the suffix of a quantity, which only the tenants file allows.
    pub fn parse(self, text: &str) -> Result<u64, UnitError> {
        match self {
            Unit::Count | Unit::Bytes => quantity::parse(text),
            Unit::Milliseconds => duration::milliseconds(text),
        }
    }

    /// Formats a value exactly, as a manifest has it.
    pub fn format(self, value: u64) -> String {
        match self {
            Unit::Count => value.to_string(),
            Unit::Bytes => quantity::format(value),
            Unit::Milliseconds => duration::format(value),
        }
    }
}
