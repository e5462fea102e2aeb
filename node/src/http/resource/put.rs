//! `PUT` of a record: 201 when it is new, 204 when it replaced one.

use axum::{
    http::{HeaderValue, header},
    response::Response,
};
use kvfleet_api::header as kv;

use super::written;
use crate::{
    app::{self, Action, Keys, Verb, check_sizes, value_too_large},
    http::request::{
        body::Received,
        call::Call,
        condition, expiry, headers, key,
        kind::{self, Declared},
        metadata,
        prefer::Returned,
        timestamp,
    },
    protocol::problem::Failure,
    state::{Kind, Operation, Put, list_text_limit},
};

/// Everything that the head of the request decides, before a byte of the body: who, where, how. A body that will be refused is not read.
pub(in crate::http) async fn put(call: &mut Call, tenant: String, in_path: Option<String>) -> Result<Response, Failure> {
    let principal = call.principal()?;
    let mut query = call.query()?;
    let key = key::of(in_path.as_deref(), &mut query)?;
    let ttl = expiry::of_write(&mut query, || call.port.app.now_ms())?;
    let said = timestamp::of_write(&mut query)?;
    let ack = call.ack(&mut query)?;
    query.finish()?;
    headers::check(
        call.headers(),
        &[kv::KIND, kv::IF_REVISION, kv::META_PREFIX, kv::METADATA],
        &[header::IF_MATCH, header::IF_NONE_MATCH],
    )?;
    let conditions = condition::of_write(call.headers())?;
    let declared = Declared::of(call.headers())?;
    let metadata = metadata::of_write(call.headers())?;
    let deadline = call.deadline()?;

    let action = Action::new(&tenant, Verb::Put, Keys::One(&key), call.upload.announced());
    let admission = call.port.app.admit(&principal, action, deadline).await?;
    let tenant = admission.tenant();
    check_sizes(tenant, &key, &metadata)?;
    let condition = conditions.resolve(&call.port.app, (&principal, &action), &key, deadline).await?;
    let limit = match declared.kind {
        Kind::List => list_text_limit(&tenant.config.limits),
        _ => tenant.config.limits.max_value_size,
    };
    let memory = call.port.app.memory(&admission);
    // The share of a large body is held until the write is answered: as long as it waits for a leader or a disk, it is in memory.
    let Received { value, share } = call.upload.read(limit, Some(memory), || value_too_large(limit)).await?;
    let value = declared.decode(value)?;
    kind::check(declared.kind, &value)?;

    let Declared { kind, content_type } = declared;
    let location = key::location(&tenant.name, &key);
    let place = (tenant.name.clone(), key.clone());
    let put = Put {
        key,
        value,
        kind,
        content_type,
        metadata,
        ttl,
        condition,
    };
    // The client's upload took its own time; what it waits for now is the answer.
    let deadline = call.deadline()?;
    let written = match said {
        None => call.port.app.put(&admission, put, deadline).await?,
        said => {
            let put = Operation::Put(put).said_at(said);
            app::written(Box::pin(call.port.app.one(&admission, put, deadline)).await?)?
        }
    };
    call.port.app.acknowledge(ack, Some(written.revision), deadline).await?;
    drop(share);

    let mut response = written::answer(call, &principal, place, (&written, Returned::Minimal), deadline).await;
    if let Ok(location) = HeaderValue::try_from(location) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    Ok(response)
}
