//! openraft's snapshot types. A snapshot is either a local view or a state received from another member.

use std::{io, sync::Arc};

use bytes::Bytes;

use super::{
    encoding,
    types::{self, CommittedLeaderId, Membership, StoredMembership},
};
use crate::state::{EntryId, View, snapshot::ReceivedSnapshot};

pub(crate) type SnapshotMeta = openraft::storage::SnapshotMeta<CommittedLeaderId, Membership>;
pub(crate) type Snapshot = openraft::storage::Snapshot<CommittedLeaderId, Membership, SnapshotContents>;

pub(crate) enum SnapshotContents {
    /// This member's state, to be sent.
    View(Arc<View>),
    /// Another member's state, on disk, to be installed.
    Received(ReceivedSnapshot),
}

/// Converts a stored membership to openraft's type.
pub(crate) fn membership(stored: Option<(EntryId, Bytes)>) -> io::Result<StoredMembership> {
    let Some((applied_at, bytes)) = stored else {
        return Ok(StoredMembership::default());
    };
    let membership = encoding::decode_membership(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(StoredMembership::new(
        Some(types::log_id(applied_at.term, applied_at.index)),
        membership,
    ))
}

pub(crate) fn meta(applied: EntryId, stored: Option<(EntryId, Bytes)>) -> io::Result<SnapshotMeta> {
    Ok(SnapshotMeta {
        last_log_id: Some(types::log_id(applied.term, applied.index)),
        last_membership: membership(stored)?,
    })
}

/// Returns `None` if nothing has been applied.
pub(crate) fn from_view(view: Arc<View>) -> io::Result<Option<Snapshot>> {
    let Some(applied) = view.applied() else {
        return Ok(None);
    };
    let meta = meta(applied, view.membership())?;
    Ok(Some(Snapshot {
        meta,
        snapshot: SnapshotContents::View(view),
    }))
}
