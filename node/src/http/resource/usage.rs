//! `GET` of a tenant's usage: what it uses, and its limits.

use axum::{
    http::{HeaderValue, header},
    response::Response,
};
use kvfleet_api::v0_1;

use crate::{
    http::{
        reply::body,
        request::{call::Call, headers},
    },
    protocol::{caller, problem::Failure},
};

pub(in crate::http) async fn usage(call: &mut Call, tenant: String) -> Result<Response, Failure> {
    let principal = call.principal()?;
    let mut query = call.query()?;
    let reading = call.reading(&mut query)?;
    query.finish()?;
    headers::check(call.headers(), &[], &[])?;
    let deadline = call.deadline()?;
    let (usage, seen) = call.port.app.usage(&principal, &tenant, reading, deadline).await?;
    call.saw(&seen);
    let mut response = match caller::is_v0_1(call.headers()) {
        true => body::json(&v0_1::usage_response(&usage)),
        false => body::json(&usage),
    }?;
    let vary = HeaderValue::from_static("accept, accept-encoding, user-agent");
    response.headers_mut().insert(header::VARY, vary);
    Ok(response)
}
