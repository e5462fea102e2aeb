//! Grants, ServiceAccount and OIDC tokens, and the end of streams whose credential lapses.

use std::time::Duration;

use kvfleet_api::{
    access::{Permissions, Rule},
    token::{JOIN_AUDIENCE, JoinClaims},
};
use serde_json::json;

use super::{credentials::*, shards::Shards, *};
use crate::{
    auth::{tests::CLUSTER, unix_seconds},
    state::Command,
};

fn reader() -> Permissions {
    Permissions::rules([Rule::read("a/")])
}

#[tokio::test]
async fn grant_edits_apply_to_its_token_and_removal_is_final() {
    let (mut tenant, _) = TestTenant::start(vec![token_grant("report", reader())]).await;
    let report = tenant.grant("report");
    let response = report.put("a/1", "v").await;
    assert!(response.header("www-authenticate").unwrap().contains("insufficient_scope"));
    let refused = response.problem();
    assert_eq!((refused.code, refused.pointer.as_deref()), (Code::ScopeMissing, Some("key")));

    let mut wider = token_grant("report", Permissions::rules([Rule::read_write("a/")]));
    wider.expires_at = Some(4_102_444_800);
    tenant.declare(vec![wider.clone()], |_, _| {}).await;
    assert_eq!(report.put("a/1", "v").await.status, 201);
    let whoami = report.run("GET /api/v1/whoami").await.json();
    assert_eq!(
        (&whoami["subject"], &whoami["admin"], &whoami["scope"]),
        (&json!("grant:report"), &json!(false), &json!([]))
    );
    assert_eq!(whoami["rules"], json!([{"scopes": ["read", "write"], "prefix": "a/"}]));
    assert_eq!(whoami["expires_at"], "2100-01-01T00:00:00Z");

    for expiry in [unix_seconds(), 1_700_000_000] {
        wider.expires_at = Some(expiry);
        tenant.declare(vec![wider.clone()], |_, _| {}).await;
        assert_eq!(report.get("a/1").await.error(), (401, Code::TokenExpired));
    }

    tenant.declare(Vec::new(), |_, _| {}).await;
    tenant.declare(vec![token_grant("report", reader())], |_, _| {}).await;
    assert_eq!(report.get("a/1").await.error(), (401, Code::TokenInvalid));
    let renewed = tenant.grant("report");
    assert_eq!(renewed.get("a/1").await.status, 200);

    tenant
        .declare(vec![token_grant("report", reader())], |config, _| config.credential_generation = 2)
        .await;
    assert_eq!(renewed.get("a/1").await.error(), (401, Code::TokenInvalid));
}

#[tokio::test]
async fn revoked_own_token_stays_revoked() {
    let (mut tenant, _) = TestTenant::start(Vec::new()).await;
    let own = tenant.own();
    assert_eq!(own.put("a", "v").await.status, 201);
    tenant.declare(Vec::new(), |_, access| access.own_token = false).await;
    assert_eq!(own.get("a").await.error(), (401, Code::TokenInvalid));
    assert_eq!(tenant.admin.get("a").await.status, 200);
    tenant.declare(Vec::new(), |_, _| {}).await;
    assert_eq!(own.get("a").await.error(), (401, Code::TokenInvalid));
    assert_eq!(tenant.own().get("a").await.status, 200);
}

#[tokio::test]
async fn matching_grants_add_up_and_external_requests_write_no_entry() {
    let writers = group_grant("writers", Permissions::rules([Rule::write("a/")]));
    let (tenant, issuers) = TestTenant::start(vec![
        group_grant("readers", reader()),
        writers,
        service_account_grant("web", reader()),
    ])
    .await;
    let both = tenant.with_token(issuers.oidc(&["readers", "writers"]));
    assert_eq!(both.post("counters/a/n", json!({"add": 1})).await.status, 200);
    assert_eq!(
        both.run("GET /api/v1/whoami?tenant=acme").await.json()["subject"],
        "grant:readers,writers"
    );

    let applied = || tenant.home.app.latest_view().applied();
    let pod = tenant.with_token(issuers.service_account("web"));
    let before = applied();
    for _ in 0..kvfleet_harness::cases::count(500, 10_000) {
        assert_eq!(pod.run("GET keys/a/n?consistency=leader").await.status, 200);
    }
    assert_eq!(applied(), before);

    let ungranted = tenant.with_token(issuers.service_account("other"));
    let refusals = [
        ungranted.get("a/n").await,
        pod.at_tenant("none").get("a/n").await,
        pod.at_tenant("@me").get("a/n").await,
    ];
    let details = refusals.map(|refusal| (refusal.error(), refusal.problem().detail));
    assert!(
        details
            .iter()
            .all(|refusal| refusal.0 == (403, Code::TenantForbidden) && *refusal == details[0]),
        "{details:?}"
    );
}

