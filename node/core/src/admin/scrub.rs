//! `POST /admin/scrub`: checks this member's rows against their digest now.

use axum::{Json, extract::State};
use kvfleet_api::admin::Scrubbed;

use super::context::AdminContext;
use crate::protocol::problem::Failure;

pub(super) async fn run(State(member): State<AdminContext>) -> Result<Json<Scrubbed>, Failure> {
    let mut scrubbed = Scrubbed::default();
    scrubbed.clean = member.group.scrub().await?;
    scrubbed.corrected_at_ms = member.views.latest().digest_corrected_ms();
    Ok(Json(scrubbed))
}
