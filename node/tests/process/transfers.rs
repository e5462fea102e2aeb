//! Tests transfers through the admin port of real members, and their effects on the data port.

use std::{net::SocketAddr, sync::Arc};

use rustls::{ClientConfig, ClientConnection, StreamOwned};
use serde_json::{Value, json};

use crate::{
    admin::{Admin, start_with, tenant},
    harness::{Cluster, Port},
    http::{Response, exchange, request, retry},
    member::eventually,
};

const PASSWORD: &str = "a password of a restored user";

/// A client of one member's `/admin/transfers`.
struct Transfers(SocketAddr, Arc<ClientConfig>);

impl Transfers {
    fn of(admin: &Admin) -> Self {
        Transfers(admin.address, Arc::clone(&admin.as_operator))
    }

    fn send(&self, path: &str, body: &[u8]) -> Response {
        retry(|| {
            let session = ClientConnection::new(Arc::clone(&self.1), "localhost".try_into().unwrap()).unwrap();
            let stream = StreamOwned::new(session, std::net::TcpStream::connect(self.0)?);
            exchange(stream, "POST", &format!("/admin/transfers/{path}"), &[], body)
        })
    }

    fn post(&self, path: &str, body: &Value) -> Response {
        self.send(path, body.to_string().as_bytes())
    }

    fn stage(&self, tenant: &str) -> u64 {
        let staged = self.post("stage", &json!({"id": "t", "tenant": tenant, "bytes": 1}));
        staged.json()["storageId"].as_u64().unwrap_or_else(|| panic!("{}", staged.text()))
    }

    fn load(&self, storage_id: u64, lines: &str) -> Response {
        self.send(&format!("load?storageId={storage_id}"), lines.as_bytes())
    }

    fn commit(&self, tenant: &str, storage_id: u64, target: &Value) -> Response {
        let summary = json!({"pointMs": 1, "records": 2, "expired": 3});
        let body =
            json!({"id": "t", "tenant": tenant, "storageId": storage_id, "newestRevision": 99, "target": target, "summary": summary});
        self.post("commit", &body)
    }
}

fn existing(status: &Response, replace: bool) -> Value {
    json!({"existing": {"uid": status.json()["config"]["uid"], "replace": replace}})
}

/// Builds a line with the JSON text `value`.
fn envelope(key: &str, kind: &str, value: &str) -> String {
    let times = r#""created_at":"2026-01-01T00:00:00Z","updated_at":"2026-01-01T00:00:00Z""#;
    format!("{{\"key\":\"{key}\",\"kind\":\"{kind}\",\"value\":{value},\"revision\":7,\"create_revision\":7,{times}}}\n")
}

#[track_caller]
fn assert_ok(response: &Response) {
    assert!((200..300).contains(&response.status), "{}: {}", response.status, response.text());
}

