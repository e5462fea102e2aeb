//! Fuzz target for the body of a load.

use bytes::Bytes;

use super::entries;
use crate::state::{Command, Proposal, TenantId, transfers::TransferCommand};

pub(crate) const PARSERS: &[(&str, fn(&[u8]))] = &[("load", load)];

/// Checks that the entries of an accepted body survive the log's encoding.
fn load(bytes: &[u8]) {
    if let Ok(entries) = entries::parse(Bytes::copy_from_slice(bytes), || ()) {
        let storage_id = TenantId(1);
        let command = Command::Transfer(TransferCommand::Load { storage_id, entries });
        let proposal = Proposal { time_ms: 1, command };
        assert_eq!(Proposal::decode(&proposal.encode()), Ok(proposal));
    }
}
