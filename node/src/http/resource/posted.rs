//! A change of one record that is asked for in JSON: what `POST /counters/{key}` and `POST /lists/{key}` have in common. In: the request. Out: the
//! record's key and the body; then what became of the operation. Absent: what the body says.

use axum::{
    http::{HeaderName, header},
    response::Response,
};
use kvfleet_api::{header as kv, record::Ack, tenant::TenantLimits};

use crate::{
    app::{Action, Admission, Keys, Verb, check_sizes, refused},
    http::{
        reply::headers::etag,
        request::{
            body::Received,
            call::Call,
            condition, headers,
            idempotency::{Payload, RequestIds},
            key, kind, timestamp,
        },
    },
    protocol::{json, problem::Failure},
    state::{Condition, Done, Operation},
};

/// A request that was let in, with its body.
pub(super) struct Posted {
    pub(super) key: String,
    pub(super) condition: Condition,
    pub(super) body: Received,
    said: Option<u64>,
    ack: Ack,
    ids: RequestIds,
    admission: Admission,
}

impl Posted {
    /// `limit` says how long the body may be, and what a longer one is told.
    pub(super) async fn read(
        call: &mut Call,
        tenant: &str,
        in_path: Option<&str>,
        limit: impl FnOnce(&TenantLimits) -> (u64, Failure),
    ) -> Result<Self, Failure> {
        let principal = call.principal()?;
        let mut query = call.query()?;
        let key = key::of(in_path, &mut query)?;
        let said = timestamp::of_write(&mut query)?;
        let ack = call.ack(&mut query)?;
        query.finish()?;
        headers::check(call.headers(), &[kv::IF_REVISION, kv::IDEMPOTENCY_KEY], &[header::IF_MATCH])?;
        kind::check_json(call.headers())?;
        let conditions = condition::of_write(call.headers())?;
        let deadline = call.deadline()?;
        let action = Action::new(tenant, Verb::Put, Keys::One(&key), call.upload.announced());
        let admission = call.port.app.admit(&principal, action, deadline).await?;
        check_sizes(admission.tenant(), &key, &[])?;
        let condition = conditions.resolve(&call.port.app, (&principal, &action), &key, deadline).await?;
        let (most, too_long) = limit(&admission.tenant().config.limits);
        let memory = call.port.app.memory(&admission);
        let mut body = call.upload.read(most, Some(memory), || too_long).await?;
        body.value = json::to_utf8(body.value)?;
        Ok(Posted {
            ids: call.request_ids((&body.value, Payload::JSON), false)?,
            key,
            condition,
            body,
            said,
            ack,
            admission,
        })
    }

    /// Has the operation done that the body asks for.
    pub(super) async fn carry_out(&self, call: &mut Call, operation: Operation) -> Result<Done, Failure> {
        // The client's upload took its own time; what it waits for now is the answer.
        let deadline = call.deadline()?;
        let app = &call.port.app;
        let once = |operation, request| app.once(&self.admission, (operation, request), deadline);
        let done = self.ids.submit(operation.said_at(self.said), once).await?.map_err(refused)?;
        call.port.app.acknowledge(self.ack, done.revision(), deadline).await?;
        Ok(done)
    }
}

/// Tells the record's revision.
pub(super) fn show_revision(revision: u64, response: &mut Response) {
    let headers = response.headers_mut();
    headers.insert(header::ETAG, etag(revision));
    headers.insert(HeaderName::from_static(kv::REVISION), revision.into());
}
