//! `GET /api/v1/whoami`: what the token is good for, if it is good.

use std::sync::Arc;

use axum::response::Response;
use serde::Serialize;

use crate::{
    app::{Action, Keys, Principal, Verb},
    http::{
        reply::body,
        request::{call::Call, headers},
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

pub(in crate::http) async fn whoami(call: &mut Call) -> Result<Response, Failure> {
    let claims = call.claims()?;
    call.query()?.finish()?;
    headers::check(call.headers(), &[], &[])?;
    let deadline = call.deadline()?;
    let principal = Principal::Bearer(Arc::clone(&claims));
    let action = Action::new(&claims.sub, Verb::Whoami, Keys::None, 0);
    call.port.app.admit(&principal, action, deadline).await?;
    body::json(&Whoami {
        cluster: call.port.auth.cluster(),
        tenant: &claims.sub,
        scope: claims.scope.split(' ').filter(|scope| !scope.is_empty()).collect(),
        expires_at: claims.exp.map(|end| time::to_text(end.saturating_mul(1_000))),
    })
}
