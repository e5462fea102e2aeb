//! `POST /admin/membership/rebuild`: validates the request and writes it to the data directory. The next start performs the rebuild,
//! because the log cannot be changed while Raft is running.

use std::sync::Arc;

use axum::{body::Bytes, extract::State, http::StatusCode};
use kvfleet_api::{Code, admin::Rebuild};

use super::{context::AdminContext, failure};
use crate::{
    data_dir::PendingRebuild,
    protocol::{json, problem::Failure},
};

/// Leaves headroom for later terms to stay exact as JSON numbers.
const MAX_TERM: u64 = 1 << 52;

pub(super) async fn schedule(State(member): State<AdminContext>, body: Bytes) -> Result<StatusCode, Failure> {
    let Rebuild {
        cluster_id,
        survivor,
        term,
    } = json::parse(&json::to_utf8(body)?)?;
    if !(1..MAX_TERM).contains(&term) || !term.is_multiple_of(Rebuild::TERM_STEP) {
        let detail = "term must be the next multiple of 1000000000 above the term in GET /admin/members";
        return Err(Failure::new(Code::InvalidBody, detail).pointer("/term"));
    }
    let cluster = member.identity.cluster;
    let id = member.identity.member;
    if cluster_id.parse() != Ok(cluster) {
        return Err(failure::conflict(format!(
            "this member belongs to cluster {cluster}, not {cluster_id}"
        )));
    }
    match (survivor == id, member.group.status().term >= term) {
        (true, false) => {}
        // This member is already in the new group.
        (false, true) => return Ok(StatusCode::NO_CONTENT),
        (false, false) => {
            return Err(failure::conflict(format!(
                "this member is {id}, not {survivor}: send the request to the member with that id"
            )));
        }
        (true, true) => {
            return Err(failure::conflict(format!(
                "this member has reached term {term}: specify a higher one"
            )));
        }
    }
    if member.log.last().is_none() {
        return Err(failure::conflict("this member holds no data: rebuild from one that does"));
    }
    if member.group.is_ready() {
        return Err(failure::conflict(
            "this member's group has a quorum: replace or remove the lost members instead",
        ));
    }
    // Write and notify in one task. Otherwise a client that disconnects could leave a request behind for a much later start to find.
    let directory = Arc::clone(&member.data_dir);
    let requested = Arc::clone(&member.rebuild_requested);
    let written = tokio::task::spawn_blocking(move || PendingRebuild::write(&directory, term).map(|()| requested.notify_one())).await;
    let written = written.map_err(|error| failure::internal(error.to_string()))?;
    written.map_err(|error| failure::internal(error.to_string()))?;
    tracing::warn!(
        term,
        "rebuild requested: the process exits and restarts as the only voter of a new group"
    );
    Ok(StatusCode::NO_CONTENT)
}
