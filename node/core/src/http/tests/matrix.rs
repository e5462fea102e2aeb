//! Sends every route of the OpenAPI document with every kind of credential, on keys inside, outside and at the edge of its prefix, both to
//! the tenant's shard and through another. A model that shares no code with `admit` judges each response.

use std::collections::BTreeSet;

use kvfleet_api::{
    access::{Permissions, Rule, Scope},
    path,
};
use serde_json::json;

use super::{credentials::*, shards::Shards, *};

/// Each is used as a key and as a prefix. The rules are for `a/` and `b/`.
const KEYS: [&str; 6] = ["a/x", "a/", "a", "a0", "A/x", "b/x"];

/// The requirement of a request.
#[derive(Clone, Debug)]
enum Need {
    Nothing,
    AnyCredential,
    Admin,
    Read(String),
    Write(String),
    /// A condition on a key.
    ReadOrWrite(String),
    /// The access token or the refresh token of a session.
    Session,
    RefreshToken,
}

struct Case {
    route: (&'static str, &'static str),
    path: String,
    body: String,
    needs: Vec<Need>,
}

fn case(route: (&'static str, &'static str), path: impl Into<String>, body: impl ToString, needs: &[&Need]) -> Case {
    Case {
        route,
        path: path.into(),
        body: body.to_string(),
        needs: needs.iter().map(|need| (*need).clone()).collect(),
    }
}

/// The text in a record's value and metadata, which only a reader of that key may see.
fn marker(key: &str) -> String {
    format!("secret-{}", KEYS.iter().position(|known| *known == key).unwrap())
}

fn record(key: &str) -> Value {
    json!({"key": key, "value": {"text": marker(key)}, "kind": "json", "meta": {"note": marker(key)}})
}

fn put_operation(key: &str) -> Value {
    let mut operation = record(key);
    operation["op"] = "put".into();
    operation
}

/// The requests on one key or prefix.
#[rustfmt::skip]
fn record_cases(key: &str) -> Vec<Case> {
    let read = &Need::Read(key.into());
let write = &Need::Write(key.into());
let either = &Need::ReadOrWrite(key.into());
    let read_inside = &Need::Read("a/x".into());
let write_inside = &Need::Write("a/x".into());
    let encoded = key.replace('/', "%2F");
let value = &record(key)["value"];
    let put = put_operation(key);
let inside = put_operation("a/x");
    let batch = |operation: Value| json!({"atomic": false, "ops": [inside, operation]});
    vec![
        case(("GET", path::KEY), format!("keys/{key}"), "", &[read]),
        case(("GET", path::KEY), format!("keys/{encoded}?consistency=any"), "", &[read]),
        case(("GET", path::KEYS), format!("keys?key={encoded}"), "", &[read]),
        case(("GET", path::KEYS), format!("keys?key=a/x&key={encoded}"), "", &[read_inside, read]),
        case(("GET", path::KEYS), format!("keys?prefix={encoded}&start=0&end=z&reverse=true"), "", &[read]),
        case(("GET", path::KEYS), format!("keys?prefix={encoded}&count=true"), "", &[read]),
        case(("GET", path::KEYS), format!("keys?prefix={encoded}&delimiter=/&start_after=0"), "", &[read]),
        case(("GET", path::KEYS), format!("keys?start={encoded}&end={encoded}~"), "", &[&Need::Read(String::new())]),
        case(("POST", path::BATCH_GET), "batch/get", json!({"keys": ["a/x", key]}), &[read_inside, read]),
        case(("GET", path::EXPORT), format!("export?prefix={encoded}&start_after=0"), "", &[read]),
        case(("GET", path::CHANGES), format!("changes?prefix={encoded}&since=0&timeout=0s&limit=20"), "", &[read]),
        case(("PUT", path::KEY), format!("keys/{encoded}"), value, &[write]),
        case(("PUT", path::KEYS), format!("keys?key={encoded}"), value, &[write]),
        case(("PATCH", path::KEY), format!("keys/{encoded}"), value, &[read, write]),
        case(("PATCH", path::KEYS), format!("keys?key={encoded}"), value, &[read, write]),
        case(("POST", path::COUNTER), format!("counters/{encoded}"), json!({"add": 1}), &[read, write]),
        case(("POST", path::LIST), format!("lists/{encoded}"), json!({"op": "push", "values": ["v"]}), &[write]),
        case(("POST", path::LIST), format!("lists/{encoded}"), json!({"op": "pop"}), &[read, write]),
        case(("POST", path::BATCH), "batch", batch(put.clone()), &[write_inside, write]),
        case(("POST", path::BATCH), "batch", batch(json!({"op": "update", "key": key, "ttl": "1h"})), &[write_inside, read, write]),
        case(("POST", path::BATCH), "batch", batch(json!({"op": "pop", "key": key, "timestamp": 1})), &[write_inside, read, write]),
        case(("POST", path::TRANSACTION), "txn", json!({"then": [put]}), &[write]),
        case(("POST", path::TRANSACTION), "txn", json!({"then": [inside], "else": [put]}), &[write_inside, write]),
        case(("POST", path::TRANSACTION), "txn", json!({"if": [{"key": key, "exists": true}], "then": [inside]}), &[write_inside, either]),
        case(("POST", path::IMPORT), "import", format!("{}\n{}\n", record("a/x"), record(key)), &[write_inside, write]),
        case(("DELETE", path::KEYS), format!("keys?prefix={encoded}&dry_run=true"), "", &[write]),
        case(("DELETE", path::KEY), format!("keys/{encoded}"), "", &[write]),
        case(("POST", path::KEYS), "keys", record(key), &[write]),
        case(("DELETE", path::KEYS), format!("keys?prefix={encoded}"), "", &[write]),
    ]
}

