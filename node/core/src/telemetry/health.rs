//! The health port: `/livez`, `/readyz` and `/startupz`. Each responds with 200 `ok` or a problem document, according to the [`Health`]
//! that the lifecycle sets.
//!
//! Liveness never depends on peers, the data on disk or Kubernetes. A process that responds is alive, and one that hits a storage failure
//! exits by itself.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use arc_swap::ArcSwap;
use axum::{
    Router,
    extract::State,
    http::header::CACHE_CONTROL,
    response::{IntoResponse, Response},
    routing::get,
};
use kvfleet_api::{Code, admin::MemberState};

use crate::protocol::problem::{self, Failure};

/// The member's health state. Clones share it.
#[derive(Clone)]
pub struct Health {
    phase: Arc<ArcSwap<Phase>>,
}

enum Phase {
    Starting,
    /// Started. `ready` returns the group's current readiness, or the reason that it is not ready.
    Running {
        ready: Box<dyn Fn() -> Result<(), String> + Send + Sync>,
        /// See [`Health::provisioned`].
        provisioned: AtomicBool,
    },
    /// Started but not ready, with the error code and the reason.
    Unavailable(Code, String),
}

impl Default for Health {
    /// Alive, not started, not ready.
    fn default() -> Self {
        Health {
            phase: Arc::new(ArcSwap::from_pointee(Phase::Starting)),
        }
    }
}

impl Health {
    /// Reports that the data directory is open and every port is listening. `ready` is called for each `/readyz`.
    pub fn set_started(&self, ready: impl Fn() -> Result<(), String> + Send + Sync + 'static) {
        self.phase.store(Arc::new(Phase::Running {
            ready: Box::new(ready),
            provisioned: AtomicBool::new(false),
        }));
    }

    /// Reports that the feature level has settled and the configured tenants are applied. The member is not ready before this.
    pub fn set_provisioned(&self) {
        if let Phase::Running { provisioned, .. } = &**self.phase.load() {
            provisioned.store(true, Ordering::Release);
        }
    }

    /// Reports a migration of the data directory. The member counts as started, so that a startup probe does not kill a long migration.
    pub fn set_migrating(&self) {
        let reason = "the member is migrating its data directory".to_owned();
        self.phase.store(Arc::new(Phase::Unavailable(Code::NoLeader, reason)));
    }

    /// Reports that the member is shutting down. It stays alive and started, but is no longer ready.
    pub fn set_draining(&self) {
        let reason = "the member is shutting down".to_owned();
        self.phase.store(Arc::new(Phase::Unavailable(Code::Draining, reason)));
    }

    /// Reports that the member cannot trust its data. It is alive and started, but not ready until it has been replaced.
    pub fn set_quarantined(&self, reason: &str) {
        let reason = format!("the member is quarantined: {reason}");
        self.phase.store(Arc::new(Phase::Unavailable(Code::Quarantined, reason)));
    }

    /// Returns the state to report: `Draining` during shutdown, otherwise `group_state`.
    pub fn member_state(&self, group_state: MemberState) -> MemberState {
        match &**self.phase.load() {
            Phase::Unavailable(Code::Draining, _) => MemberState::Draining,
            _ => group_state,
        }
    }

    /// Whether `/readyz` would succeed now.
    pub fn is_ready(&self) -> bool {
        self.readiness().is_ok()
    }

    fn readiness(&self) -> Result<(), Failure> {
        match &**self.phase.load() {
            Phase::Starting => Err(starting()),
            Phase::Running { ready, provisioned } => {
                ready().map_err(|reason| Failure::new(Code::NoLeader, reason))?;
                let waiting = || {
                    Failure::new(
                        Code::NoLeader,
                        "the member is waiting for the group's feature level and for its tenants",
                    )
                };
                provisioned.load(Ordering::Acquire).then_some(()).ok_or_else(waiting)
            }
            Phase::Unavailable(code, reason) => Err(Failure::new(*code, reason)),
        }
    }
}

pub fn router(health: Health) -> Router {
    Router::new()
        .route("/livez", get(async || ok()))
        .route("/readyz", get(readyz))
        .route("/startupz", get(startupz))
        .fallback(problem::route_not_found)
        .method_not_allowed_fallback(problem::method_not_allowed)
        .with_state(health)
}

async fn startupz(State(health): State<Health>) -> Result<Response, Failure> {
    match &**health.phase.load() {
        Phase::Starting => Err(starting()),
        Phase::Running { .. } | Phase::Unavailable(..) => Ok(ok()),
    }
}

async fn readyz(State(health): State<Health>) -> Result<Response, Failure> {
    health.readiness().map(|()| ok())
}

fn ok() -> Response {
    ([(CACHE_CONTROL, "no-store")], "ok\n").into_response()
}

fn starting() -> Failure {
    Failure::new(Code::NoLeader, "the member is starting")
}

#[cfg(test)]
mod tests {
    use axum::{body::Body, http::Request};
    use hyper::service::Service;
    use hyper_util::service::TowerToHyperService;

    use super::*;

    async fn probe(health: &Health, path: &str) -> (u16, String) {
        let request = Request::get(path).body(Body::empty()).expect("a request");
        let response = TowerToHyperService::new(router(health.clone()))
            .call(request)
            .await
            .expect("a router does not fail");
        let status = response.status().as_u16();
        let body = axum::body::to_bytes(response.into_body(), 4096).await.expect("a short body");
        (status, String::from_utf8_lossy(&body).into_owned())
    }

    #[tokio::test]
    async fn probes_follow_the_lifecycle() {
        let health = Health::default();
        let has_leader = Arc::new(AtomicBool::new(false));
        assert_eq!(probe(&health, "/livez").await.0, 200);
        assert_eq!(probe(&health, "/startupz").await.0, 503);
        assert_eq!(probe(&health, "/readyz").await.0, 503);

        let flag = Arc::clone(&has_leader);
        health.set_started(move || flag.load(Ordering::SeqCst).then_some(()).ok_or_else(|| "no leader".to_owned()));
        assert_eq!(probe(&health, "/startupz").await.0, 200);
        let (status, body) = probe(&health, "/readyz").await;
        assert_eq!(status, 503);
        assert!(body.contains(r#""code":"no-leader""#), "{body}");
        has_leader.store(true, Ordering::SeqCst);
        assert_eq!(probe(&health, "/readyz").await.0, 503);
        health.set_provisioned();
        assert_eq!(probe(&health, "/readyz").await, (200, "ok\n".to_owned()));
        assert_eq!(health.member_state(MemberState::Member), MemberState::Member);

        health.set_draining();
        let (status, body) = probe(&health, "/readyz").await;
        assert_eq!(status, 503);
        assert!(body.contains(r#""code":"draining""#), "{body}");
        assert_eq!(probe(&health, "/livez").await.0, 200);
        assert_eq!(probe(&health, "/startupz").await.0, 200);
        assert_eq!(health.member_state(MemberState::Member), MemberState::Draining);
    }

    #[tokio::test]
    async fn other_paths_are_not_found() {
        for path in ["/", "/metrics", "/livez/", "/admin/members"] {
            let (status, body) = probe(&Health::default(), path).await;
            assert_eq!(status, 404, "{path}");
            assert!(body.contains("route-not-found"), "{body}");
        }
    }
}
