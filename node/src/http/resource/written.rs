//! The answer to a write of one record. In: what the write did. Out: 201 for a new record, 200 with the record as it is now, 204 without. A
//! request that may be sent again gets the record as it was written, so that it gets the same each time.

use axum::{
    http::{HeaderName, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use kvfleet_api::header as kv;
use tokio::time::Instant;

use super::get::item_after;
use crate::{
    app::{Action, App, Keys, Principal, Verb, unexpected},
    http::{
        reply::{
            body,
            headers::{etag, show_written},
            item,
        },
        request::{call::Call, prefer::Returned},
    },
    protocol::problem::Failure,
    state::{Done, Written},
};

/// The answer, with the record if the caller prefers that, or if nothing is preferred and it is usual for the call. `place` is its tenant and its key.
pub(super) async fn answer(
    call: &mut Call,
    principal: &Principal,
    place: (String, String),
    (written, usual): (&Written, Returned),
    deadline: Instant,
) -> Response {
    let item = match Returned::preferred(call.headers()).unwrap_or(usual) {
        Returned::Minimal => None,
        // The write stands, whatever became of the record or of this member since.
        Returned::Representation => Box::pin(item_after(call, principal, place, written.revision, deadline)).await.ok(),
    };
    with_item(call, item, written)
}

/// The same for a call that takes an `Idempotency-Key`.
pub(super) async fn answer_once(
    call: &mut Call,
    principal: &Principal,
    place: (String, String),
    (done, usual): (&Done, Returned),
    deadline: Instant,
) -> Result<Response, Failure> {
    let written = done.written().ok_or_else(|| unexpected("the answer of another operation"))?;
    if !call.headers().contains_key(kv::IDEMPOTENCY_KEY) {
        return Ok(answer(call, principal, place, (&written, usual), deadline).await);
    }
    let app = call.port.app.clone();
    let item = match (Returned::preferred(call.headers()).unwrap_or(usual), done.record()) {
        (Returned::Minimal, _) => None,
        (Returned::Representation, Some(record)) if may_read(&app, principal, &place, deadline).await => {
            let json = item::of(&place.1, &record, record.updated_at_ms);
            let mut response = body::typed("application/json", json.into());
            show_written(&written, response.headers_mut());
            Some(response)
        }
        (Returned::Representation, Some(_)) => None,
        // It is too large to be remembered. What others have made of it since is no answer to this request.
        (Returned::Representation, None) => {
            let now = Box::pin(item_after(call, principal, place, written.revision, deadline)).await.ok();
            now.filter(|now| now.headers().get(header::ETAG) == Some(&etag(written.revision)))
        }
    };
    Ok(with_item(call, item, &written))
}

/// A token may be good for writing alone.
async fn may_read(app: &App, principal: &Principal, (tenant, key): &(String, String), deadline: Instant) -> bool {
    let action = Action::new(tenant, Verb::Get, Keys::One(key), 0);
    app.admit_part(principal, action, deadline).await.is_ok()
}

fn with_item(call: &Call, item: Option<Response>, written: &Written) -> Response {
    let preferred = Returned::preferred(call.headers());
    let given = if item.is_some() {
        Returned::Representation
    } else {
        Returned::Minimal
    };
    let mut response = item.unwrap_or_else(|| {
        let mut response = StatusCode::NO_CONTENT.into_response();
        show_written(written, response.headers_mut());
        response
    });
    if written.created {
        *response.status_mut() = StatusCode::CREATED;
    }
    if preferred == Some(given) {
        let name = HeaderName::from_static("preference-applied");
        response.headers_mut().insert(name, HeaderValue::from_static(given.applied()));
    }
    response
}
