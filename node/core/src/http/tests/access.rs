//! Tests of authentication and authorization.

use kvfleet_api::tenant::Access;

use super::*;
use crate::{fixtures::limits, state::Command};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_is_valid_only_for_its_own_tenant() {
    let client = Client::new().await;
    let other = client.other_tenant().await;
    assert_eq!(client.put("a", "mine").await.status, 201);
    assert_eq!(client.at_tenant("@me").get("a").await.body, "mine");

    let cross_tenant = other.at_tenant("acme");
    let wrong = cross_tenant.get("a").await;
    assert_eq!(wrong.error(), (403, Code::TenantForbidden));
    for tenant in ["nobody", "%FF"] {
        let same = other.at_tenant(tenant).get("a").await;
        assert_eq!(same.error(), wrong.error(), "must be indistinguishable");
        assert_eq!(same.problem().detail, wrong.problem().detail, "must be indistinguishable");
    }
    assert_eq!(cross_tenant.put("a", "x").await.error(), (403, Code::TenantForbidden));
    assert_eq!(other.put("a", "theirs").await.status, 201);
    assert_eq!(client.get("a").await.body, "mine");

    let key = "/api/v1/tenants/acme/keys/a";
    let anonymous = client.send(Request::get(key).body(Body::empty()).unwrap()).await;
    assert_eq!(anonymous.error(), (401, Code::TokenMissing));
    assert_eq!(anonymous.header("www-authenticate"), Some("Bearer realm=\"kvfleet\""));
    let token = "nonsense".to_owned();
    let forged = Client { token, ..client }.get("a").await;
    assert_eq!(forged.error(), (401, Code::TokenInvalid));
    assert!(forged.header("www-authenticate").unwrap().contains("invalid_token"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claims_must_match_the_current_tenant() {
    type Change = fn(&mut Claims);
    let client = Client::new().await;
    let admitted = (404, Code::KeyNotFound);
    let invalid = (401, Code::TokenInvalid);
    let cases: [(&str, Change, (u16, Code)); 8] = [
        ("unchanged", |_| (), admitted),
        ("another id", |claims| claims.tid += 1, invalid),
        ("another generation", |claims| claims.r#gen = 2, invalid),
        ("issued before these credentials", |claims| claims.iat -= 1, invalid),
        ("an unknown tenant", |claims| claims.sub = "nobody".into(), invalid),
        ("expired", |claims| claims.exp = Some(1), (401, Code::TokenExpired)),
        ("no scope", |claims| claims.scope = "write".into(), (403, Code::ScopeMissing)),
        (
            "a longer scope",
            |claims| claims.scope = "readers".into(),
            (403, Code::ScopeMissing),
        ),
    ];
    for (what, change, expected) in cases {
        assert_eq!(client.with_claims(change).get("a").await.error(), expected, "{what}");
    }
    let reader = client.with_claims(|claims| claims.scope = "read".into());
    assert_eq!(reader.put("a", "x").await.error(), (403, Code::ScopeMissing));
    assert_eq!(reader.run("DELETE keys/a").await.error(), (403, Code::ScopeMissing));

    let whoami = reader.run("GET /api/v1/whoami").await.json();
    assert_eq!(whoami["tenant"], "acme");
    assert_eq!(whoami["scope"], serde_json::json!(["read"]));

    // New credentials take effect immediately, even if the old token is cached.
    client.member.tenant("acme", 2, TenantLimits::default()).await;
    assert_eq!(client.get("a").await.error(), invalid);
    assert_eq!(client.with_claims(|_| ()).get("a").await.error(), admitted);
}

/// A token may have a single scope, so each request requires the scope of its method and no other.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_route_requires_the_scope_of_its_method() {
    let client = Client::new().await;
    let [reader, writer] = ["read", "write"].map(|scope| client.with_claims(|claims| claims.scope = scope.into()));
    for (request, scope) in [
        ("PUT keys/a", "write"),
        ("GET keys/a", "read"),
        ("HEAD keys/a", "read"),
        ("GET keys", "read"),
        ("GET keys?consistency=any", "read"),
        ("DELETE keys/a", "write"),
    ] {
        let (with, without) = if scope == "read" { (&reader, &writer) } else { (&writer, &reader) };
        let refused = without.run(request).await;
        assert_eq!(refused.status, 403, "{request}");
        if !request.starts_with("HEAD") {
            let problem = refused.problem();
            assert_eq!(problem.code, Code::ScopeMissing);
            assert!(problem.detail.contains(&format!("`{scope}`")), "{}", problem.detail);
        }
        let served = with.run(request).await;
        assert!(served.status.is_success(), "{request}: {}", served.status);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenant_access_mode_is_enforced() {
    let client = Client::new().await;
    assert_eq!(client.put("a", "1").await.status, 201);
    let set_access = async |access| {
        let limits = limits(|limits| limits.access = access);
        client.member.tenant("acme", 1, limits).await;
    };
    set_access(Access::ReadOnly).await;
    assert_eq!(client.put("a", "2").await.error(), (403, Code::TenantReadOnly));
    // The state machine would refuse a delete too, but admission does so before it becomes a log entry.
    let entries = || client.member.app.latest_view().applied().unwrap().index;
    let before = entries();
    for _ in 0..20 {
        assert_eq!(client.run("DELETE keys/a").await.error(), (403, Code::TenantReadOnly));
    }
    assert!(entries() < before + 20, "only background tasks add entries");
    assert_eq!(client.get("a").await.body, "1");
    set_access(Access::Suspended).await;
    for request in ["GET keys/a", "GET keys/a?consistency=any", "PUT keys/a", "GET usage"] {
        assert_eq!(client.run(request).await.error(), (403, Code::TenantSuspended), "{request}");
    }
    set_access(Access::ReadWrite).await;
    assert_eq!(client.put("a", "2").await.status, 204);

    let release = Command::ReleaseTenant {
        name: "acme".into(),
        uid: "uid-of-acme".into(),
    };
    client.member.command(release).await;
    for request in ["GET keys/a", "PUT keys/a"] {
        let refused = client.run(request).await.error();
        assert_eq!(
            refused,
            (401, Code::TokenInvalid),
            "a released tenant keeps its data but admits no token"
        );
    }
}
