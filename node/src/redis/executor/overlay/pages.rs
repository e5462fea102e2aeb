//! Reads the pages of collections for one round, and counts what the round holds and changes of them.

use std::sync::Arc;

use bytes::Bytes;
use kvfleet_node_core::protocol::problem::Failure;
use kvfleet_node_state::state::{TenantId, View};
use kvfleet_redis::{keyspace::Error, tree::PageSource};

use super::budget::Budget;

pub(super) struct RoundPages {
    pub(super) view: Arc<View>,
    pub(super) tenant: TenantId,
    /// The id of the collection.
    pub(super) id: u64,
    pub(super) budget: Arc<Budget>,
}

impl PageSource for RoundPages {
    fn read(&self, number: u64) -> Result<Option<Bytes>, Error> {
        self.budget.count_read()?;
        Ok(self.view.page(self.tenant, self.id, number).map_err(Failure::from)?)
    }

    fn hold(&self, bytes: usize) -> Result<(), Error> {
        Ok(self.budget.charge_pages(bytes as u64)?)
    }

    fn count_change(&self) -> Result<(), Error> {
        self.budget.count_page();
        Ok(())
    }
}
