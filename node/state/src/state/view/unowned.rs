//! Finds the pages without an owner, for `maintenance::pages` to remove.

use std::ops::Bound;

use super::View;
use crate::{
    state::{
        maintenance::WorkLimit,
        rows::{
            keys,
            meta::decode_number,
            pages::{UnownedPages, page_key, parse_page_key},
        },
        tenants::TenantId,
    },
    storage::{Direction, KeyRange, Keyspace, StoreError},
};

impl View {
    /// Returns the next tenant after `last`, wrapping around, that has pages to reap. No I/O.
    pub fn reap_pages_due(&self, last: Option<TenantId>) -> Option<TenantId> {
        let due = self
            .tables
            .usage
            .iter()
            .filter(|(tenant, usage)| usage.unowned > 0 && self.tables.may_reap_pages(*tenant));
        due.map(|(tenant, _)| tenant).min_by_key(|tenant| (Some(*tenant) <= last, *tenant))
    }

    /// No I/O.
    pub fn has_pages_to_reap(&self, tenant: TenantId) -> bool {
        self.tables.usage.get(tenant).unowned > 0 && self.tables.may_reap_pages(tenant)
    }

    /// Returns up to `limit.rows` of a tenant's unowned pages. A finished collection counts as one more. Reads only headers. Blocks.
    pub fn unowned_pages(&self, tenant: TenantId, limit: WorkLimit) -> Result<Vec<UnownedPages>, StoreError> {
        let usage = self.tables.usage.get(tenant);
        // The hint and the count keep the scan from crossing the LSM tombstones of all collections that were reaped earlier.
        let rows = [(usage.unowned_from, u64::MAX), (0, usage.unowned_from)]
            .into_iter()
            .flat_map(|(first, end)| {
                let range = KeyRange {
                    start: Bound::Included(keys::unowned(tenant, first)),
                    end: Bound::Excluded(keys::unowned(tenant, end)),
                };
                self.reader.range(Keyspace::Elements, range, Direction::Ascending)
            });
        let mut sets = Vec::new();
        let mut budget = limit.rows as usize;
        for row in rows.take(usize::try_from(usage.unowned).unwrap_or(usize::MAX)) {
            let (key, cursor) = row?;
            let (_, id) = keys::parse_unowned(&key)?;
            let from = decode_number(&cursor).map_err(|error| StoreError::damaged(Keyspace::Elements, error))?;
            let pages = self.page_numbers(tenant, id, from, budget)?;
            let is_last = pages.len() < budget;
            budget = budget.saturating_sub(pages.len() + 1);
            sets.push(UnownedPages { id, pages, is_last });
            if budget == 0 {
                break;
            }
        }
        Ok(sets)
    }

    fn page_numbers(&self, tenant: TenantId, id: u64, from: u64, limit: usize) -> Result<Vec<u64>, StoreError> {
        // The pages of a deleted tenant are left to `Reap`.
        if !self.tables.is_in_use(tenant) {
            return Ok(Vec::new());
        }
        let range = KeyRange {
            start: Bound::Included(keys::record(tenant, &page_key(id, from))),
            end: Bound::Included(keys::record(tenant, &page_key(id, u64::MAX))),
        };
        let rows = self.reader.range(Keyspace::Records, range, Direction::Ascending).take(limit);
        rows.map(|row| {
            let parsed = parse_page_key(keys::parse_record(&row?.0)?.1);
            keys::or_damaged(Keyspace::Records, parsed.map(|(_, number)| number))
        })
        .collect()
    }
}
