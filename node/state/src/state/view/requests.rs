//! Looks up idempotency records in a view.

use super::View;
use crate::{
    state::{
        entries::{
            refusal::Refusal,
            request_id::{Lookup, RequestId},
            response::Response,
        },
        rows::keys,
        tenants::TenantId,
    },
    storage::{Keyspace, StoreError},
};

impl View {
    /// Returns the response that the state machine would give to a retry, or `None` if the request has not been applied. Blocks.
    pub fn cached_response(&self, tenant: TenantId, request: &RequestId) -> Result<Option<Result<Response, Refusal>>, StoreError> {
        let read = |id| self.reader.get(Keyspace::Requests, &keys::request(tenant, id));
        Ok(match request.look_up(self.tables.level, self.tables.clock_ms, read)? {
            Lookup::Settled(response) => Some(response),
            Lookup::Successor | Lookup::Unknown => None,
        })
    }
}
