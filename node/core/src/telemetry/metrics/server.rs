//! Builds the Prometheus registry and serves the metrics port.

use std::sync::Arc;

use axum::{
    Router,
    extract::State,
    http::{
        HeaderMap,
        header::{ACCEPT, CONTENT_TYPE, VARY},
    },
    response::{IntoResponse, Response},
    routing::get,
};
use kvfleet_api::Code;
use kvfleet_process_metrics::ProcessMetrics;
use prometheus_client::{
    encoding::{prometheus_text, text as open_metrics},
    metrics::info::Info,
    registry::Registry,
};

use super::{components, member::MemberMetrics, requests::RequestMetrics};
use crate::{
    net::connections::ConnectionLimiter,
    protocol::{
        accept,
        problem::{self, Failure},
    },
};

/// Builds the registry. Names start with `kvfleet_`, except for the standard `process_*` metrics.
pub fn registry(requests: &RequestMetrics, ports: Vec<Arc<ConnectionLimiter>>, member: &MemberMetrics) -> Registry {
    let connections = MemberMetrics::default();
    connections.set_source(move || components::ports(&ports));
    let mut registry = Registry::default();
    registry.register_collector(Box::new(ProcessMetrics));
    let prefixed = registry.sub_registry_with_prefix("kvfleet");
    prefixed.register(
        "build",
        "The version of kvnode",
        Info::new([("version", env!("CARGO_PKG_VERSION"))]),
    );
    requests.register(prefixed);
    prefixed.register_collector(Box::new(connections));
    prefixed.register_collector(Box::new(member.clone()));
    registry
}

/// Encodes one scrape as OpenMetrics. This never fails with the collectors of this module.
pub fn exposition(registry: &Registry) -> Result<String, std::fmt::Error> {
    let mut text = String::new();
    open_metrics::encode(&mut text, registry)?;
    Ok(text)
}

/// Serves `/metrics`, and the port's other `routes`.
pub fn router(registry: Arc<Registry>, routes: Router<Arc<Registry>>) -> Router {
    routes
        .route("/metrics", get(scrape))
        .fallback(problem::route_not_found)
        .method_not_allowed_fallback(problem::method_not_allowed)
        .with_state(registry)
}

async fn scrape(State(registry): State<Arc<Registry>>, headers: HeaderMap) -> Response {
    render(&registry, &headers)
}