/// The requests that name no key. Those that end a session come last.
#[rustfmt::skip]
fn other_cases(tenant: &str) -> Vec<Case> {
    let admin = &Need::Admin;
let any = &Need::AnyCredential;
let nothing = &Need::Nothing;
    vec![
        case(("GET", path::OPENAPI), path::OPENAPI, "", &[nothing]),
        case(("GET", path::ERROR), path::of(path::ERROR, "login-failed"), "", &[nothing]),
        case(("GET", path::SWAGGER), path::of(path::SWAGGER, "index.html"), "", &[nothing]),
        case(("GET", path::WHOAMI), format!("{}?tenant={tenant}", path::WHOAMI), "", &[any]),
        case(("GET", path::USAGE), "usage", "", &[any]),
        case(("GET", path::ACTIVITY), "activity", "", &[any]),
        case(("GET", path::DELETION), "deletions/1", "", &[any]),
        case(("GET", path::EXPORT), "export", "", &[&Need::Read(String::new())]),
        case(("GET", path::CHANGES), "changes?timeout=0s", "", &[&Need::Read(String::new())]),
        case(("DELETE", path::KEYS), "keys?all=true", "", &[&Need::Write(String::new())]),
        case(("GET", path::TOKENS), "tokens", "", &[admin]),
        case(("POST", path::TOKENS), "tokens", json!({"name": "new", "admin": true}), &[admin]),
        case(("DELETE", path::TOKEN), "tokens/00000000-0000-4000-8000-000000000000", "", &[admin]),
        case(("GET", path::USERS), "users", "", &[admin]),
        case(("POST", path::REGISTER), format!("{}?tenant={tenant}", path::REGISTER), json!({"username": "new", "password": PASSWORD, "admin": true}), &[admin]),
        case(("PATCH", path::USER), "users/new", json!({"admin": true}), &[admin]),
        case(("DELETE", path::USER), "users/new", "", &[admin]),
        case(("GET", path::AUDIT), "audit", "", &[admin]),
        case(("POST", path::REFRESH), path::REFRESH, "", &[&Need::RefreshToken]),
        case(("POST", path::LOGOUT), path::LOGOUT, "", &[&Need::Session]),
    ]
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Plain,
    AccessToken,
    RefreshToken,
    /// Has no access to the tenant.
    Unauthorized,
}

struct Caller {
    name: String,
    client: Client,
    kind: Kind,
    permissions: Permissions,
}

impl Caller {
    fn may(&self, scope: Scope, key: &str) -> bool {
        let has_rule = |rule: &Rule| rule.scopes.contains(&scope) && key.as_bytes().starts_with(rule.prefix.as_bytes());
        self.has_access() && (self.permissions.admin || self.permissions.rules.iter().any(has_rule))
    }