#[tokio::test]
async fn each_key_verifies_only_its_own_kind_of_token() {
    let grants = vec![service_account_grant("web", reader()), group_grant("readers", reader())];
    let (tenant, issuers) = TestTenant::start(grants).await;
    let pod = Issuers::service_account_claims("apps", "web");
    let member = &tenant.admin.member;
    let own = tenant_claims(&member.app.latest_view().tenant_status("acme").unwrap());
    let changed = |field: &str, value: &str| {
        let mut claims = pod.clone();
        claims[field] = value.into();
        issuers.kubernetes.sign(&claims)
    };
    let issued = tenant.issue(&reader()).await.0.token;
    let mut issued_claims: Value = serde_json::from_slice(&decode_part(&issued, 1)).unwrap();
    assert_eq!(issuers.token_key.sign_as("kv-access+jwt", &issued_claims).len(), issued.len());
    issued_claims["jti"] = "guessed".into();
    for (case, token) in [
        ("wrong audience", changed("aud", "kvfleet/db/other")),
        ("unknown issuer", changed("iss", "https://other.example.org")),
        ("not a ServiceAccount", changed("sub", "web")),
        ("a ServiceAccount under an OIDC key", issuers.corp.sign(&pod)),
        ("a ServiceAccount under the signing key", member.signer.token(&pod)),
        ("tenant claims under an issuer's key", issuers.corp.sign(&own)),
        ("tenant claims under token.key", issuers.token_key.sign(&own)),
        (
            "tenant claims under token.key, as an access token",
            issuers.token_key.sign_as("kv-access+jwt", &own),
        ),
        ("an issued token with the wrong typ", issuers.token_key.sign(&issued_claims)),
        (
            "an issued token under another key",
            new_signer().sign_as("kv-access+jwt", &issued_claims),
        ),
        (
            "an issued token that no row holds",
            issuers.token_key.sign_as("kv-access+jwt", &issued_claims),
        ),
    ] {
        assert_eq!(
            tenant.with_token(token).get("a/1").await.error(),
            (401, Code::TokenInvalid),
            "{case}"
        );
    }

    // An OIDC issuer cannot speak for a ServiceAccount.
    let mut imitation = Issuers::oidc_claims(&[]);
    imitation["sub"] = pod["sub"].clone();
    assert_eq!(
        tenant.with_token(issuers.corp.sign(&imitation)).get("a/1").await.error(),
        (403, Code::TenantForbidden)
    );

    let join = JoinClaims {
        iss: CLUSTER.to_string(),
        aud: JOIN_AUDIENCE.to_owned(),
        jti: 1,
        iat: unix_seconds(),
        exp: unix_seconds() + 600,
    };
    assert!(member.auth.verify_join_token(&member.signer.token(&join)).is_ok());
    assert!(member.auth.verify_join_token(&issuers.token_key.sign(&join)).is_err());
}

fn decode_part(token: &str, index: usize) -> Vec<u8> {
    use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
    URL_SAFE_NO_PAD.decode(token.split('.').nth(index).unwrap()).unwrap()
}

#[tokio::test]
async fn push_returns_metadata_only_to_a_reader() {
    let (tenant, _) = TestTenant::start(vec![token_grant("producer", Permissions::rules([Rule::write("")]))]).await;
    let list = json!({"key": "jobs", "kind": "list", "value": ["a"], "meta": {"note": "confidential"}});
    assert_eq!(tenant.admin.post("keys", list).await.status, 201);
    for (client, may_read) in [(tenant.grant("producer"), false), (tenant.admin.clone(), true)] {
        let pushed = client.post("lists/jobs", json!({"op": "push", "values": ["b"]})).await;
        assert_eq!(
            (pushed.status.as_u16(), pushed.json().to_string().contains("confidential")),
            (200, may_read)
        );
    }
}

