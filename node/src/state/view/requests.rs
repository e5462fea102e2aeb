//! Requests that are remembered, as a reader finds them. In: the id of a request. Out: its answer. Absent: what remembers them (`request_id`).

use super::View;
use crate::state::keys;
use crate::state::refusal::Refusal;
use crate::state::request_id::{self, RequestId};
use crate::state::response::Response;
use crate::state::tenants::TenantId;
use crate::storage::{Keyspace, StoreError};

impl View {
    /// What the state machine would answer to a request that was done before; none when it was not. Blocks.
    ///
    /// # Errors
    /// Those of the store.
    pub fn cached_response(&self, tenant: TenantId, request: &RequestId) -> Result<Option<Result<Response, Refusal>>, StoreError> {
        let row = self.reader.get(Keyspace::Requests, &keys::request(tenant, request.key))?;
        let cached = row.map(|row| request_id::decode_cached(&row, self.tables.clock_ms)).transpose()?;
        Ok(cached.flatten().map(|cached| cached.response_for(request)))
    }
}
