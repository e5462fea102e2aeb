//! The endpoints for tokens, users, sessions and the audit trail, and the steps that their handlers share.

mod audit;
mod bodies;
#[cfg(any(test, fuzzing))]
#[allow(clippy::type_complexity)]
pub(crate) mod fuzzing;
mod sessions;
mod steps;
mod tokens;
mod users;

use axum::{
    http::{HeaderValue, Method, header},
    response::Response,
};

use crate::{
    http::{request::context::RequestContext, route::AccountResource},
    protocol::problem::Failure,
};

/// Runs the handler for the request's method. Returns `None` if the resource does not support it.
pub(in crate::http) async fn dispatch(
    ctx: &mut RequestContext,
    tenant: &str,
    resource: AccountResource,
) -> Option<Result<Response, Failure>> {
    let method = Some(ctx.head.method.clone()).filter(|method| method != Method::HEAD);
    let outcome = match (resource, method.unwrap_or(Method::GET)) {
        (AccountResource::Tokens, Method::POST) => tokens::create(ctx, tenant).await,
        (AccountResource::Tokens, Method::GET) => tokens::list(ctx, tenant).await,
        (AccountResource::Tokens, Method::DELETE) => tokens::revoke_all(ctx, tenant).await,
        (AccountResource::Token(id), Method::DELETE) => tokens::revoke(ctx, tenant, &id).await,
        (AccountResource::Register, Method::POST) => users::register(ctx).await,
        (AccountResource::Users, Method::GET) => users::list(ctx, tenant).await,
        (AccountResource::User(name), Method::PATCH) => users::update(ctx, tenant, &name).await,
        (AccountResource::User(name), Method::DELETE) => users::delete(ctx, tenant, &name).await,
        (AccountResource::Login, Method::POST) => sessions::login(ctx).await,
        (AccountResource::Refresh, Method::POST) => sessions::refresh(ctx).await,
        (AccountResource::Logout, Method::POST) => sessions::logout(ctx).await,
        (AccountResource::Audit, Method::GET) => audit::list(ctx, tenant).await,
        _ => return None,
    };
    // These requests have their own rate limit, and are not charged to the tenant's.
    ctx.tenant = None;
    Some(outcome.map(|mut response| {
        response
            .headers_mut()
            .insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }))
}
