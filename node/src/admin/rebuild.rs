//! `POST /admin/membership/rebuild`: the order is checked and written to the data directory. The next start carries it out, because the log
//! cannot be changed under a running Raft.

use std::sync::Arc;

use axum::{body::Bytes, extract::State, http::StatusCode};
use kvfleet_api::{Code, admin::Rebuild};

use super::{context::AdminContext, failure};
use crate::{
    data_dir::PendingRebuild,
    protocol::{json, problem::Failure},
};

/// Leaves room for every later term, also as a JSON number.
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
    let (cluster, id) = (member.identity.cluster, member.identity.member);
    if cluster_id.parse() != Ok(cluster) {
        return Err(failure::conflict(format!(
            "this member belongs to cluster {cluster}, not {cluster_id}"
        )));
    }
    match (survivor == id, member.group.status().term >= term) {
        (true, false) => {}
        // It is in the new group already.
        (false, true) => return Ok(StatusCode::NO_CONTENT),
        (false, false) => {
            return Err(failure::conflict(format!(
                "this member is {id}, not {survivor}: call the member with that id"
            )));
        }
        (true, true) => return Err(failure::conflict(format!("this member has reached term {term}: name a higher one"))),
    }
    if member.log.last().is_none() {
        return Err(failure::conflict("this member holds no data: rebuild from one that does"));
    }
    if member.group.is_ready() {
        return Err(failure::conflict(
            "this member's group has a quorum: replace or remove the lost members instead",
        ));
    }
    // One task, so that a caller that hangs up cannot leave an order that a much later start would find.
    let (directory, requested) = (Arc::clone(&member.data_dir), Arc::clone(&member.rebuild_requested));
    let written = tokio::task::spawn_blocking(move || PendingRebuild::write(&directory, term).map(|()| requested.notify_one())).await;
    let written = written.map_err(|error| failure::internal(error.to_string()))?;
    written.map_err(|error| failure::internal(error.to_string()))?;
    tracing::warn!(
        term,
        "a rebuild is ordered: the process ends, and starts again as the only voter of a new group"
    );
    Ok(StatusCode::NO_CONTENT)
}
