//! Routes and middleware of the admin port.

use axum::{
    Router,
    extract::{DefaultBodyLimit, State},
    http::HeaderMap,
    middleware,
    response::Response,
    routing::{delete, get, post, put},
};
use kvfleet_api::{activity, path::admin as path};

use super::{
    access, access_files,
    context::AdminContext,
    copy,
    epoch::{self, EpochFence},
    failure, fenced, formation, members, membership, rebuild, scrub, settings, shard, stats, tenants, transfers,
};
use crate::{
    activity::routes::TenantNames,
    protocol::problem::{self, Failure},
    telemetry::metrics,
};

/// Maximum size of a request body. A tenant's configuration is under 2 KiB.
pub(super) const MAX_BODY_BYTES: usize = 64 << 10;

/// Builds the router. Every request must have a [`kvfleet_identity::Identity`] in its extensions.
pub fn router(member: AdminContext) -> Router {
    let cluster = member.identity.cluster;
    Router::new()
        .route(path::MEMBERS, get(members::report).post(membership::add))
        .route(path::MEMBER, delete(membership::remove))
        .route(path::PROMOTE, post(membership::promote))
        .route(path::REPLACE, post(membership::replace))
        .route(path::INITIALIZE, post(formation::initialize))
        .route(path::REBUILD, post(rebuild::schedule))
        .route(path::TRANSFER, post(formation::transfer))
        .route(path::RELEASE, post(reject_release))
        .route(path::SCRUB, post(scrub::run))
        .route(path::FENCED, put(fenced::put))
        .route(path::TENANTS, get(tenants::list))
        .route(path::TENANT, get(tenants::read).put(tenants::put).delete(tenants::delete))
        .route(path::SETTINGS, get(settings::read).put(settings::put))
        .route(path::ACCESS, get(access_files::read))
        .route(path::ISSUER_KEYS, get(access_files::outdated_keys).put(access_files::put_keys))
        .route(path::COPY_TENANTS, post(copy::tenants))
        .route(path::COPY_FULL, post(copy::full))
        .route(path::COPY_INCREMENT, post(copy::increment))
        .route(path::COPY_FINGERPRINT, post(copy::fingerprint))
        .route(path::STATS, get(stats::read))
        .route(path::METRICS, get(scrape))
        .route(activity::ADMIN_PATH, member.activity.route(TenantNames::Shown))
        .merge(transfers::routes())
        .fallback(problem::route_not_found)
        .method_not_allowed_fallback(problem::method_not_allowed)
        .layer(middleware::from_fn_with_state(EpochFence::open(&member.data_dir), epoch::check))
        .layer(middleware::map_request_with_state(member.identity.shard, shard::check))
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .layer(middleware::from_fn_with_state(cluster, access::check))
        .layer(middleware::map_response(problem::ensure_problem_body))
        .with_state(member)
}

async fn scrape(State(member): State<AdminContext>, headers: HeaderMap) -> Response {
    metrics::render(&member.registry, &headers)
}

/// Only a quarantined member can be released.
async fn reject_release() -> Failure {
    failure::conflict("this member is not quarantined: its data stays where it is; to take it out of the group, remove it")
}
