//! `GET /api/v1/whoami`: validates the token, and returns its cluster, tenant, subject, permissions and expiry.

use axum::response::Response;
use kvfleet_api::account::Whoami;

use crate::{
    app::{Action, Keys, Verb},
    http::{
        request::{context::RequestContext, headers},
        response::body,
    },
    protocol::{problem::Failure, time},
    state::access::Scope,
};

pub(in crate::http) async fn whoami(ctx: &mut RequestContext) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let tenant = query.take("tenant")?;
    query.finish()?;
    headers::check(ctx.headers(), &[], &[])?;
    ctx.port.app.renew_access_lease().await;
    let deadline = ctx.deadline()?;
    let action = Action::new(tenant.as_deref().unwrap_or(principal.claimed_name()), Verb::Whoami, Keys::None, 0);
    let identity = ctx.port.app.admit(&principal, action, deadline).await?.identity()?;
    let scopes = [(Scope::Read, "read"), (Scope::Write, "write")].into_iter();
    let on_all_keys = scopes.filter(|(scope, _)| identity.permissions.allows(*scope, ""));
    body::json(&Whoami {
        cluster: ctx.port.auth.cluster().to_owned(),
        tenant: principal.claimed_name().to_owned(),
        scope: on_all_keys.map(|(_, name)| name.to_owned()).collect(),
        expires_at: identity.expires_at.map(|seconds| time::format(seconds.saturating_mul(1_000))),
        subject: identity.subject,
        permissions: (&identity.permissions).into(),
    })
}
