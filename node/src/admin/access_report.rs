//! `GET /admin/access`: the access files that this member uses.

use axum::{Json, extract::State};
use kvfleet_api::{Code, access::AccessReport};

use super::context::AdminContext;
use crate::protocol::problem::Failure;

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
