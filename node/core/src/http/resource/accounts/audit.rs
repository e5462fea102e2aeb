//! `GET /audit`: the changes of a tenant's credentials and limits, and its logins, newest first.

use axum::response::Response;
use serde::Serialize;

use super::steps::{Page, admit};
use crate::{
    app::AccountVerb,
    http::request::context::RequestContext,
    protocol::{problem::Failure, time},
    state::accounts::AuditEntry,
};

#[derive(Serialize)]
struct EntryJson {
    revision: u64,
    time: String,
    actor: String,
    action: String,
    target: String,
    trace_id: String,
}

pub(super) async fn list(ctx: &mut RequestContext, tenant: &str) -> Result<Response, Failure> {
    let (call, page) = admit(ctx, tenant, AccountVerb::Manage, |query| {
        Page::parse(query, |text| text.parse().ok())
    })
    .await?;
    let entries = ctx.port.accounts.audit(&call, page.after, page.read_limit()).await?;
    let describe = |entry: AuditEntry| EntryJson {
        revision: entry.revision,
        time: time::format(entry.time_ms),
        actor: entry.actor,
        action: entry.action,
        target: entry.target,
        trace_id: entry.trace_id,
    };
    page.respond(entries, |entry| entry.revision.to_string(), describe)
}
