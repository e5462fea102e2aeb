//! `POST /lists/{key}`: adds elements to a list or takes some off, and answers with the list's envelope, without the elements that stay: a
//! change of a long list costs what a change of a short one costs.

use axum::{http::StatusCode, response::Response};
use kvfleet_api::tenant::TenantLimits;

use super::posted::{Posted, show_revision};
use crate::{
    app::{unexpected, value_too_large},
    http::{
        reply::{body, item},
        request::{call::Call, operations::SentChange},
    },
    protocol::{json, problem::Failure},
    state::{Done, list_text_limit},
};

/// What a body has beside the elements.
const MORE: u64 = 4 << 10;

pub(in crate::http) async fn change(call: &mut Call, tenant: String, in_path: Option<String>) -> Result<Response, Failure> {
    let limit = |limits: &TenantLimits| (list_text_limit(limits) + MORE, value_too_large(limits.max_value_size));
    let posted = Posted::read(call, &tenant, in_path.as_deref(), limit).await?;
    let value = &posted.body.value;
    let sent: SentChange<'_> = json::parse(value)?;
    let operation = sent.operation(value, posted.key.clone(), posted.condition, call.port.app.now_ms())?;
    let Done::Listed(listed) = posted.carry_out(call, operation).await? else {
        return Err(unexpected("the answer of another operation"));
    };
    let (created, revision) = (listed.created && listed.changed, listed.header.revision);
    // As of the change: the same request gets the same answer again.
    let now_ms = if listed.changed {
        listed.header.updated_at_ms
    } else {
        call.port.app.now_ms()
    };
    let json = item::of_list(&posted.key, *listed, now_ms);
    let mut response = body::typed("application/json", json.into());
    *response.status_mut() = if created { StatusCode::CREATED } else { StatusCode::OK };
    show_revision(revision, &mut response);
    Ok(response)
}
