//! `GET /activity`: a tenant's slow requests and hot keys on this member.

use axum::response::Response;

use crate::{
    http::{
        request::{context::RequestContext, headers},
        response::body,
    },
    protocol::problem::Failure,
};

pub(in crate::http) async fn activity(ctx: &mut RequestContext, tenant: String) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    ctx.query()?.finish()?;
    headers::check(ctx.headers(), &[], &[])?;
    let deadline = ctx.deadline()?;

    let mut activity = ctx.port.app.activity(&principal, &tenant, deadline).await?;
    let member = ctx.port.name.as_ref().and_then(|name| name.to_str().ok());
    activity.member = member.unwrap_or_default().to_owned();
    body::json(&activity)
}
