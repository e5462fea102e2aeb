//! The consistency level of a tenant's reads that name none.

use serde::{Deserialize, Serialize};

/// The levels that can be a tenant's default. Both see every acknowledged write, so a client needs no change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum DefaultConsistency {
    /// See [`crate::record::Consistency::Linearizable`].
    #[default]
    Linearizable,
    /// See [`crate::record::Consistency::Leader`].
    Leader,
}

impl DefaultConsistency {
    /// Whether this is the level of a tenant that has chosen none.
    pub fn is_default(&self) -> bool {
        *self == DefaultConsistency::default()
    }
}
