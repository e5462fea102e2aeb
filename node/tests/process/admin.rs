//! Tests authorization and responses of the admin port, over mTLS.

use std::{io, net::SocketAddr, path::PathBuf, sync::Arc};

use rustls::ClientConfig;
use serde_json::{Value, json};

use crate::{
    harness::builder,
    http::{Response, Tenant, admin_request, request, tls},
    member::{Member, eventually},
};

/// A single member with its admin port, and client certificates for both roles.
pub struct Admin {
    member: Member,
    pub address: SocketAddr,
    pub data: SocketAddr,
    pub demo: Tenant,
    pub as_operator: Arc<ClientConfig>,
    as_member: Arc<ClientConfig>,
    pub certificates: PathBuf,
    // Dropped last, because the process writes to it until it exits.
    _logs: tempfile::TempDir,
}

fn start() -> Admin {
    start_with(&[])
}

pub fn start_with(extra_args: &[&str]) -> Admin {
    let logs = tempfile::tempdir().expect("a directory");
    let mut member = Member::dev(
        logs.path(),
        "dev",
        &[&["--admin-listen", "127.0.0.1:0", "--log-level", "info"], extra_args].concat(),
    );
    let (data, demo) = member.demo();
    let identity = std::fs::read(logs.path().join("data/identity.json")).expect("written");
    let identity: Value = serde_json::from_slice(&identity).expect("JSON");
    let tls_for = |name| tls(&logs.path().join("data/certs"), name, identity["clusterId"].as_str().expect("text"));
    Admin {
        address: member.logged_address("admin"),
        member,
        data,
        demo,
        as_operator: tls_for("operator"),
        as_member: tls_for("tls"),
        certificates: logs.path().join("data/certs"),
        _logs: logs,
    }
}

impl Admin {
    fn request(&self, tls: &Arc<ClientConfig>, method: &str, path: &str, body: Option<Value>) -> io::Result<Response> {
        admin_request(self.address, tls, method, path, body.as_ref())
    }

    pub fn operator(&self, method: &str, path: &str, body: Option<Value>) -> Response {
        self.request(&self.as_operator, method, path, body).expect("a response")
    }
}

pub fn tenant(generation: u64, quota: u64) -> Value {
    json!({
        "uid": "uid-1", "owner": "apps/acme", "generation": generation, "clusterGeneration": 1, "credentialGeneration": 1,
        "limits": {"quotaStorage": quota, "quotaKeys": 10, "maxKeyLength": 32, "maxValueSize": 1024, "maxMetadataSize": 64,
                   "ttlDefaultMs": null, "ttlMaxMs": null, "access": "ReadWrite"},
    })
}

#[test]
fn members_stats_and_metrics_are_served() {
    let admin = start();
    let members = admin.operator("GET", "/admin/members", None);
    assert_eq!(members.status, 200);
    let report = members.json();
    assert_eq!(
        (report["state"].as_str(), report["role"].as_str(), report["ready"].as_bool()),
        (Some("Member"), Some("Primary"), Some(true)),
        "{report}"
    );
    assert_eq!(report["tenants"], 1);
    assert!(report["disk"]["size"].as_u64() > report["disk"]["room"].as_u64(), "{report}");
    assert!(report["storageUsed"].as_u64().is_some_and(|bytes| bytes > 0), "{report}");
    let stats = admin.operator("GET", "/admin/stats", None).json();
    assert_eq!(stats["format"], 1);
    assert!(stats["log"]["fsyncs"].as_u64().is_some_and(|fsyncs| fsyncs > 0), "{stats}");
    let metrics = admin.operator("GET", "/admin/metrics", None);
    assert_eq!(metrics.status, 200);
    assert!(metrics.text().contains("kvfleet_raft_is_leader 1"));
    admin.operator("GET", "/admin/nothing", None).assert_refused(404, "route-not-found");
}

#[test]
fn only_the_operator_may_write() {
    let admin = start();
    let as_member = |method, path, body| admin.request(&admin.as_member, method, path, body).expect("a response");
    assert_eq!(as_member("GET", "/admin/tenants", None).status, 200);
    let refused = as_member("PUT", "/admin/tenants/acme", Some(tenant(1, 4096)));
    assert_eq!(refused.status, 403, "{refused:?}");
    let absent = admin.operator("GET", "/admin/tenants/acme", None);
    assert_eq!(absent.status, 404, "nothing was written");
}

