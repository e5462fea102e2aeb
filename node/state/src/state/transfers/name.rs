//! The name of a transfer.

use crate::state::codec::numbered::message;

/// Identifies a transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransferName {
    /// Chosen by the caller.
    pub id: String,
    /// The name of the target tenant.
    pub tenant: String,
}

message!(TransferName { 1 = id, 2 = tenant });
