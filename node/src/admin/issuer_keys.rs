//! `/admin/access/keys`: lets the operator deliver an issuer's new key sooner than the kubelet updates `access.json`.

use std::time::Duration;

use axum::{Json, body::Bytes, extract::State, http::StatusCode};
use kvfleet_api::{access::IssuerKeySet, admin::MemberState};
use tokio::time::{Instant, sleep};

use super::context::AdminContext;
use crate::protocol::{json, problem::Failure};

/// Below the timeout of the admin client.
const MAX_WAIT: Duration = Duration::from_secs(4);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Responds with the names of the issuers whose keys may be outdated. Waits while there are none.
pub(super) async fn outdated(State(member): State<AdminContext>) -> Json<Vec<String>> {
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

pub(super) async fn put(State(member): State<AdminContext>, body: Bytes) -> Result<StatusCode, Failure> {
    let keys: IssuerKeySet = json::parse(&json::to_utf8(body)?)?;
    member
        .auth
        .push_keys(&keys)
        .map_err(|error| json::invalid(&error.pointer, &error.detail))?;
    Ok(StatusCode::NO_CONTENT)
}
