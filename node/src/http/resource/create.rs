//! `POST /keys`: makes a record from an envelope, where there is none. 201 with its place; 409 when there is one.

use axum::{
    http::{HeaderValue, header},
    response::Response,
};
use kvfleet_api::header as kv;

use super::written::answer_once;
use crate::{
    app::{Action, Keys, Verb, key_exists, refused, value_too_large},
    http::request::{
        body::Received,
        call::Call,
        headers,
        idempotency::Payload,
        key, kind,
        operations::{self, Sent},
        prefer::Returned,
        refuse, timestamp,
    },
    protocol::{json, problem::Failure},
    state::Refusal,
};

/// JSON may write one character of a value as six, and there is more in an envelope than its value.
const LONGER: u64 = 6;
const MORE: u64 = 64 << 10;

pub(in crate::http) async fn create(call: &mut Call, tenant: String) -> Result<Response, Failure> {
    let principal = call.principal()?;
    let mut query = call.query()?;
    let said = timestamp::of_write(&mut query)?;
    let ack = call.ack(&mut query)?;
    query.finish()?;
    headers::check(call.headers(), &[kv::IDEMPOTENCY_KEY], &[])?;
    kind::check_json(call.headers())?;
    let deadline = call.deadline()?;
    let action = Action::new(&tenant, Verb::Put, Keys::None, call.upload.announced());
    let admission = call.port.app.admit(&principal, action, deadline).await?;
    let limit = admission.tenant().config.limits.max_value_size;
    let memory = call.port.app.memory(&admission);
    let most = limit.saturating_mul(LONGER).saturating_add(MORE);
    let Received { value: body, share } = call.upload.read(most, Some(memory), || value_too_large(limit)).await?;
    let body = json::to_utf8(body)?;
    let sent: Sent<'_> = json::parse(&body)?;
    let operation = sent.only(operations::Verb::Create)?.operation(&body, "", call.port.app.now_ms())?;
    if said.is_some() && operation.is_timed() {
        let detail = "the body has one, too: give it in one of the two places";
        return Err(refuse::parameter("timestamp", detail));
    }
    let operation = operation.said_at(said);
    let location = key::location(&admission.tenant().name, operation.key());
    let place = (admission.tenant().name.clone(), operation.key().to_owned());
    let deadline = call.deadline()?;
    let shows_record = Returned::preferred(call.headers()) == Some(Returned::Representation);
    let ids = call.request_ids((&body, Payload::JSON), shows_record)?;
    let app = &call.port.app;
    let once = |operation, request| app.once(&admission, (operation, request), deadline);
    let done = match ids.submit(operation, once).await? {
        Err(Refusal::PreconditionFailed { current }) => return Err(key_exists(current)),
        answer => answer.map_err(refused)?,
    };
    call.port.app.acknowledge(ack, done.revision(), deadline).await?;
    drop((body, share));

    let mut response = answer_once(call, &principal, place, (&done, Returned::Minimal), deadline).await?;
    if let Ok(location) = HeaderValue::try_from(location) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    Ok(response)
}
