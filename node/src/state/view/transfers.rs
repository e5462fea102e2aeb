//! Queries about staged and committed transfers. None needs I/O.

use kvfleet_api::backup::Transfer;

use super::View;
use crate::state::transfers::TransferName;

impl View {
    /// Returns the committed and then the staged transfers with this id, or only the one to `tenant`.
    pub fn transfers(&self, id: &str, tenant: Option<&str>) -> Vec<Transfer> {
        self.tables.transfers.select(id, tenant)
    }

    /// Whether the shard remembers a commit of this transfer.
    pub fn is_committed(&self, name: &TransferName) -> bool {
        self.tables.transfers.find_committed(name).is_some()
    }

    /// Whether an abandoned transfer awaits `DropIdle`.
    pub fn drop_idle_transfers_due(&self, now_ms: u64) -> bool {
        self.tables.transfers.idle(self.effective_time(now_ms)).next().is_some()
    }
}
