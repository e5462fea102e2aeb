//! `DELETE /keys?prefix=`: deletes all records whose keys begin so. 200 when they are removed, 202 when they are absent and their bytes follow;
//! `GET /deletions/{revision}` says how much is left then.

use axum::{
    http::{HeaderName, HeaderValue, StatusCode, header},
    response::Response,
};
use kvfleet_api::{
    Code, header as kv, path,
    range::{RangeDeleted, RangeLeft},
};
use tokio::time::Instant;

use super::scan::{Count, check};
use crate::{
    app::{Action, App, Keys, PageLimits, Principal, Reading, Verb},
    http::{
        reply::{body, page::FRAME},
        request::{call::Call, headers, refuse},
    },
    protocol::problem::Failure,
    state::ScanRange,
};

pub(in crate::http) async fn delete(call: &mut Call, tenant: String) -> Result<Response, Failure> {
    let principal = call.principal()?;
    let mut query = call.query()?;
    let (prefix, all) = (query.take("prefix")?.unwrap_or_default(), query.flag("all")?);
    let (dry_run, ack) = (query.flag("dry_run")?, call.ack(&mut query)?);
    // First, so that a misspelled `prefix` is named, and not taken for none.
    query.finish()?;
    check_all(&prefix, all)?;
    headers::check(call.headers(), &[], &[])?;
    let range = ScanRange {
        prefix: Some(prefix.clone()),
        ..ScanRange::default()
    };
    check(&range)?;
    let deadline = call.deadline()?;
    call.upload.none().await?;

    let action = Action::new(&tenant, Verb::Delete, Keys::Range(&range), 0);
    let admission = call.port.app.admit(&principal, action, deadline).await?;
    if dry_run {
        let would_delete = Some(count(&call.port.app, (&principal, &tenant), &range, deadline).await?);
        return body::json(&RangeDeleted {
            would_delete,
            ..RangeDeleted::default()
        });
    }
    let done = call.port.app.delete_range(&admission, prefix, deadline).await?;
    call.port.app.acknowledge(ack, done.revision, deadline).await?;

    let address = |revision| path::of(&path::of(path::DELETION, &tenant), revision);
    let progress = done.revision.filter(|_| done.records.is_none()).map(address);
    let mut response = body::json(&RangeDeleted {
        deleted: done.records,
        revision: done.revision,
        progress: progress.clone(),
        would_delete: None,
    })?;
    if let Some(revision) = done.revision {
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

/// What is left of a range delete.
pub(in crate::http) async fn progress(call: &mut Call, tenant: String, revision: &str) -> Result<Response, Failure> {
    let principal = call.principal()?;
    let mut query = call.query()?;
    let reading = call.reading(&mut query)?;
    query.finish()?;
    headers::check(call.headers(), &[], &[])?;
    let revision = revision.parse().map_err(|_| {
        let detail = "a range delete is named by its revision, as in the progress address that was answered";
        Failure::new(Code::RouteNotFound, detail)
    })?;
    let (place, deadline) = ((tenant.as_str(), revision), call.deadline()?);
    let (left, seen) = call.port.app.left_to_delete(&principal, place, reading, deadline).await?;
    call.saw(&seen);
    body::json(&RangeLeft {
        left: left.records,
        more: left.more,
    })
}

/// What the keys begin with. Everything is deleted only by who says so: a variable that is empty by mistake must not empty a tenant.
fn check_all(prefix: &str, all: bool) -> Result<(), Failure> {
    match (prefix, all) {
        ("", false) => {
            let detail = "an empty prefix means every record of the tenant: say so with all=true, or give a prefix, or one key=";
            Err(refuse::parameter("all", detail))
        }
        ("", true) | (_, false) => Ok(()),
        (_, true) => Err(refuse::parameter("all", "it goes with an empty prefix only")),
    }
}

/// How many records there are, read in pages until the deadline: each is a read of its own, as for who scans.
async fn count(app: &App, (principal, tenant): (&Principal, &str), range: &ScanRange, deadline: Instant) -> Result<u64, Failure> {
    let (mut count, mut rest) = (0, range.clone());
    let limits = PageLimits {
        items: usize::MAX,
        memory: FRAME,
    };
    loop {
        let begin = |_, _| Count(0);
        let page = app.scan(principal, (tenant, rest), limits, Reading::default(), deadline, begin);
        let page = page.await?;
        count += page.page.0;
        match page.next {
            Some(reached) => rest = range.clone().after(reached),
            None => return Ok(count),
        }
    }
}