/// Renders one scrape: as OpenMetrics if `Accept` prefers it or is absent, otherwise in the Prometheus text format.
pub(crate) fn render(registry: &Registry, headers: &HeaderMap) -> Response {
    let (media_type, text) = if !headers.contains_key(ACCEPT) || accept::prefers(headers, "application/openmetrics-text", "text/plain") {
        ("application/openmetrics-text; version=1.0.0; charset=utf-8", exposition(registry))
    } else {
        let mut text = String::new();
        let written = prometheus_text::encode(&mut text, registry);
        (prometheus_text::CONTENT_TYPE, written.map(|()| text))
    };
    match text {
        Ok(text) => ([(CONTENT_TYPE, media_type), (VARY, "accept")], text).into_response(),
        Err(error) => Failure::new(Code::Internal, format!("the metrics cannot be written: {error}")).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kvfleet_api::{
        Code,
        admin::{MemberState, Role},
    };

    use super::*;
    use crate::{
        log,
        raft::{GroupStatus, SnapshotCounters},
        state::Machine,
        storage::FjallStoreManager,
        telemetry::metrics::{MetricSample, Observation, components},
    };

    /// Returns the metrics of a member with this term and fsync count.
    fn member(term: u64, fsyncs: u64) -> MemberMetrics {
        let status = GroupStatus {
            state: MemberState::Member,
            role: Some(Role::Primary),
            term,
            leader: None,
            has_contact: false,
            members: Vec::new(),
            last_log_index: Some(2 * term),
            committed_index: None,
            applied_index: None,
            last_heartbeat_age: None,
            clock_skew_ms: 0,
            recovered: true,
        };
        let snapshots = SnapshotCounters {
            purged_index: Some(9),
            ..SnapshotCounters::default()
        };
        let log = log::WalMetrics {
            fsyncs,
            ..log::WalMetrics::default()
        };
        let directory = tempfile::tempdir().expect("a directory");
        let store = FjallStoreManager::open(directory.path()).expect("a store");
        let (_machine, views) = Machine::open(store).expect("a state machine");
        fixed_metrics(
            [
                components::raft(&status, &snapshots),
                components::log(&log),
                components::state(&views.latest()),
            ]
            .concat(),
        )
    }

    fn fixed_metrics(metrics: Vec<MetricSample>) -> MemberMetrics {
        let member = MemberMetrics::default();
        member.set_source(move || metrics.clone());
        member
    }

    #[test]
    fn scrape_includes_request_and_member_metrics() {
        let requests = RequestMetrics::default();
        let observed = Observation {
            route: "/keys/{key}",
            method: "PUT",
            status: 201,
            code: None,
            elapsed: Duration::from_micros(300),
        };
        requests.observe(observed);
        requests.observe(Observation {
            status: 403,
            code: Some(Code::StorageQuotaExceeded),
            ..observed
        });
        let text = exposition(&registry(&requests, vec![ConnectionLimiter::new("data", 7)], &member(7, 5))).expect("writing into a string");
        for line in [
            r#"kvfleet_http_requests_total{route="/keys/{key}",method="PUT",status="201",code=""} 1"#,
            r#"kvfleet_http_requests_total{route="/keys/{key}",method="PUT",status="403",code="storage-quota-exceeded"} 1"#,
            r#"kvfleet_http_request_duration_seconds_bucket{le="0.0005",route="/keys/{key}",method="PUT"} 2"#,
            "kvfleet_raft_term 7",
            "kvfleet_raft_is_leader 1",
            "kvfleet_log_fsyncs_total 5",
            "kvfleet_raft_purged_index 9",
            "kvfleet_state_digest_index 0",
            r#"kvfleet_state_digest_info{applied_index="0",digest="00000000000000000000000000000000"} 1"#,
            r#"kvfleet_changes_total{kind="put"} 0"#,
            r#"kvfleet_changes_total{kind="delete"} 0"#,
            r#"kvfleet_changes_total{kind="expire"} 0"#,
            r#"kvfleet_changes_total{kind="evict"} 0"#,
            r#"kvfleet_connections{port="data"} 0"#,
            r#"kvfleet_connections_limit{port="data"} 7"#,
            r#"kvfleet_connections_shed_total{port="data"} 0"#,
            r#"kvfleet_connections_delayed_total{port="data"} 0"#,
            "kvfleet_logging_lost_lines_total 0",
            "kvfleet_tenant_metrics_limit 0",
            "# EOF",
        ] {
            assert!(text.lines().any(|found| found == line), "`{line}` is missing in:\n{text}");
        }
        assert!(text.contains("process_resident_memory_bytes "), "{text}");
    }

    #[test]
    fn format_follows_the_accept_header() {
        let registry = registry(&RequestMetrics::default(), Vec::new(), &member(7, 5));
        let prometheus = "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.2,*/*;q=0.1";
        for (accept, media_type) in [
            (Some(prometheus), "application/openmetrics-text; version=1.0.0; charset=utf-8"),
            (Some("application/openmetrics-text;q=0"), "text/plain; version=0.0.4; charset=utf-8"),
            (Some("*/*"), "text/plain; version=0.0.4; charset=utf-8"),
            (None, "application/openmetrics-text; version=1.0.0; charset=utf-8"),
        ] {
            let headers = accept.map(|value| (ACCEPT, value.parse().expect("a value"))).into_iter().collect();
            assert_eq!(render(&registry, &headers).headers()[CONTENT_TYPE], media_type, "{accept:?}");
        }
    }

    /// Each new series costs Prometheus memory. Only `state_digest_info` has labels that change, with the applied index.
    #[test]
    fn series_do_not_depend_on_values() {
        let series = |metrics: MemberMetrics| {
            let text = exposition(&registry(&RequestMetrics::default(), Vec::new(), &metrics)).expect("a string");
            let lines = text.lines().filter(|line| !line.starts_with('#'));
            let names: Vec<String> = lines.filter_map(|line| Some(line.rsplit_once(' ')?.0.to_owned())).collect();
            names
        };
        assert_eq!(series(member(1, 0)), series(member(7, 5)));
    }

    #[test]
    fn starting_member_has_no_raft_metrics() {
        let text = exposition(&registry(&RequestMetrics::default(), Vec::new(), &MemberMetrics::default())).expect("writing into a string");
        assert!(!text.contains("raft_term"), "{text}");
    }
}
