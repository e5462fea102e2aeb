//! `POST /auth/register`, `GET /users`, and `PATCH` and `DELETE /users/{name}`.

use axum::{
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kvfleet_api::access::{self as api, check_name};
use serde::Serialize;

use super::{
    bodies,
    steps::{Page, admit, read_body},
};
use crate::{
    app::{AccountVerb, SELF_ALIAS},
    http::{
        request::{context::RequestContext, reject},
        response::body,
    },
    protocol::{problem::Failure, time},
    state::{
        access::Permissions,
        accounts::{User, format_id},
    },
};

#[derive(Serialize)]
struct UserJson {
    id: String,
    username: String,
    #[serde(flatten)]
    permissions: api::Permissions,
    created_at: String,
}

fn describe(username: String, id: u128, permissions: Permissions, created_at_ms: u64) -> UserJson {
    UserJson {
        id: format_id(id),
        username,
        permissions: (&permissions).into(),
        created_at: time::format(created_at_ms),
    }
}

fn describe_user(user: User) -> UserJson {
    describe(user.name, user.id, user.permissions, user.created_at_ms)
}

/// Registers in the token's tenant. A ServiceAccount or OIDC token names it with the `tenant` parameter.
pub(super) async fn register(ctx: &mut RequestContext) -> Result<Response, Failure> {
    let tenant = ctx.query().and_then(|mut query| query.take("tenant")).ok().flatten();
    let (mut call, _) = admit(ctx, tenant.as_deref().unwrap_or(SELF_ALIAS), AccountVerb::Manage, |query| {
        query.take("tenant")
    })
    .await?;
    let (name, password, permissions) = bodies::registration(&read_body(ctx, &mut call.options).await?)?;
    let user = ctx.port.accounts.register(&call, name, &password, permissions).await?;
    Ok((StatusCode::CREATED, body::json(&describe_user(user))?).into_response())
}

pub(super) async fn list(ctx: &mut RequestContext, tenant: &str) -> Result<Response, Failure> {
    let parse_cursor = |name: &str| check_name("", name).ok().map(|()| name.to_owned());
    let (call, page) = admit(ctx, tenant, AccountVerb::Manage, |query| Page::parse(query, parse_cursor)).await?;
    let users = ctx.port.accounts.users(&call, page.after.clone(), page.read_limit()).await?;
    page.respond(users, |user| user.name.clone(), describe_user)
}

pub(super) async fn update(ctx: &mut RequestContext, tenant: &str, name: &str) -> Result<Response, Failure> {
    let (mut call, ()) = admit(ctx, tenant, AccountVerb::UpdateUser(name), |_| Ok(())).await?;
    check_path_name(name)?;
    let change = bodies::user_change(&read_body(ctx, &mut call.options).await?)?;
    let (id, permissions, created_at_ms) = ctx.port.accounts.update_user(&call, name, change).await?;
    body::json(&describe(name.to_owned(), id, permissions, created_at_ms))
}

pub(super) async fn delete(ctx: &mut RequestContext, tenant: &str, name: &str) -> Result<Response, Failure> {
    let (call, ()) = admit(ctx, tenant, AccountVerb::Revoke, |_| Ok(())).await?;
    check_path_name(name)?;
    ctx.body.expect_empty().await?;
    ctx.port.accounts.delete_user(&call, name.to_owned()).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// A 204 for `Ada` would claim that `ada` has been deleted.
fn check_path_name(name: &str) -> Result<(), Failure> {
    check_name("", name).map_err(|error| reject::parameter("name", error.detail))
}
