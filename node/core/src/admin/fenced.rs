//! `PUT /admin/fenced`: takes this member out of service or returns it to service. A fenced member still replicates and votes.

use axum::{body::Bytes, extract::State, http::StatusCode};
use kvfleet_api::admin::Fenced;

use super::{context::AdminContext, failure};
use crate::{
    data_dir::save_fenced,
    protocol::{json, problem::Failure},
};

pub(super) async fn put(State(member): State<AdminContext>, body: Bytes) -> Result<StatusCode, Failure> {
    let Fenced { fenced } = json::parse(&json::to_utf8(body)?)?;
    // Apply the change before persisting it: a failing disk is one reason to fence a member.
    member.group.set_fenced(fenced);
    tracing::info!(fenced, "the member's fence was changed");
    let stored = tokio::task::spawn_blocking(move || save_fenced(&member.data_dir, fenced).map_err(|error| error.to_string())).await;
    match stored.unwrap_or_else(|error| Err(error.to_string())) {
        Ok(()) => Ok(StatusCode::NO_CONTENT),
        Err(error) => Err(failure::internal(format!(
            "the change holds only until the member restarts: {error}"
        ))),
    }
}
