//! Reads a moving tenant's idempotency records and accounts in pages. Each page may come from another view and another member.

use std::ops::Bound;

use bytes::Bytes;
use kvfleet_api::moves::Origin;

use super::View;
use crate::{
    state::{
        accounts,
        batch::requests,
        codec::numbered::message,
        entries::{refusal::ApplyError, request_id::CachedResponse},
        rows::keys,
        tenants::Tenant,
        transfers::{
            CarriedRows, MoveRefusal, TransferName,
            carried::{CarriedRequest, Seal},
        },
    },
    storage::{Direction, Keyspace, StoreError},
};

/// A page is one log entry. It ends with the row that brings it to this cost.
const PAGE_COST: usize = 256 << 10;
/// The cost of a row in addition to its bytes, and of skipping another tenant's row.
const ROW_COST: usize = 256;
const SKIP_COST: usize = 4;
/// No valid key of an account is nearly as long, and the store refuses much longer ones.
const MAX_KEY_BYTES: usize = 2_048;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowsCursor {
    /// The start of the last complete pass.
    complete: Option<Mark>,
    current: Option<Pass>,
}

/// While the shard's settings keep their revision, no later idempotency record expires before `expiry_ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mark {
    settings: u64,
    expiry_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Pass {
    start: Mark,
    freeze: Option<u64>,
    is_in_accounts: bool,
    /// The last key that was read, if any.
    after: Bytes,
}

message!(RowsCursor { 1 = complete, 2 = current });
message!(Mark { 1 = settings, 2 = expiry_ms });
message!(Pass { 1 = start, 2 = freeze, 3 = is_in_accounts, 4 = after });

impl RowsCursor {
    pub fn has_more(&self) -> bool {
        self.current.is_some()
    }

    pub fn is_valid(&self) -> bool {
        self.current.as_ref().is_none_or(|pass| pass.after.len() <= MAX_KEY_BYTES)
    }
}

impl CarriedRows {
    /// Whether an idempotency record is a slot, which a shard of a lower feature level would not find.
    pub(crate) fn has_slots(&self) -> bool {
        let is_slot = |request: &CarriedRequest| CachedResponse::decode(&request.payload).is_ok_and(|cached| cached.is_slot());
        self.requests.iter().any(is_slot)
    }

    pub fn is_empty(&self) -> bool {
        self.requests.is_empty() && !self.starts_accounts && self.accounts.is_empty() && self.seal.is_none()
    }

    /// Whether the page is bounded, and every member can read its rows later.
    pub fn is_valid(&self) -> bool {
        let is_own = |tenant: &Tenant| tenant.name == self.name.tenant && tenant.origin.is_some() && tenant.departure.is_none();
        self.requests.len() + self.accounts.len() <= PAGE_COST / ROW_COST
            && self.requests.iter().all(|request| CachedResponse::decode(&request.payload).is_ok())
            && self
                .accounts
                .iter()
                .all(|(key, row)| key.len() <= MAX_KEY_BYTES && accounts::moved::is_valid(key, row))
            && self.seal.as_ref().is_none_or(|seal| is_own(&seal.tenant))
    }
}

struct Page {
    rows: CarriedRows,
    pass: Pass,
    cost: usize,
}

