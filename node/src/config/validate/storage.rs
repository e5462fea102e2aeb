//! Validates the storage engine and the data directory.

use std::path::PathBuf;

use crate::config::{arguments::RawValue, error::ConfigError, validated::DataLocation, value};

pub(super) fn is_memory(text: &str) -> Result<bool, String> {
    match text.trim() {
        "file" => Ok(false),
        "memory" => Ok(true),
        _ => Err("must be file or memory".to_owned()),
    }
}

pub(super) fn single_node_data(raw: Option<RawValue>, dev: bool, name: &str) -> Result<DataLocation, ConfigError> {
    match raw {
        Some(raw) => raw.parse(value::path).map(DataLocation::Persistent),
        None if dev => Ok(DataLocation::Temporary),
        None => Ok(DataLocation::Persistent(PathBuf::from(format!("kvnode-{name}")))),
    }
}

/// Rejects an explicit data directory, which implies that the data should persist.
pub(super) fn data_in_memory(data_dir: Option<RawValue>) -> Result<DataLocation, ConfigError> {
    match data_dir {
        None => Ok(DataLocation::InMemory),
        Some(raw) => Err(ConfigError::Conflict {
            field: raw.field,
            with: "engine",
            reason: "the memory engine does not use a data directory; remove one of the two settings",
        }),
    }
}
