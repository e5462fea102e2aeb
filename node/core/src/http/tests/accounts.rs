//! Tokens, users, sessions and the audit trail.

use kvfleet_api::{
    access::{Permissions, Rule},
    path,
    tenant::Access,
};
use serde_json::json;

use super::{credentials::*, *};
use crate::fixtures::request_rate;

const REFRESH: &str = "POST /api/v1/auth/refresh";

fn writer() -> Permissions {
    Permissions::rules([Rule::read_write("a/")])
}

fn problem(status: u16, code: &str) -> (u16, String) {
    (status, code.to_owned())
}

async fn patch_user(client: &Client, name: &str, body: Value) -> TestResponse {
    client.call("PATCH", &format!("users/{name}"), &[], body.to_string()).await
}

async fn is_accepted(client: &Client) -> bool {
    let status = client.run("GET usage").await.status;
    assert!(status == 200 || status == 401, "{status}");
    status == 200
}

/// Follows the cursors of a list, and returns one field of each entry.
async fn list(client: &Client, path: &str, field: &str) -> Vec<String> {
    let mut values = Vec::new();
    let mut query = String::new();
    loop {
        let page = client.run(&format!("GET {path}?limit=2{query}")).await.json();
        values.extend(
            page["items"]
                .as_array()
                .unwrap()
                .iter()
                .map(|item| item[field].as_str().unwrap().to_owned()),
        );
        let Some(cursor) = page["cursor"].as_str() else { return values };
        query = format!("&cursor={cursor}");
    }
}

#[tokio::test]
async fn token_is_shown_once_and_works_until_it_is_revoked() {
    let (tenant, _) = TestTenant::start(Vec::new()).await;
    let body = json!({"name": "ci", "ttl": "1h", "rules": [{"scopes": ["read"]}]});
    let created = tenant.admin.post("tokens", body).await;
    assert_eq!((created.status.as_u16(), created.header("cache-control")), (201, Some("no-store")));
    let first = tenant.with_token(text(&created, "token"));
    let id = text(&created, "id");
    let whoami = first.run("GET /api/v1/whoami").await.json();
    assert_eq!(
        (&whoami["subject"], &whoami["expires_at"]),
        (&json!(format!("token:{id}")), &created.json()["expires_at"])
    );
    let mut described = created.json();
    described.as_object_mut().unwrap().remove("token");
    assert_eq!(tenant.admin.run("GET tokens").await.json(), json!({"items": [described]}));
    assert_eq!(described["created_by"], "grant:ops");

    let (maker, maker_id) = tenant.issue(&Permissions::admin()).await;
    let made = tenant.with_token(text(&maker.post("tokens", json!({"name": "made", "admin": true})).await, "token"));
    assert_eq!(list(&made, "tokens", "id").await.len(), 3);
    for _ in 0..2 {
        assert_eq!(tenant.admin.run(&format!("DELETE tokens/{maker_id}?ack=all")).await.status, 204);
    }
    assert_eq!(
        [is_accepted(&maker).await, is_accepted(&made).await, is_accepted(&first).await],
        [false, true, true]
    );

    assert_eq!(made.run("DELETE tokens/ci").await.error(), (400, Code::InvalidParameter));
    assert_eq!(made.run("DELETE tokens").await.error(), (400, Code::InvalidParameter));
    assert_eq!(made.run("DELETE tokens?all=true").await.status, 204);
    assert_eq!(
        [
            is_accepted(&made).await,
            is_accepted(&first).await,
            is_accepted(&tenant.admin).await
        ],
        [false, false, true]
    );
}