#[test]
fn unauthenticated_clients_are_rejected() {
    let admin = start();
    let plain = request(admin.address, "GET", "/admin/members", &[], b"");
    assert!(plain.is_err(), "a plain HTTP request was served: {plain:?}");

    let other = builder(1).build().unwrap();
    let foreign = tls(&other.path("certs"), "tls", &other.group.id);
    let response = admin.request(&foreign, "GET", "/admin/members", None);
    assert!(response.is_err(), "another cluster's certificate was accepted: {response:?}");
    eventually("a log line about the rejection", || {
        let log = admin.member.stderr();
        log.contains("a connection to the admin port was refused").then_some(())
    });
}

#[test]
fn tenant_put_is_validated_and_idempotent() {
    let admin = start();
    let put = admin.operator("PUT", "/admin/tenants/acme", Some(tenant(2, 4096)));
    assert_eq!(put.status, 200, "{put:?}");
    let status = put.json();
    let revision = status["revision"].as_u64().expect("a revision");
    assert_eq!(
        (status["state"].as_str(), status["config"]["generation"].as_u64()),
        (Some("Active"), Some(2))
    );

    let same = admin.operator("PUT", "/admin/tenants/acme", Some(tenant(2, 4096))).json();
    assert_eq!(same["revision"].as_u64(), Some(revision), "no change, no revision");
    let stale = admin.operator("PUT", "/admin/tenants/acme", Some(tenant(1, 1)));
    stale.assert_refused(409, "conflict");
    assert_eq!(stale.json()["pointer"], "/generation");
    let mut other = tenant(9, 1);
    other["uid"] = json!("uid-2");
    other["owner"] = json!("elsewhere/acme");
    let taken = admin.operator("PUT", "/admin/tenants/acme", Some(other));
    taken.assert_refused(409, "tenant-name-taken");

    let mut unknown = tenant(3, 1);
    unknown["limits"]["quota"] = json!(1);
    let refused = admin.operator("PUT", "/admin/tenants/acme", Some(unknown));
    refused.assert_problem(400, "/limits/quota");
    let empty = admin.operator("PUT", "/admin/tenants/acme", None);
    empty.assert_refused(400, "invalid-body");

    for existed in ["true", "false"] {
        let deleted = admin.operator("DELETE", "/admin/tenants/acme?mode=delete&uid=uid-1", None);
        assert_eq!((deleted.status, deleted.header("kv-existed")), (204, Some(existed)));
    }
}

#[test]
fn settings_apply_without_restart() {
    let admin = start();
    let mut settings = admin.operator("GET", "/admin/settings", None).json()["settings"].clone();
    settings["generation"] = json!(3);
    settings["logLevel"] = json!("trace");
    settings["scanItems"] = json!(7);
    let put = admin.operator("PUT", "/admin/settings", Some(settings.clone()));
    assert_eq!(put.status, 200, "{put:?}");
    // Raft logs every entry at this level.
    eventually("the new log level", || admin.member.stderr().contains(" DEBUG ").then_some(()));
    for key in 0..9 {
        let put = admin.demo.request(admin.data, "PUT", &format!("keys/k{key}"), &[], b"x");
        assert_eq!(put.expect("a response").status, 201);
    }
    let page = admin.demo.request(admin.data, "GET", "keys", &[], b"").expect("a response");
    assert_eq!(page.json()["items"].as_array().map(Vec::len), Some(7), "{page:?}");

    settings["scanItems"] = json!(0);
    let refused = admin.operator("PUT", "/admin/settings", Some(settings));
    refused.assert_problem(400, "/scanItems");
}

#[test]
fn group_is_formed_only_once() {
    let admin = start();
    let report = admin.operator("GET", "/admin/members", None).json();
    let again = json!({"clusterId": report["clusterId"], "bootstrap": report["id"], "members": report["members"]});
    let form = |formation: &Value| {
        admin
            .operator("POST", "/admin/membership/initialize", Some(formation.clone()))
            .status
    };
    assert_eq!(form(&again), 204, "repeating the same formation succeeds");
    let mut other = again.clone();
    let members = other["members"].as_array_mut().expect("a list");
    members.push(json!({"id": "17", "name": "b", "peer": "b:1", "voter": true}));
    assert_eq!(form(&other), 409);
    let mut wrong = again;
    wrong["bootstrap"] = json!("17");
    assert_eq!(form(&wrong), 409);
}
