//! Tests which tenant a request is attributed to, and how it is counted.

use super::*;
use crate::{
    fixtures::limits,
    telemetry::metrics::{MemberMetrics, Observation, exposition, registry},
};

async fn client_with_limit(limit: u16) -> Client {
    let client = Client::new().await;
    let port = Arc::new(DataPort {
        app: client.member.app.clone(),
        accounts: Accounts::new(client.member.app.clone()),
        auth: client.member.auth.clone(),
        metrics: RequestMetrics::with_tenants(limit),
        name: Some(HeaderValue::from_static("m0")),
        spans: None,
        relay: Relay::new(0, None, 0),
    });
    Client { port, ..client }
}

/// Returns the samples above zero whose names start with `kvfleet_tenant_` and `prefix`, without that part.
fn samples(client: &Client, prefix: &str) -> Vec<String> {
    let text = exposition(&registry(&client.port.metrics, Vec::new(), &MemberMetrics::default())).unwrap();
    let prefix = format!("kvfleet_tenant_{prefix}");
    let lines = text.lines().filter(|line| !line.ends_with(" 0"));
    lines
        .filter_map(|line| Some(line.strip_prefix(&prefix)?.replace('"', "")))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn request_counts_only_for_the_tenant_of_an_accepted_token() {
    let client = client_with_limit(5).await;
    let forged = Client {
        token: "forged".to_owned(),
        ..client.clone()
    };
    let revoked = client.with_claims(|claims| claims.r#gen += 1);
    for caller in [forged.at_tenant("invented"), forged, revoked] {
        assert_eq!(caller.get("a").await.status, 401);
        // This fails before the token is checked for revocation.
        assert_eq!(caller.run("PUT usage").await.status, 405);
    }
    assert_eq!(client.run("GET /api/v1/openapi.json").await.status, 200);
    assert_eq!(samples(&client, "requests_total"), [""; 0]);

    assert_eq!(client.at_tenant("@me").put("a", "1").await.status, 201);
    assert_eq!(client.at_tenant("invented").get("a").await.status, 403);
    let suspended = limits(|limits| limits.access = kvfleet_api::tenant::Access::Suspended);
    client.member.tenant("acme", 1, suspended).await;
    assert_eq!(client.get("a").await.error().1, Code::TenantSuspended);
    assert_eq!(
        samples(&client, "requests_total"),
        ["{tenant=acme,result=ok} 1", "{tenant=acme,result=client_error} 2"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenants_beyond_the_limit_share_a_series_and_long_polls_are_not_timed() {
    let client = client_with_limit(1).await;
    let other = client.other_tenant().await;
    assert_eq!(client.put("a", "1").await.status, 201);
    assert_eq!(other.get("a").await.status, 404);
    assert_eq!(client.run("GET changes?timeout=10ms").await.status, 200);
    for status in [429, 503] {
        let observation = Observation {
            route: kvfleet_api::path::KEY,
            method: "GET",
            status,
            code: None,
            elapsed: std::time::Duration::ZERO,
        };
        client.port.metrics.tenants().observe(observation, || Some("acme"));
    }
    assert_eq!(samples(&client, "metrics_limit"), [" 1"]);
    let counted = [
        "{tenant=_other,result=client_error} 1",
        "{tenant=acme,result=ok} 2",
        "{tenant=acme,result=throttled} 1",
        "{tenant=acme,result=server_error} 1",
    ];
    assert_eq!(samples(&client, "requests_total"), counted);
    assert_eq!(
        samples(&client, "request_duration_seconds_count"),
        ["{tenant=_other} 1", "{tenant=acme} 3"]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_tenant_is_named_by_default() {
    let client = Client::new().await;
    assert_eq!(client.put("a", "1").await.status, 201);
    assert_eq!(samples(&client, ""), [""; 0]);
}