    fn has_access(&self) -> bool {
        matches!(self.kind, Kind::Plain | Kind::AccessToken)
    }

    fn meets(&self, need: &Need) -> bool {
        match need {
            Need::Nothing => true,
            Need::AnyCredential => self.has_access(),
            Need::Admin => self.has_access() && self.permissions.admin,
            Need::Read(key) => self.may(Scope::Read, key),
            Need::Write(key) => self.may(Scope::Write, key),
            Need::ReadOrWrite(key) => self.may(Scope::Read, key) || self.may(Scope::Write, key),
            Need::Session => matches!(self.kind, Kind::AccessToken | Kind::RefreshToken),
            Need::RefreshToken => self.kind == Kind::RefreshToken,
        }
    }
}

fn permission_sets() -> [Permissions; 4] {
    [
        Permissions::rules([Rule::read_write("a/")]),
        Permissions::rules([Rule::write("a/")]),
        Permissions::rules([Rule::read("a/"), Rule::write("b/")]),
        Permissions::admin(),
    ]
}

/// Creates `tenant` on `home`, and a tenant with the same id and the same grant names on the other shard.
async fn set_up(entry: &Client, homes: [(&Client, u32); 2]) -> (TestTenant, Vec<Caller>) {
    let [(home, shard), (other_home, other_shard)] = homes;
    let issuers = Issuers::install(entry, 2);
    let mut grants = Vec::new();
    for (index, permissions) in permission_sets().into_iter().enumerate() {
        grants.push(token_grant(&format!("secret{index}"), permissions.clone()));
        grants.push(service_account_grant(&format!("pod{index}"), permissions.clone()));
        grants.push(group_grant(&format!("group{index}"), permissions));
    }
    let tenant = TestTenant::create(entry, home, shard, "shop", grants).await;
    let elsewhere = TestTenant::create(entry, other_home, other_shard, "elsewhere", Vec::new()).await;
    let neighbour = TestTenant::create(
        entry,
        home,
        shard,
        "neighbour",
        vec![service_account_grant("other", Permissions::admin())],
    )
    .await;

    let mut callers = Vec::new();
    let mut add = |name: &str, token: String, kind, permissions: &Permissions| {
        callers.push(Caller {
            name: format!("{name} with {permissions:?}"),
            client: tenant.with_token(token),
            kind,
            permissions: permissions.clone(),
        });
    };
    add(
        "own token",
        tenant.own().token,
        Kind::Plain,
        &Permissions::rules([Rule::read_write("")]),
    );
    for (index, permissions) in permission_sets().iter().enumerate() {
        let user = format!("user{index}");
        tenant.register(&user, permissions).await;
        add("grant", tenant.grant(&format!("secret{index}")).token, Kind::Plain, permissions);
        add(
            "ServiceAccount",
            issuers.service_account(&format!("pod{index}")),
            Kind::Plain,
            permissions,
        );
        add("OIDC", issuers.oidc(&["staff", &format!("group{index}")]), Kind::Plain, permissions);
        add("issued token", tenant.issue(permissions).await.0.token, Kind::Plain, permissions);
        add("session", tenant.login(&user).await.0.token, Kind::AccessToken, permissions);
    }
    let admin = &Permissions::admin();
    add("refresh token", tenant.login("user3").await.1.token, Kind::RefreshToken, admin);
    let (revoked, id) = tenant.issue(admin).await;
    assert_eq!(revoked.run(&format!("DELETE tokens/{id}")).await.status, 204);
    for (name, token) in [
        ("no token", String::new()),
        ("revoked token", revoked.token),
        ("neighbour's grant", neighbour.admin.token.clone()),
        ("neighbour's token", neighbour.issue(admin).await.0.token),
        ("neighbour's ServiceAccount", issuers.service_account("other")),
        ("grant of the same tenant id on another shard", elsewhere.admin.token.clone()),
        (
            "ServiceAccount of another namespace",
            issuers.kubernetes.sign(&Issuers::service_account_claims("other", "pod3")),
        ),
        ("OIDC without the group", issuers.oidc(&["group", "group33"])),
    ] {
        add(name, token, Kind::Unauthorized, admin);
    }
    (tenant, callers)
}

