//! Response types of range deletes (`DELETE /keys?prefix=`) and of their progress endpoint.

use serde::{Deserialize, Serialize, Serializer, ser::SerializeMap};

/// Response of a range delete.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct RangeDeleted {
    /// Number of deleted records. `None` while their removal is in progress, and for a dry run.
    pub deleted: Option<u64>,
    /// For a dry run, the number of records that would be deleted.
    pub would_delete: Option<u64>,
    /// The revision of the deletion. `None` if there was nothing to delete.
    pub revision: Option<u64>,
    /// The URL that reports the progress of the removal. All records are already invisible.
    pub progress: Option<String>,
}

impl Serialize for RangeDeleted {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        if let Some(deleted) = &self.deleted {
            map.serialize_entry("deleted", deleted)?;
        }
        match &self.would_delete {
            Some(count) => map.serialize_entry("would_delete", count)?,
            // Null if there was nothing to delete, so that every deletion has the field.
            None => map.serialize_entry("revision", &self.revision)?,
        }
        if let Some(progress) = &self.progress {
            map.serialize_entry("progress", progress)?;
        }
        map.end()
    }
}

/// The progress of a range delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeLeft {
    /// Number of deleted records that still use storage. 0 once the deletion is complete.
    pub left: u64,
    /// Whether more records are left than `left` counts.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub more: bool,
}
