//! The admin port of a quarantined member, which cannot trust its data and does not run Raft.
//!
//! Serves `GET /admin/members`, `/admin/stats`, `/admin/metrics` and `POST /admin/release`. Every other request gets 503 `quarantined`.

use std::{path::PathBuf, sync::Arc};

use axum::{
    Json, Router,
    extract::{DefaultBodyLimit, State},
    http::HeaderMap,
    middleware,
    response::Response,
    routing::{get, post},
};
use kvfleet_api::{
    Code,
    admin::{LevelRange, MemberReport, MemberState, Released},
    path::admin as path,
};
use kvfleet_identity::ClusterId;
use prometheus_client::registry::Registry;
use serde::Serialize;
use tokio::sync::{mpsc, oneshot};

use super::{
    access,
    context::storage_used,
    epoch::{self, EpochFence},
    failure,
    router::MAX_BODY_BYTES,
    shard,
};
use crate::{
    data_dir::FORMAT,
    net::tls::TlsDirectory,
    protocol::problem::{self, Failure},
    telemetry::metrics,
};

/// Channel for the result of a release: the new member's id, or the reason for the failure.
pub type ReleaseReply = oneshot::Sender<Result<u64, String>>;

/// Handler state of a quarantined member. Cheap to clone.
#[derive(Clone)]
pub struct QuarantineContext {
    pub cluster: ClusterId,
    pub shard: u32,
    /// The member id, or `None` if the identity file is unreadable.
    pub member: Option<u64>,
    pub name: Arc<str>,
    pub tls: TlsDirectory,
    /// The feature levels that this binary supports.
    pub supported_levels: LevelRange,
    /// The reason for the quarantine.
    pub reason: Arc<str>,
    pub data_dir: Arc<PathBuf>,
    pub registry: Arc<Registry>,
    /// Accepts one release request at a time.
    pub release: mpsc::Sender<ReleaseReply>,
}

/// Builds the router. Every request must have a [`kvfleet_identity::Identity`] in its extensions.
pub fn router(member: QuarantineContext) -> Router {
    let cluster = member.cluster;
    Router::new()
        .route(path::MEMBERS, get(report))
        .route(path::STATS, get(stats))
        .route(path::METRICS, get(scrape))
        .route(path::RELEASE, post(release))
        .fallback(reject)
        .method_not_allowed_fallback(reject)
        .layer(middleware::from_fn_with_state(EpochFence::open(&member.data_dir), epoch::check))
        .layer(middleware::map_request_with_state(member.shard, shard::check))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .layer(middleware::from_fn_with_state(cluster, access::check))
        .layer(middleware::map_response(problem::ensure_problem_body))
        .with_state(member)
}

async fn report(State(member): State<QuarantineContext>) -> Json<MemberReport> {
    Json(MemberReport {
        cluster_id: member.cluster.to_string(),
        shard: member.shard,
        // 0 is never a valid member id.
        id: member.member.unwrap_or(0),
        name: member.name.to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        format: FORMAT,
        state: MemberState::Quarantined,
        reason: Some(member.reason.to_string()),
        role: None,
        ready: false,
        fenced: None,
        term: 0,
        leader: None,
        last_log_index: None,
        last_log_term: None,
        trust: Some(member.tls.trust()),
        applied_index: None,
        applied_revision: 0,
        members: Vec::new(),
        change: None,
        level: None,
        level_held_by: Vec::new(),
        supported_levels: member.supported_levels,
        storage_used: storage_used(&member.data_dir).await,
        disk: None,
        tenants: 0,
    })
}

/// The stats that are available without the log and the state machine.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Stats {
    format: u32,
    version: &'static str,
    state: MemberState,
    reason: String,
    storage_used: u64,
    resident_memory: Option<u64>,
}

async fn stats(State(member): State<QuarantineContext>) -> Json<Stats> {
    Json(Stats {
        format: FORMAT,
        version: env!("CARGO_PKG_VERSION"),
        state: MemberState::Quarantined,
        reason: member.reason.to_string(),
        storage_used: storage_used(&member.data_dir).await,
        resident_memory: metrics::resident_bytes(),
    })
}

async fn scrape(State(member): State<QuarantineContext>, headers: HeaderMap) -> Response {
    metrics::render(&member.registry, &headers)
}

/// Moves the data aside if the leader permits it. The member then starts again as a new one.
async fn release(State(member): State<QuarantineContext>) -> Result<Json<Released>, Failure> {
    let (reply, released) = oneshot::channel();
    let in_progress = || failure::conflict("this member is already being released; check GET /admin/members");
    member.release.try_send(reply).map_err(|_| in_progress())?;
    match released.await {
        Ok(Ok(id)) => Ok(Json(Released { id })),
        Ok(Err(reason)) => Err(failure::conflict(format!("not released: {reason}"))),
        Err(_) => Err(in_progress()),
    }
}

async fn reject(State(member): State<QuarantineContext>) -> Failure {
    let detail = format!(
        "this member is quarantined: {}; try another member, and POST /admin/release here to have this one replaced",
        member.reason
    );
    Failure::new(Code::Quarantined, detail)
}