/// This test also covers the history of a member that restarts after the revision has jumped.
#[test]
fn restore_through_a_follower_holds_on_every_member_and_after_restarts() {
    let mut cluster = Cluster::start();
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let paused = (leader + 2) % 3;
    let transfers = Transfers(cluster.address(follower, Port::Admin), cluster.operator_tls());
    let mut admin = cluster.acme.clone();
    admin.token = eventually("the admin grant's token", || cluster.group.grant_token("acme", "admin").ok());
    let mut issued = cluster.acme.clone();
    let token = admin.send(
        cluster.address(follower, Port::Data),
        "POST",
        "tokens",
        br#"{"name":"t","admin":true}"#,
    );
    issued.token = token.json()["token"].as_str().unwrap().to_owned();
    cluster.write_until_acknowledged(&[follower], "current");
    let status = cluster.admin(follower, "GET", "/admin/tenants/acme", None);

    cluster.member(paused).signal("STOP").unwrap();
    let storage_id = transfers.stage("acme");
    let lines: String = (0..1_200)
        .map(|number| envelope(&format!("r{number}"), "string", "\"restored\""))
        .collect();
    assert_eq!(transfers.load(storage_id, &lines).json(), json!({"entries": 1_200}));
    assert_eq!(cluster.value(follower, "current"), "current");
    transfers
        .commit("acme", storage_id, &existing(&status, false))
        .assert_problem(409, "/target/existing/replace");
    let committed = transfers.commit("acme", storage_id, &existing(&status, true)).json();
    assert_eq!(committed["committed"]["records"], 2, "{committed}");
    cluster.write_until_acknowledged(&[follower], "later");
    let later = cluster.request(follower, "GET", "later", "");
    let later: u64 = later.header("etag").unwrap().trim_matches('"').parse().unwrap();
    assert!(later > 99 + (1 << 32));
    cluster.member(paused).signal("CONT").unwrap();

    let check = |cluster: &Cluster, index| {
        let get = |path: &str| {
            let send = || issued.request(cluster.address(index, Port::Data), "GET", path, &[], b"").ok();
            let response = eventually(path, || {
                send().filter(|response| response.status < 500 || response.text().contains("too far"))
            });
            assert!(response.status < 500, "{}", response.text());
            response
        };
        assert_eq!(get(&format!("keys/r1199?consistency=any&min_revision={later}")).text(), "restored");
        assert_eq!(get("keys/current").status, 404);
        let compacted = get("changes?since=1");
        compacted.assert_refused(410, "revision-compacted");
        let changes = get(&format!("changes?since={}", compacted.json()["oldest_revision"]));
        assert_eq!(changes.json()["changes"][0]["key"], "later");
        assert_eq!(get("audit?limit=1").json()["items"][0]["action"], "tenant.restore");
        assert_eq!(
            cluster.admin(index, "GET", "/admin/tenants/acme", None).json()["id"],
            status.json()["id"]
        );
    };
    check(&cluster, paused);
    cluster.restart_all().unwrap();
    (0..3).for_each(|index| cluster.wait_ready(index));
    (0..3).for_each(|index| check(&cluster, index));
    for path in ["list", "drop"] {
        assert_eq!(transfers.post(path, &json!({"id": "t"})).json(), json!([committed]));
    }
}

#[test]
fn loaded_export_exports_the_same_lines() {
    let admin = start_with(&[]);
    let transfers = Transfers::of(&admin);
    let long_list = json!(vec!["an element\n\u{2028}"; 3_000]).to_string();
    let values: [(&str, &[u8]); 7] = [
        ("string", "line\n\u{2028}é".as_bytes()),
        ("json", b" {\"n\": 1.50}\n"),
        ("json", b"null"),
        ("bytes", &[0xff; 2_000]),
        ("counter", b"-17"),
        ("list", b"[\"\",\"a\"]"),
        ("list", long_list.as_bytes()),
    ];
    for (index, (kind, value)) in values.into_iter().enumerate() {
        let headers = [("kv-kind", kind), ("content-type", "x/y"), ("kv-meta-owner", "ada")];
        assert_ok(
            &admin
                .demo
                .request(admin.data, "PUT", &format!("keys/k{index}"), &headers, value)
                .unwrap(),
        );
    }
    // A small export is one chunk, in which only the lines of records start with a key.
    let export = || {
        let text = admin.demo.request(admin.data, "GET", "export", &[], b"").unwrap().text();
        text.lines()
            .filter(|line| line.starts_with("{\"key\":"))
            .collect::<Vec<_>>()
            .join("\n")
    };
    let exported = export();
    let storage_id = transfers.stage("demo");
    assert_eq!(transfers.load(storage_id, &exported).json(), json!({"entries": 7}));
    assert_ok(&admin.demo.request(admin.data, "DELETE", "keys/k0", &[], b"").unwrap());
    let status = admin.operator("GET", "/admin/tenants/demo", None);
    assert_ok(&transfers.commit("demo", storage_id, &existing(&status, true)));
    assert_eq!(export(), exported);
}

#[test]
fn largest_records_are_loaded_regardless_of_the_tenant_limits() {
    let admin = start_with(&[]);
    let transfers = Transfers::of(&admin);
    let limit = 8 << 20;
    let storage_id = transfers.stage("demo");
    let string = format!("\"{}\"", "\\u0001".repeat(limit));
    // The most elements, with nearly 8 MiB of text and nearly 12 MiB of JSON.
    let element = format!("\"{}{}\"", "x".repeat(76), "\\u0001".repeat(7));
    let list = format!("[{}]", vec![element; 100_000].join(","));
    assert_ok(&transfers.load(storage_id, &envelope("string", "string", &string)));
    assert_ok(&transfers.load(storage_id, &envelope("list", "list", &list)));
    let status = admin.operator("GET", "/admin/tenants/demo", None);
    assert_ok(&transfers.commit("demo", storage_id, &existing(&status, false)));
    let get = |key: &str| admin.demo.send(admin.data, "GET", &format!("keys/{key}"), b"").body;
    assert!(get("string") == vec![1; limit]);
    assert!(get("list") == list.as_bytes());
}

