//! Handlers for `/admin/transfers`, which replace a tenant's records. The requests are defined in [`kvfleet_api::backup`].

mod entries;
#[cfg(any(test, fuzzing))]
#[allow(clippy::type_complexity)]
pub(crate) mod fuzzing;
mod history;
mod load;
mod moves;
mod propose;
mod requests;
mod standby;

use std::sync::Arc;

use axum::{
    Json, Router,
    body::Bytes,
    extract::{DefaultBodyLimit, RawQuery, Request, State},
    routing::post,
};
use kvfleet_api::{backup::Transfer, path::admin as path};
use propose::propose;

use super::{context::AdminContext, failure};
use crate::{
    protocol::{json, problem::Failure},
    runtime,
    state::transfers::TransferCommand,
};

/// Maximum size of a commit's body, which may have 500 users with 16 rules each.
const MAX_COMMIT_BYTES: usize = 16 << 20;
/// Maximum size of a page of rows, whose last may be an idempotency record of 2 MiB, in base64.
const MAX_ROWS_BYTES: usize = 4 << 20;

pub(super) fn routes() -> Router<AdminContext> {
    let loader = Arc::new(load::Loader::default());
    let load = move |State(member): State<AdminContext>, request: Request| async move { loader.load(&member, request).await.map(Json) };
    Router::new()
        .route(path::TRANSFERS_LIST, post(history::list))
        .route(path::TRANSFERS_NOTE, post(history::note))
        .route(path::TRANSFERS_STAGE, post(stage))
        .route(path::TRANSFERS_LOAD, post(load))
        .route(path::TRANSFERS_COMMIT, post(commit).layer(DefaultBodyLimit::max(MAX_COMMIT_BYTES)))
        .route(path::TRANSFERS_DROP, post(drop_staged))
        .route(path::STANDBY, post(standby::step).layer(DefaultBodyLimit::max(MAX_COMMIT_BYTES)))
        .route(path::MOVE, post(moves::step))
        .route(path::MOVES, post(moves::list))
        .route(path::ROWS_READ, post(moves::read_rows))
        .route(path::ROWS_LOAD, post(moves::load_rows).layer(DefaultBodyLimit::max(MAX_ROWS_BYTES)))
}

async fn stage(State(member): State<AdminContext>, body: Bytes) -> Result<Json<Transfer>, Failure> {
    let command = requests::stage(&json::to_utf8(body)?)?;
    single(propose(&member, command).await?)
}

async fn commit(State(member): State<AdminContext>, RawQuery(query): RawQuery, body: Bytes) -> Result<Json<Transfer>, Failure> {
    let parsed = runtime::blocking(move || requests::commit(&json::to_utf8(body)?)).await;
    let mut command = parsed.map_err(|_| failure::internal("the request could not be parsed; try again"))??;
    if let (TransferCommand::Commit(commit), Some(query)) = (&mut command, query) {
        commit.notifications.0 = requests::notifications(&query)?;
    }
    single(propose(&member, command).await?)
}

async fn drop_staged(State(member): State<AdminContext>, body: Bytes) -> Result<Json<Vec<Transfer>>, Failure> {
    let selector = requests::selector(&json::to_utf8(body)?)?;
    let id = selector.id;
    let tenant = selector.tenant;
    propose(&member, TransferCommand::Drop { id, tenant }).await.map(Json)
}

fn single(mut transfers: Vec<Transfer>) -> Result<Json<Transfer>, Failure> {
    let transfer = transfers.pop().map(Json);
    transfer.ok_or_else(|| failure::internal("the state machine returned no transfer"))
}
