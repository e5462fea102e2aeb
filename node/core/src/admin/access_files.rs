//! `/admin/access` reports the access files that this member uses. `/admin/access/keys` lets the operator deliver an issuer's new key
//! sooner than the kubelet updates `access.json`.

use std::time::Duration;

use axum::{Json, body::Bytes, extract::State, http::StatusCode};
use kvfleet_api::{
    Code,
    access::{AccessReport, IssuerKeySet},
    admin::MemberState,
};
use tokio::time::{Instant, sleep};

use super::context::AdminContext;
use crate::protocol::{json, problem::Failure};

/// Reloads the files first, so that a caller can wait for a change to take effect.
pub(super) async fn read(State(member): State<AdminContext>) -> Result<Json<AccessReport>, Failure> {
    let report = tokio::task::spawn_blocking(move || {
        let mut report = member.auth.report();
        member.data_tls.complete_report(&mut report);
        report
    });
    let failed = |error| Failure::new(Code::Internal, format!("cannot read the access files: {error}"));
    report.await.map(Json).map_err(failed)
}

/// Below the timeout of the admin client.
const MAX_WAIT: Duration = Duration::from_secs(4);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Responds with the names of the issuers whose keys may be outdated. Waits while there are none.
pub(super) async fn outdated_keys(State(member): State<AdminContext>) -> Json<Vec<String>> {
    let start = Instant::now();
    loop {
        let issuers = member.auth.outdated_issuers();
        let is_draining = member.health.member_state(MemberState::Member) == MemberState::Draining;
        if !issuers.is_empty() || is_draining || start.elapsed() >= MAX_WAIT {
            return Json(issuers);
        }
        sleep(CHECK_INTERVAL).await;
    }
}

pub(super) async fn put_keys(State(member): State<AdminContext>, body: Bytes) -> Result<StatusCode, Failure> {
    let keys: IssuerKeySet = json::parse(&json::to_utf8(body)?)?;
    member
        .auth
        .push_keys(&keys)
        .map_err(|error| json::invalid(&error.pointer, &error.detail))?;
    Ok(StatusCode::NO_CONTENT)
}