#[tokio::test]
async fn invalid_body_names_its_field_and_changes_nothing() {
    let (tenant, _) = TestTenant::start(Vec::new()).await;
    let revision = tenant.revision();
    let rules = json!([{"scopes": ["read"]}]);
    for (path, body, pointer) in [
        ("tokens", json!({"name": "A b", "rules": rules}), "/name"),
        ("tokens", json!({"name": "a"}), "/rules"),
        ("tokens", json!({"name": "a", "rules": []}), "/rules"),
        ("tokens", json!({"name": "a", "admin": true, "rules": rules}), "/rules"),
        ("tokens", json!({"name": "a", "rules": [{"scopes": []}]}), "/rules/0/scopes"),
        (
            "tokens",
            json!({"name": "a", "rules": [{"scopes": ["delete"]}]}),
            "/rules/0/scopes/0",
        ),
        (
            "tokens",
            json!({"name": "a", "rules": [{"scopes": ["read"], "prefx": "a/"}]}),
            "/rules/0/prefx",
        ),
        (
            "tokens",
            json!({"name": "a", "rules": [{"scopes": ["read"], "prefix": null}]}),
            "/rules/0/prefix",
        ),
        ("tokens", json!({"name": "a", "rules": rules, "ttl": "8761h"}), "/ttl"),
        ("tokens", json!({"name": "a", "rules": rules, "ttl": "500ms"}), "/ttl"),
        ("tokens", json!({"name": "a".repeat(20_000)}), ""),
        (
            path::REGISTER,
            json!({"username": "Ada", "password": PASSWORD, "admin": true}),
            "/username",
        ),
        (
            path::REGISTER,
            json!({"username": "ada", "password": "elevenchars", "admin": true}),
            "/password",
        ),
        (
            path::REGISTER,
            json!({"username": "ada", "password": PASSWORD, "role": "admin"}),
            // An unknown name may be a misplaced password, so the pointer ends at its parent.
            "",
        ),
    ] {
        let problem = tenant.admin.post(path, body.clone()).await.problem();
        assert_eq!(
            (problem.code, problem.pointer.as_deref()),
            (Code::InvalidBody, Some(pointer)),
            "{body}"
        );
    }
    let body = json!({"name": "a", "admin": true}).to_string();
    let once = tenant.admin.call("POST", "tokens", &[("idempotency-key", "k")], body).await;
    assert_eq!(once.error(), (400, Code::InvalidParameter));
    assert_eq!(tenant.admin.run("GET audit?cursor=x").await.error(), (400, Code::InvalidCursor));
    assert_eq!(tenant.revision(), revision);
}

#[tokio::test]
async fn wrong_tenant_user_and_password_get_one_response_and_are_throttled() {
    let (tenant, _) = TestTenant::start(Vec::new()).await;
    tenant.register("ada", &writer()).await;
    let again = json!({"username": "ada", "password": PASSWORD, "admin": true});
    assert_eq!(
        outcome(&tenant.admin.post(path::REGISTER, again).await),
        problem(409, "user-exists")
    );
    assert_eq!(tenant.try_login(" Ada ", PASSWORD).await.status, 200);

    let mut bodies = Vec::new();
    for (name, user, password) in [
        ("none", "ada", PASSWORD),
        ("acme", "bob", PASSWORD),
        ("acme", "a b", PASSWORD),
        ("acme", "ada", "x"),
    ] {
        let response = tenant
            .with_token("")
            .post(path::LOGIN, json!({"tenant": name, "username": user, "password": password}))
            .await;
        assert_eq!(outcome(&response), problem(401, "login-failed"));
        let mut body = response.json();
        body["trace_id"].take();
        bodies.push(body);
    }
    assert!(bodies.iter().all(|body| *body == bodies[0]), "{bodies:?}");

    for user in ["ada", "bob"] {
        for guess in 0..4 {
            assert_eq!(tenant.try_login(user, &format!("wrong {guess}")).await.status, 401);
        }
        let throttled = tenant.try_login(user, PASSWORD).await;
        assert_eq!(
            (throttled.error(), throttled.header("retry-after")),
            ((429, Code::RateLimited), Some("10"))
        );
    }
}

#[tokio::test]
async fn refresh_may_be_repeated_once_and_later_reuse_ends_the_session() {
    let (tenant, _) = TestTenant::start(Vec::new()).await;
    tenant.register("ada", &writer()).await;
    let (access, first) = tenant.login("ada").await;
    let (other, other_refresh) = tenant.login("ada").await;
    assert_eq!(access.run(REFRESH).await.error(), (401, Code::TokenInvalid));

    let (renewed, second) = tenant.session(&first.run(REFRESH).await);
    let repeated = tenant.session(&first.run(REFRESH).await);
    assert_eq!((&repeated.0.token, &repeated.1.token), (&renewed.token, &second.token));
    assert!(renewed.token != access.token && is_accepted(&renewed).await && is_accepted(&access).await);

    let (latest, third) = tenant.session(&second.run(REFRESH).await);
    assert!(is_accepted(&latest).await);
    assert_eq!(first.run(REFRESH).await.error(), (401, Code::TokenInvalid));
    assert_eq!([is_accepted(&latest).await, is_accepted(&other).await], [false, true]);

    let applied = tenant.home.app.latest_view().applied();
    assert_eq!(third.run(REFRESH).await.error(), (401, Code::TokenInvalid));
    assert_eq!(tenant.home.app.latest_view().applied(), applied, "an ended session writes no entry");

    assert_eq!(other_refresh.run("POST /api/v1/auth/logout").await.status, 204);
    assert!(!is_accepted(&other).await);
}

