//! Looks up idempotency records in a view.

use super::View;
use crate::{
    state::{
        entries::{
            refusal::Refusal,
            request_id::{self, RequestId},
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
        let row = self.reader.get(Keyspace::Requests, &keys::request(tenant, request.key))?;
        let cached = row.map(|row| request_id::decode_cached(&row, self.tables.clock_ms)).transpose()?;
        Ok(cached.flatten().map(|cached| cached.response_for(request)))
    }
}