#[test]
fn missing_tenant_returns_with_its_users() {
    use argon2::{Argon2, PasswordHasher};

    let admin = start_with(&[]);
    let transfers = Transfers::of(&admin);
    let storage_id = transfers.stage("acme");
    assert_ok(&transfers.load(storage_id, &envelope("k", "string", "\"restored\"")));
    assert_eq!(admin.operator("GET", "/admin/tenants", None).json().as_array().unwrap().len(), 1);

    // These are not the costs of new hashes.
    let hash = Argon2::from(argon2::Params::new(8 << 10, 3, 2, None).unwrap())
        .hash_password_with_salt(PASSWORD.as_bytes(), &[7; 16])
        .unwrap()
        .to_string();
    let user = |hash: &str| json!({"name": "ada", "permissions": {"admin": true}, "passwordHash": hash, "createdAtMs": 1});
    let commit = |config: Value, users: Value| {
        transfers.commit(
            "acme",
            storage_id,
            &json!({"missing": {"state": "Active", "config": config, "users": users}}),
        )
    };
    let costly = user(&hash.replace("$m=", "$m=99"));
    commit(tenant(5, 999), json!([costly])).assert_problem(400, "/target/missing/users/0/passwordHash");
    commit(tenant(5, 999), json!([user(&hash), user(&hash)])).assert_problem(400, "/target/missing/users/1/name");
    let mut config = tenant(5, 999);
    config["uid"] = json!("");
    commit(config.clone(), json!([])).assert_problem(400, "/target/missing/config/uid");
    config["uid"] = json!("lost-uid");
    assert_ok(&commit(config, json!([user(&hash)])));
    assert_eq!(admin.operator("GET", "/admin/tenants/acme", None).json()["state"], "Released");

    assert_ok(&admin.operator("PUT", "/admin/tenants/acme", Some(tenant(1, 999))));
    let login = json!({"tenant": "acme", "username": "ada", "password": PASSWORD}).to_string();
    let session = request(admin.data, "POST", "/api/v1/auth/login", &[], login.as_bytes()).unwrap();
    assert_ok(&session);
    let ada = crate::http::Tenant {
        name: "acme".to_owned(),
        token: session.json()["access_token"].as_str().unwrap().to_owned(),
    };
    assert_eq!(ada.request(admin.data, "GET", "keys/k", &[], b"").unwrap().text(), "restored");
}

#[test]
fn invalid_requests_are_refused_and_load_nothing() {
    let admin = start_with(&[]);
    let transfers = Transfers::of(&admin);
    let stage = |id: &str, tenant: &str, bytes: u64| transfers.post("stage", &json!({"id": id, "tenant": tenant, "bytes": bytes}));
    stage("a/b", "demo", 1).assert_problem(400, "/id");
    stage("t", "Demo", 1).assert_problem(400, "/tenant");
    // The member measures its disk shortly after it starts.
    let full = eventually("a refusal", || {
        Some(stage("t", "demo", 1 << 60)).filter(|staged| staged.status != 200)
    });
    full.assert_problem(507, "/bytes");

    let storage_id = transfers.stage("demo");
    let line = envelope("k", "string", "\"v\"");
    transfers.send("load", line.as_bytes()).assert_problem(400, "storageId");
    transfers.load(storage_id + 1, &line).assert_problem(409, "/storageId");
    let bad = transfers.load(storage_id, &format!("{line}{}", envelope("n", "counter", "\"x\"")));
    bad.assert_problem(400, "/value");
    assert!(bad.text().contains("line 2"), "{}", bad.text());
    transfers
        .commit("demo", storage_id, &json!({"existing": {"uid": "other", "replace": true}}))
        .assert_problem(409, "/target");
    let status = admin.operator("GET", "/admin/tenants/demo", None);
    assert_ok(&transfers.commit("demo", storage_id, &existing(&status, false)));
    assert_eq!(admin.operator("GET", "/admin/tenants/demo", None).json()["usage"]["keys"], 0);
}
