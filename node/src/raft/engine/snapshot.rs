//! What openraft hands around as a snapshot: a view of this member, or the state that came from another.

use std::{io, sync::Arc};

use bytes::Bytes;

use super::{
    encoding,
    types::{self, Committed, Member, StoredMembership},
};
use crate::state::{EntryId, View, snapshot::ReceivedSnapshot};

pub(crate) type SnapshotMeta = openraft::storage::SnapshotMeta<Committed, u64, Member>;
pub(crate) type Snapshot = openraft::storage::Snapshot<Committed, u64, Member, SnapshotContents>;

/// What openraft hands around as a snapshot.
pub(crate) enum SnapshotContents {
    /// This member's own, to be sent.
    View(Arc<View>),
    /// Another member's, on disk, to be installed.
    Received(ReceivedSnapshot),
}

/// The membership of a state as openraft wants it.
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

/// A view as a snapshot; none of a state that is empty.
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
