//! `GET /api/v1/whoami`: validates the token, and returns its cluster, tenant, scopes and expiry.

use std::sync::Arc;

use axum::response::Response;
use serde::Serialize;

use crate::{
    app::{Action, Keys, Principal, Verb},
    http::{
        request::{context::RequestContext, headers},
        response::body,
        time,
    },
    protocol::problem::Failure,
};

#[derive(Serialize)]
struct Whoami<'a> {
    cluster: &'a str,
    tenant: &'a str,
    scope: Vec<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
}

pub(in crate::http) async fn whoami(ctx: &mut RequestContext) -> Result<Response, Failure> {
    let claims = ctx.claims()?;
    ctx.query()?.finish()?;
    headers::check(ctx.headers(), &[], &[])?;
    let deadline = ctx.deadline()?;
    let principal = Principal::Bearer(Arc::clone(&claims));
    let action = Action::new(&claims.sub, Verb::Whoami, Keys::None, 0);
    ctx.port.app.admit(&principal, action, deadline).await?;
    body::json(&Whoami {
        cluster: ctx.port.auth.cluster(),
        tenant: &claims.sub,
        scope: claims.scope.split(' ').filter(|scope| !scope.is_empty()).collect(),
        expires_at: claims.exp.map(|seconds| time::format(seconds.saturating_mul(1_000))),
    })
}
