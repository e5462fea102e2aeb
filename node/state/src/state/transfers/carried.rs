//! The rows that a move carries besides records: idempotency records, accounts and the tenant's own row.

use bytes::Bytes;

use super::name::TransferName;
use crate::state::accounts::rows::AccountSummary;
use crate::state::codec::numbered::message;
use crate::state::tenants::Tenant;

/// A page of such rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CarriedRows {
    pub name: TransferName,
    pub requests: Vec<CarriedRequest>,
    /// Whether the accounts of an earlier freeze are removed first.
    pub(crate) starts_accounts: bool,
    /// Rows of keyspace `accounts`. Their keys lack the tenant's id.
    pub accounts: Vec<(Bytes, Bytes)>,
    pub seal: Option<Box<Seal>>,
}

message!(CarriedRows { 1 = name, 2 = requests, 3 = starts_accounts, 4 = accounts, 5 = seal });

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CarriedRequest {
    pub(crate) id: u128,
    pub(crate) expires_ms: u64,
    pub(crate) payload: Bytes,
}

message!(CarriedRequest { 1 = id, 2 = expires_ms, 3 = payload });

/// The rows that take effect with the commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Seal {
    pub freeze: u64,
    /// Its origin already counts this move.
    pub(crate) tenant: Tenant,
    pub(crate) accounts: AccountSummary,
}

message!(Seal { 1 = freeze, 2 = tenant, 3 = accounts });