impl View {
    /// Returns the page after `cursor`, and its own cursor. Blocks.
    pub fn carried_rows(
        &self,
        name: TransferName,
        shard: u32,
        freeze: Option<u64>,
        cursor: RowsCursor,
    ) -> Result<(CarriedRows, RowsCursor), ApplyError> {
        let (tenant, _) = self
            .tables
            .tenants
            .departing(&name.tenant, &name.id)
            .ok_or(MoveRefusal::NotMoving)?;
        if freeze.is_some_and(|freeze| !tenant.is_unchanged_since(freeze, self.clock_ms())) {
            return Err(MoveRefusal::Thawed.into());
        }
        let settings = self.tables.settings.revision;
        let expiry_ms = self.clock_ms().saturating_add(self.settings().idempotency_retention_ms);
        let complete = cursor.complete.filter(|mark| mark.settings == settings);
        // A pass that began before the freeze may have missed a row.
        let pass = cursor
            .current
            .filter(|pass| pass.freeze == freeze && pass.start.settings == settings);
        let mut page = Page {
            rows: CarriedRows {
                name,
                requests: Vec::new(),
                starts_accounts: false,
                accounts: Vec::new(),
                seal: None,
            },
            pass: pass.unwrap_or(Pass {
                start: Mark { settings, expiry_ms },
                freeze,
                is_in_accounts: false,
                after: Bytes::new(),
            }),
            cost: 0,
        };
        if !page.pass.is_in_accounts && self.tables.usage.get(tenant.id).request_bytes > 0 {
            self.add_requests(&mut page, tenant, complete)?;
        }
        if let Some(freeze) = freeze
            && page.cost < PAGE_COST
        {
            self.add_accounts(&mut page, tenant)?;
            if page.cost < PAGE_COST {
                page.rows.seal = Some(Box::new(self.seal(tenant, shard, freeze)?));
            }
        }
        let (complete, current) = if page.cost < PAGE_COST {
            (Some(page.pass.start), None)
        } else {
            (complete, Some(page.pass))
        };
        Ok((page.rows, RowsCursor { complete, current }))
    }

    /// Adds all idempotency records, or finds those after `since` in the expiry index, which all tenants share.
    fn add_requests(&self, page: &mut Page, tenant: &Tenant, since: Option<Mark>) -> Result<(), StoreError> {
        let mut range = since.map_or_else(|| keys::requests_of(tenant.id, 0), |mark| keys::request_expiries(mark.expiry_ms));
        if matches!(&range.start, Bound::Included(start) if page.pass.after >= *start) {
            range.start = Bound::Excluded(page.pass.after.to_vec());
        }
        for row in self.reader.range(Keyspace::Requests, range, Direction::Ascending) {
            let (key, row) = row?;
            let (id, row) = match since.map(|_| keys::parse_request_expiry(&key)).transpose()? {
                None => (keys::parse_request(&key)?, Some(row)),
                Some((_, owner, id)) if owner == tenant.id => (id, self.reader.get(Keyspace::Requests, &keys::request(owner, id))?),
                Some((.., id)) => (id, None),
            };
            page.cost += row.as_ref().map_or(SKIP_COST, |row| ROW_COST + row.len());
            if let Some((expires_ms, payload)) = row.as_ref().map(requests::decode).transpose()? {
                page.rows.requests.push(CarriedRequest { id, expires_ms, payload });
            }
            page.pass.after = key;
            if page.cost >= PAGE_COST {
                break;
            }
        }
        Ok(())
    }

    fn add_accounts(&self, page: &mut Page, tenant: &Tenant) -> Result<(), StoreError> {
        if !page.pass.is_in_accounts {
            page.pass.is_in_accounts = true;
            page.pass.after = Bytes::new();
            page.rows.starts_accounts = true;
        }
        let ranges = accounts::keys::carried(tenant.permanent_id(), &page.pass.after);
        for row in ranges.flat_map(|range| self.reader.range(Keyspace::Accounts, range, Direction::Ascending)) {
            let (key, row) = row?;
            page.pass.after = accounts::keys::without_tenant(&key).into();
            page.cost += ROW_COST + row.len();
            page.rows.accounts.push((page.pass.after.clone(), row));
            if page.cost >= PAGE_COST {
                break;
            }
        }
        Ok(())
    }

    fn seal(&self, tenant: &Tenant, own_shard: u32, freeze: u64) -> Result<Seal, StoreError> {
        let (shard, id) = tenant.token_identity(own_shard);
        let origin = Some(Origin {
            shard,
            id: id.0,
            moves: tenant.moves().saturating_add(1),
        });
        Ok(Seal {
            freeze,
            tenant: Tenant {
                origin,
                departure: None,
                // The history stays behind, and the destination may have a lower feature level.
                paging: Default::default(),
                ..tenant.clone()
            },
            accounts: self
                .account_row(&accounts::keys::summary(tenant.permanent_id()))?
                .unwrap_or_default(),
        })
    }
}