#[tokio::test]
async fn refusal_points_to_the_first_operation_or_line_and_precedes_a_replay() {
    let (tenant, _) = TestTenant::start(vec![token_grant("web", Permissions::rules([Rule::read_write("a/")]))]).await;
    let web = tenant.grant("web");
    let put = |key: &str| json!({"op": "put", "key": key, "value": "v"});
    let pointer = |response: TestResponse| (response.error(), response.problem().pointer.unwrap());
    let refused = |at: &str| ((403, Code::ScopeMissing), at.to_owned());
    assert_eq!(
        pointer(web.post("batch", json!({"ops": [put("a/1"), put("b")]})).await),
        refused("/ops/1")
    );
    assert_eq!(pointer(web.post("txn", json!({"else": [put("b")]})).await), refused("/else/0"));
    assert_eq!(
        pointer(web.post("batch/get", json!({"keys": ["a/1", "b"]})).await),
        refused("/keys/1")
    );
    assert_eq!(pointer(web.run("GET keys?prefix=a").await), refused("prefix"));
    let lines = "{\"key\":\"a/1\",\"value\":\"v\"}\n{\"key\":\"b\",\"value\":\"v\"}\n";
    assert_eq!(pointer(web.call("POST", "import", &[], lines).await), refused("/2/key"));

    let headers = [("idempotency-key", "once")];
    let body = json!({"ops": [{"op": "add", "key": "b", "add": 1}]}).to_string();
    assert_eq!(tenant.admin.call("POST", "batch", &headers, body.clone()).await.status, 200);
    assert_eq!(pointer(web.call("POST", "batch", &headers, body).await), refused("/ops/0"));
}

