//! `POST /counters/{key}`: adds to a counter, and says what it has then.

use axum::response::Response;

use super::{
    batch::told,
    posted::{Posted, show_revision},
};
use crate::{
    http::{
        reply::body,
        request::{call::Call, operations::Sum},
    },
    protocol::{json, problem::Failure},
};

/// The longest body of this call: four numbers and a moment.
const BODY_BYTES: u64 = 4 << 10;

pub(in crate::http) async fn add(call: &mut Call, tenant: String, in_path: Option<String>) -> Result<Response, Failure> {
    let limit = |_: &_| (BODY_BYTES, json::invalid("", "it is longer than any that this call takes"));
    let posted = Posted::read(call, &tenant, in_path.as_deref(), limit).await?;
    let sum: Sum<'_> = json::parse(&posted.body.value)?;
    let operation = sum.operation(posted.key.clone(), posted.condition, call.port.app.now_ms())?;
    let done = posted.carry_out(call, operation).await?;
    let revision = done.revision();
    let mut response = body::json(&told(posted.key, false, Ok(done)))?;
    if let Some(revision) = revision {
        show_revision(revision, &mut response);
    }
    Ok(response)
}
