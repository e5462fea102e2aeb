//! What `DELETE /keys?prefix=` and its progress answer.

use serde::{Deserialize, Serialize, Serializer, ser::SerializeMap};

/// What has become of a range delete.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct RangeDeleted {
    /// How many records were deleted; none while some are left to remove, and after a dry run.
    pub deleted: Option<u64>,
    /// After a dry run: how many records would be deleted.
    pub would_delete: Option<u64>,
    /// The revision that it took; none when there was nothing to delete.
    pub revision: Option<u64>,
    /// Where to see what is left to remove. All records are absent already.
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
            // Null if there was nothing to delete, so that every deletion has the member.
            None => map.serialize_entry("revision", &self.revision)?,
        }
        if let Some(progress) = &self.progress {
            map.serialize_entry("progress", progress)?;
        }
        map.end()
    }
}

/// What a range delete has left to remove.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeLeft {
    /// Records that are absent and take room still; 0 when it is finished.
    pub left: u64,
    /// Whether there are more than these.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub more: bool,
}