#[tokio::test]
async fn user_changes_only_their_own_password_and_every_change_ends_their_sessions() {
    let (tenant, _) = TestTenant::start(Vec::new()).await;
    for name in ["ada", "bob", "eve@example.org"] {
        tenant.register(name, &writer()).await;
    }
    assert_eq!(list(&tenant.admin, "users", "username").await, ["ada", "bob", "eve@example.org"]);
    let ada = tenant.login("ada").await.0;
    let new = "another long password";
    for (name, body, expected) in [
        ("ada", json!({"password": new}), problem(400, "invalid-body")),
        (
            "ada",
            json!({"password": new, "current_password": "wrong"}),
            problem(401, "login-failed"),
        ),
        (
            "ada",
            json!({"admin": true, "current_password": PASSWORD}),
            problem(403, "scope-missing"),
        ),
        (
            "bob",
            json!({"password": new, "current_password": PASSWORD}),
            problem(403, "scope-missing"),
        ),
        ("ada", json!({"password": new, "current_password": PASSWORD}), problem(200, "")),
    ] {
        assert_eq!(outcome(&patch_user(&ada, name, body.clone()).await), expected, "{body}");
    }
    assert!(!is_accepted(&ada).await);
    assert_eq!(tenant.try_login("ada", PASSWORD).await.status, 401);

    let ada = tenant.session(&tenant.try_login("ada", new).await).0;
    assert!(is_accepted(&ada).await);
    assert_eq!(patch_user(&tenant.admin, "ada", json!({"admin": true})).await.json()["admin"], true);
    assert!(!is_accepted(&ada).await);
    assert_eq!(
        outcome(&patch_user(&tenant.admin, "none", json!({"admin": true})).await),
        problem(404, "user-not-found")
    );

    let eve = tenant.login("eve@example.org").await.0;
    assert!(is_accepted(&eve).await);
    assert_eq!(tenant.admin.run("DELETE users/eve%40example.org").await.status, 204);
    assert!(!is_accepted(&eve).await);
}

#[tokio::test]
async fn audit_trail_lists_changes_and_logins_newest_first() {
    let (tenant, _) = TestTenant::start(Vec::new()).await;
    tenant.register("ada", &Permissions::admin()).await;
    let ada = tenant.login("ada").await.0;
    let trace = "4bf92f3577b34da6a3ce929d0e0e4736";
    let body = json!({"name": "ci", "admin": true});
    let parent = format!("00-{trace}-00f067aa0ba902b7-01");
    let created = ada.call("POST", "tokens", &[("traceparent", &parent)], body.to_string()).await;
    tenant.try_login("ada", "wrong").await;
    ada.put("a", "v").await;

    assert_eq!(
        list(&ada, "audit", "action").await[..3],
        ["token.create", "session.login", "user.create"]
    );
    let newest = &ada.run("GET audit?limit=1").await.json()["items"][0];
    assert_eq!(
        (&newest["actor"], &newest["target"]),
        (&json!("user:ada"), &json!(format!("token:{}", text(&created, "id"))))
    );
    assert_eq!(newest["trace_id"], trace);
}

#[tokio::test]
async fn leaked_token_cannot_starve_its_revocation_even_in_a_read_only_tenant() {
    let (mut tenant, _) = TestTenant::start(Vec::new()).await;
    let (leaked, id) = tenant.issue(&Permissions::admin()).await;
    let restrict = |config: &mut kvfleet_api::tenant::TenantConfig, _: &mut _| {
        config.limits.access = Access::ReadOnly;
        config.limits.rate_limit = request_rate(1, 1);
    };
    tenant.declare(Vec::new(), restrict).await;
    for request in ["GET usage", "GET tokens", "DELETE tokens"] {
        let flood = async { while leaked.run(request).await.status != 429 {} };
        tokio::time::timeout(TEST_TIMEOUT, Box::pin(flood)).await.unwrap();
    }
    assert_eq!(tenant.admin.run(&format!("DELETE tokens/{id}")).await.status, 204);
    assert!(!is_accepted(&leaked).await);
}

#[tokio::test]
async fn tokens_need_the_token_key() {
    let entry = Client::new().await;
    let tenant = TestTenant::create(&entry, &entry, 0, "acme", Vec::new()).await;
    let problem = tenant.admin.post("tokens", json!({"name": "a", "admin": true})).await.problem();
    assert!(
        problem.code == Code::NotYetSupported && problem.detail.contains("token.key"),
        "{problem:?}"
    );
}
