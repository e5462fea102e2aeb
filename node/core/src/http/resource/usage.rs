//! `GET /usage`: a tenant's usage and limits.

use axum::response::Response;

use crate::{
    http::{
        request::{context::RequestContext, headers},
        response::body,
    },
    protocol::problem::Failure,
};

pub(in crate::http) async fn usage(ctx: &mut RequestContext, tenant: String) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let options = ctx.read_options(&mut query)?;
    query.finish()?;
    headers::check(ctx.headers(), &[], &[])?;
    let deadline = ctx.deadline()?;
    let (usage, info) = ctx.port.app.usage(&principal, &tenant, options, deadline).await?;
    ctx.record_read(&info);
    body::json(&usage)
}