#[tokio::test]
async fn write_is_refused_if_its_token_is_revoked_during_the_upload() {
    let (tenant, _) = TestTenant::start(Vec::new()).await;
    for (method, path, text) in [
        ("PUT", "keys/a", "v"),
        ("POST", "batch", r#"{"ops":[{"op":"put","key":"a","value":"v"}]}"#),
    ] {
        let (client, id) = tenant.issue(&Permissions::admin()).await;
        let admin = tenant.admin.clone();
        let body = futures::stream::once(Box::pin(async move {
            assert_eq!(admin.run(&format!("DELETE tokens/{id}")).await.status, 204);
            Ok::<_, std::io::Error>(text)
        }));
        assert_eq!(
            client.call(method, path, &[], Body::from_stream(body)).await.error(),
            (401, Code::TokenInvalid)
        );
        assert_eq!(tenant.admin.get("a").await.status, 404);
    }
}

async fn sleep_until(seconds: u64) {
    while unix_seconds() < seconds {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Unlike a revocation, an expiry has no log entry.
#[tokio::test]
async fn write_is_refused_if_its_grant_expires_during_the_upload() {
    let (mut tenant, _) = TestTenant::start(Vec::new()).await;
    let mut grant = token_grant("web", Permissions::admin());
    let expiry = unix_seconds() + 3;
    grant.expires_at = Some(expiry);
    tenant.declare(vec![grant], |_, _| {}).await;
    let body = futures::stream::once(Box::pin(async move {
        sleep_until(expiry).await;
        Ok::<_, std::io::Error>("v")
    }));
    let response = tenant.grant("web").call("PUT", "keys/a", &[], Body::from_stream(body)).await;
    assert_eq!(tenant.admin.get("a").await.status, 404);
    assert_eq!(response.error(), (401, Code::TokenExpired));
}

#[tokio::test]
async fn released_tenant_accepts_no_credential() {
    let (tenant, issuers) = TestTenant::start(vec![service_account_grant("web", reader())]).await;
    let issued = tenant.issue(&reader()).await.0;
    let pod = tenant.with_token(issuers.service_account("web"));
    let clients = [(tenant.own(), 401), (tenant.admin.clone(), 401), (issued, 401), (pod, 403)];
    assert_eq!(tenant.admin.put("a/1", "v").await.status, 201);
    for (client, _) in &clients {
        assert_eq!(client.get("a/1").await.status, 200);
    }
    let status = tenant.home.app.latest_view().tenant_status("acme").unwrap();
    let name = status.name;
    let uid = status.config.uid;
    let open = tenant.admin.request("GET", "changes", &[("accept", "application/x-ndjson")], "");
    let feed = Arc::clone(&tenant.admin.port).handle(open).await;
    assert_eq!(feed.status(), 200);
    tenant.home.command(Command::ReleaseTenant { name, uid }).await;
    for (client, status) in &clients {
        assert_eq!(client.get("a/1").await.status, *status);
    }
    let end = tokio::time::timeout(TEST_TIMEOUT, feed.into_body().collect()).await;
    assert!(end.is_ok(), "the feed stays open");
}

/// Opens a feed, runs `lapse`, writes a record, and returns the code with which the feed ends.
async fn end_of_feed(client: Client, writer: Client, lapse: impl Future<Output = ()>) -> String {
    let request = client.request("GET", "changes?prefix=a/", &[("accept", "application/x-ndjson")], "");
    let response = Arc::clone(&client.port).handle(request).await;
    assert_eq!(response.status(), 200);
    lapse.await;
    assert!(writer.put("a/late", "v").await.status.is_success());
    let mut body = response.into_body();
    let mut text = String::new();
    let deadline = tokio::time::Instant::now() + TEST_TIMEOUT;
    while let Some(frame) = tokio::time::timeout_at(deadline, body.frame()).await.unwrap() {
        text += std::str::from_utf8(&frame.unwrap().into_data().unwrap()).unwrap();
        assert!(!text.contains("a/late"), "{text}");
    }
    let end: Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
    assert!(end["revision"].is_u64(), "{end}");
    end["problem"]["code"].as_str().unwrap_or_else(|| panic!("{end}")).to_owned()
}

#[tokio::test]
async fn feed_ends_before_the_next_change_when_its_credential_lapses() {
    let pod = service_account_grant("web", reader());
    let (mut tenant, issuers) = TestTenant::start(vec![token_grant("report", reader()), pod.clone()]).await;
    let admin = tenant.admin.clone();

    let (issued, id) = tenant.issue(&reader()).await;
    let revoke = async { assert_eq!(admin.run(&format!("DELETE tokens/{id}")).await.status, 204) };
    assert_eq!(Box::pin(end_of_feed(issued, admin.clone(), revoke)).await, "token-invalid");

    let report = tenant.grant("report");
    let narrower = token_grant("report", Permissions::rules([Rule::read("a/b")]));
    let narrow = tenant.declare(vec![narrower, pod], |_, _| {});
    assert_eq!(Box::pin(end_of_feed(report, admin.clone(), narrow)).await, "scope-missing");

    // With the leeway of 60 s, this token lasts for a few more seconds.
    let mut claims = Issuers::service_account_claims("apps", "web");
    let valid_until = unix_seconds() + 5;
    claims["exp"] = (valid_until - 60).into();
    let expire = sleep_until(valid_until);
    let expiring = tenant.with_token(issuers.kubernetes.sign(&claims));
    assert_eq!(Box::pin(end_of_feed(expiring, admin.clone(), expire)).await, "token-expired");

    let remove_key = async { issuers.write_settings(|settings| settings.kubernetes = None) };
    let web = tenant.with_token(issuers.service_account("web"));
    assert_eq!(Box::pin(end_of_feed(web, admin.clone(), remove_key)).await, "token-invalid");
}

#[tokio::test]
async fn unusable_settings_are_reported_and_the_last_ones_stay() {
    let (tenant, issuers) = TestTenant::start(vec![service_account_grant("web", reader())]).await;
    let pod = tenant.with_token(issuers.service_account("web"));
    let path = tenant.home.data_dir().join("access.json");
    for (text, expected) in [
        (r#"{"tsl": "Required"}"#, "unknown field `tsl`"),
        (r#"{"shards": 0}"#, "shards: must be"),
        (
            r#"{"issuers": [{"name": "a", "url": "u", "audience": "a", "jwks": {}}]}"#,
            "issuers[0].jwks",
        ),
    ] {
        std::fs::write(&path, text).unwrap();
        let errors = pod.port.auth.report().errors.join("; ");
        assert!(errors.contains("access.json") && errors.contains(expected), "{errors}");
        assert_eq!(pod.get("a/1").await.error(), (404, Code::KeyNotFound));
    }
    std::fs::remove_file(&path).unwrap();
    assert!(pod.port.auth.report().errors.join("; ").contains("has been removed"));
    assert_eq!(pod.get("a/1").await.error(), (404, Code::KeyNotFound));
}

#[tokio::test]
async fn tenant_is_not_reported_absent_while_a_shard_is_silent() {
    let shards = Shards::start().await;
    let issuers = Issuers::install(&shards.local, 2);
    let tenant = TestTenant::create(
        &shards.local,
        &shards.remote,
        1,
        "shop",
        vec![service_account_grant("web", reader())],
    )
    .await;
    let pod = tenant.with_token(issuers.service_account("web"));
    assert_eq!(pod.get("a/1").await.error(), (404, Code::KeyNotFound));
    assert_eq!(pod.at_tenant("none").get("a/1").await.error(), (403, Code::TenantForbidden));
    shards.remote.member.stop().await;
    assert_eq!(pod.at_tenant("unknown").get("a/1").await.error(), (503, Code::NoLeader));
}