/// Returns the revision of each key in [`KEYS`], or 0.
fn revisions(tenant: &TestTenant) -> [u64; KEYS.len()] {
    let view = tenant.home.app.latest_view();
    let id = view.tenant("shop").unwrap().id;
    KEYS.map(|key| view.get(id, key, 0).unwrap().map_or(0, |record| record.revision))
}

/// Sends one request and compares its response and its effects with the model. Returns whether it was allowed.
async fn check(tenant: &TestTenant, caller: &Caller, case: &Case) -> bool {
    let (method, route) = case.route;
    if revisions(tenant).contains(&0) && (method, route) != ("POST", path::KEYS) {
        assert_eq!(
            tenant.admin.post("batch", json!({"ops": KEYS.map(put_operation)})).await.status,
            200
        );
    }
    let revision = tenant.revision();
    let records = revisions(tenant);
    let media_type = if route == path::IMPORT {
        "application/x-ndjson"
    } else {
        "application/json"
    };
    let headers = [("content-type", media_type), ("prefer", "return=representation")];
    let response = caller.client.call(method, &case.path, &headers, case.body.clone()).await;

    let body = String::from_utf8_lossy(&response.body);
    let context = format!("{} {method} {} {}: {} {body}", caller.name, case.path, case.body, response.status);
    let is_allowed = case.needs.iter().all(|need| caller.meets(need));
    if is_allowed {
        // The records are JSON, so a counter or list operation is admitted and then conflicts.
        assert!(response.status.is_success() || response.status == 409, "refused: {context}");
    } else {
        assert!(matches!(response.status.as_u16(), 401 | 403), "allowed: {context}");
        assert_eq!(tenant.revision(), revision, "changed something: {context}");
    }
    let output = format!("{body} {:?}", response.headers);
    for ((key, before), after) in KEYS.into_iter().zip(records).zip(revisions(tenant)) {
        assert!(
            caller.may(Scope::Read, key) || !output.contains(&marker(key)),
            "revealed {key}: {context}"
        );
        assert!(caller.may(Scope::Write, key) || before == after, "changed {key}: {context}");
    }
    is_allowed
}

async fn check_matrix(entry: &Client, homes: [(&Client, u32); 2]) {
    let (tenant, callers) = Box::pin(set_up(entry, homes)).await;
    let cases: Vec<_> = KEYS.into_iter().flat_map(record_cases).chain(other_cases("shop")).collect();
    // Every session above comes from this route, and `accounts` tests its refusals.
    let mut covered = BTreeSet::from([("POST", path::LOGIN)]);
    let revoke_all = case(("DELETE", path::TOKENS), "tokens?all=true", "", &[&Need::Admin]);
    for caller in &callers {
        // An admin would revoke the other callers.
        let extra = (!caller.meets(&Need::Admin)).then_some(&revoke_all);
        for case in extra.into_iter().chain(&cases) {
            if check(&tenant, caller, case).await {
                covered.insert(case.route);
            }
        }
    }
    let is_admin_grant = |caller: &&Caller| caller.name.starts_with("grant") && caller.meets(&Need::Admin);
    assert!(check(&tenant, callers.iter().find(is_admin_grant).unwrap(), &revoke_all).await);
    covered.insert(revoke_all.route);

    let document = entry.run(&format!("GET {}", path::OPENAPI)).await.json();
    for (route, item) in document["paths"].as_object().unwrap() {
        for method in ["GET", "PUT", "POST", "PATCH", "DELETE"] {
            let is_covered = covered.iter().any(|covered| *covered == (method, route.as_str()));
            assert!(
                item[method.to_lowercase()].is_null() || is_covered,
                "add a case for {method} {route}"
            );
        }
    }
}

#[tokio::test]
async fn no_credential_exceeds_its_rules_on_its_own_shard() {
    let shards = Shards::start().await;
    check_matrix(&shards.local, [(&shards.local, 0), (&shards.remote, 1)]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn no_credential_exceeds_its_rules_through_another_shard() {
    let shards = Shards::start().await;
    check_matrix(&shards.local, [(&shards.remote, 1), (&shards.local, 0)]).await;
}
