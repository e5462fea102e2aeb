//! Queries about staged and committed transfers. None needs I/O.

use std::collections::BTreeMap;

use kvfleet_api::backup::Transfer;

use super::View;
use crate::state::transfers::TransferName;

impl View {
    /// Returns the committed and then the staged transfers with this id, or only the one to `tenant`.
    pub fn transfers(&self, id: &str, tenant: Option<&str>) -> Vec<Transfer> {
        self.tables.transfers.select(id, tenant)
    }

    /// Returns the time of the recovery point of each remembered commit, by storage id.
    pub fn restored_points(&self) -> BTreeMap<u32, u64> {
        let committed = self.tables.transfers.all_committed();
        committed
            .filter_map(|transfer| Some((transfer.storage_id, transfer.committed?.point_ms)))
            .collect()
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
