//! `DELETE` of a record: 204 whether it was there or not; `KV-Existed` says which.

use axum::{
    http::{HeaderName, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use kvfleet_api::header as kv;

use crate::{
    app::{Action, Keys, Verb, check_sizes},
    http::request::{call::Call, condition, headers, key, timestamp},
    protocol::problem::Failure,
    state::{Delete, Operation},
};

pub(in crate::http) async fn delete(call: &mut Call, tenant: String, in_path: Option<String>) -> Result<Response, Failure> {
    let principal = call.principal()?;
    let mut query = call.query()?;
    let key = key::of(in_path.as_deref(), &mut query)?;
    let said = timestamp::of_write(&mut query)?;
    let ack = call.ack(&mut query)?;
    query.finish()?;
    headers::check(call.headers(), &[kv::IF_REVISION], &[header::IF_MATCH])?;
    let conditions = condition::of_write(call.headers())?;
    let deadline = call.deadline()?;
    call.upload.none().await?;

    let action = Action::new(&tenant, Verb::Delete, Keys::One(&key), 0);
    let admission = call.port.app.admit(&principal, action, deadline).await?;
    check_sizes(admission.tenant(), &key, &[])?;
    let condition = conditions.resolve(&call.port.app, (&principal, &action), &key, deadline).await?;
    let delete = Operation::Delete(Delete { key, condition }).said_at(said);
    let deletion = call.port.app.delete(&admission, delete, deadline).await?;
    call.port.app.acknowledge(ack, deletion.revision, deadline).await?;

    let mut response = StatusCode::NO_CONTENT.into_response();
    let headers = response.headers_mut();
    let existed = if deletion.revision.is_some() { "true" } else { "false" };
    headers.insert(HeaderName::from_static(kv::EXISTED), HeaderValue::from_static(existed));
    if let Some(revision) = deletion.revision {
        headers.insert(HeaderName::from_static(kv::REVISION), revision.into());
    }
    Ok(response)
}
