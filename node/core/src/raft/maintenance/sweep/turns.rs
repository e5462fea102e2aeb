//! Lets tenants take turns while the sweep has a backlog. It removes records in the order of their expiry, so one tenant's mass expiry would
//! otherwise delay the events of all others.

use std::collections::VecDeque;

use crate::{
    state::{Command, ExpiryPosition, View, WorkLimit},
    storage::StoreError,
};

#[derive(Default)]
pub(super) struct ExpiryTurns {
    /// The position up to which the expiry index was searched for tenants.
    searched: Option<ExpiryPosition>,
    /// At most one position per tenant, in the order of their turns.
    waiting: VecDeque<ExpiryPosition>,
}

impl ExpiryTurns {
    /// Returns the sweep of the next tenant whose records are behind another's. Blocks.
    pub(super) fn next(&mut self, view: &View, now_ms: u64, limit: WorkLimit) -> Result<Option<Command>, StoreError> {
        let Some(head) = view.first_expired(None, now_ms)? else {
            return Ok(None);
        };
        for _ in 0..limit.rows {
            let Some(found) = view.first_expired(self.searched.as_ref(), now_ms)? else {
                break;
            };
            self.searched = Some(found.after_tenant());
            if found.tenant != head.tenant && self.waiting.iter().all(|waiting| waiting.tenant != found.tenant) {
                self.waiting.push_back(found);
            }
        }
        let Some(position) = self.waiting.pop_front() else {
            return Ok(None);
        };
        let (keys, rest) = view.expired_keys_from(&position, now_ms, limit)?;
        self.waiting.extend(rest);
        let tenant = position.tenant;
        let bytes = limit.bytes;
        Ok((!keys.is_empty()).then_some(Command::SweepTenant { tenant, keys, bytes }))
    }
}
