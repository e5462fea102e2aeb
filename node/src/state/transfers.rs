//! Transfers, which replace a tenant's records with loaded ones (docs/adr/0053).

pub(super) mod table;
