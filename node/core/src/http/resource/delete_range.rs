//! `DELETE /keys?prefix=`: deletes all records with a prefix. Returns 200 if they are removed, or 202 if they are hidden and their removal
//! continues in the background. `GET /deletions/{revision}` reports the progress.

use axum::{
    http::{HeaderName, HeaderValue, StatusCode, header},
    response::Response,
};
use kvfleet_api::{
    Code, header as kv, path,
    range::{RangeDeleted, RangeLeft},
};

use super::scan::check_range;
use crate::{
    app::{Action, Keys, ReadOptions, Verb},
    http::{
        request::{context::RequestContext, headers, idempotency::Payload, reject},
        response::body,
    },
    protocol::problem::Failure,
    state::ScanRange,
};

pub(in crate::http) async fn delete(ctx: &mut RequestContext, tenant: String) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let prefix = query.take("prefix")?.unwrap_or_default();
    let all = query.flag("all")?;
    let dry_run = query.flag("dry_run")?;
    let ack = ctx.ack(&mut query)?;
    // Check this first, so that a misspelled `prefix` is reported and not treated as absent.
    query.finish()?;
    check_all(&prefix, all)?;
    headers::check(ctx.headers(), &[kv::IDEMPOTENCY_KEY], &[])?;
    let ids = ctx.request_ids(&[], Payload::Opaque, false)?;
    let range = ScanRange {
        prefix: Some(prefix.clone()),
        ..ScanRange::default()
    };
    check_range(&range)?;
    let deadline = ctx.deadline()?;
    ctx.body.expect_empty().await?;

    let action = Action::new(&tenant, Verb::Delete, Keys::Range(&range), 0);
    let admission = ctx.port.app.admit(&principal, action, deadline).await?;
    if dry_run {
        let options = ReadOptions::default();
        let (count, _) = ctx
            .port
            .app
            .count(&principal, &tenant, Verb::DryRun, &range, options, deadline)
            .await?;
        return body::json(&RangeDeleted {
            would_delete: Some(count),
            ..RangeDeleted::default()
        });
    }
    let app = &ctx.port.app;
    let propose = |prefix, request| app.delete_range(&admission, prefix, request, deadline);
    let result = ids.submit(prefix, propose).await?;
    ctx.port.app.wait_for_ack(ack, result.revision, deadline).await?;

    let address = |revision| path::of(&path::of(path::DELETION, &tenant), revision);
    let progress = if result.records.is_none() {
        result.revision.map(address)
    } else {
        None
    };
    let mut response = body::json(&RangeDeleted {
        deleted: result.records,
        revision: result.revision,
        progress: progress.clone(),
        would_delete: None,
    })?;
    if let Some(revision) = result.revision {
        response
            .headers_mut()
            .insert(HeaderName::from_static(kv::REVISION), revision.into());
    }
    if let Some(progress) = progress {
        *response.status_mut() = StatusCode::ACCEPTED;
        if let Ok(progress) = HeaderValue::from_str(&progress) {
            response.headers_mut().insert(header::LOCATION, progress);
        }
    }
    Ok(response)
}

/// Returns the number of records that a range delete has yet to remove.
pub(in crate::http) async fn progress(ctx: &mut RequestContext, tenant: String, revision: &str) -> Result<Response, Failure> {
    let principal = ctx.principal()?;
    let mut query = ctx.query()?;
    let options = ctx.read_options(&mut query)?;
    query.finish()?;
    headers::check(ctx.headers(), &[], &[])?;
    let revision = revision.parse().map_err(|_| {
        let detail = "a range delete is identified by its revision, as in the `progress` URL of its response";
        Failure::new(Code::RouteNotFound, detail)
    })?;
    let deadline = ctx.deadline()?;
    let (backlog, info) = ctx.port.app.range_backlog(&principal, &tenant, revision, options, deadline).await?;
    ctx.record_read(&info);
    body::json(&RangeLeft {
        left: backlog.records,
        more: backlog.more,
    })
}

/// Requires `all=true` to delete everything, so that an accidentally empty variable cannot wipe a tenant.
fn check_all(prefix: &str, all: bool) -> Result<(), Failure> {
    match (prefix, all) {
        ("", false) => {
            let detail = "an empty prefix means every record of the tenant: confirm it with all=true, or give a prefix, or one key=";
            Err(reject::parameter("all", detail))
        }
        ("", true) | (_, false) => Ok(()),
        (_, true) => Err(reject::parameter("all", "requires an empty prefix")),
    }
}
