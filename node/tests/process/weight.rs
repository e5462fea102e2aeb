//! Tests a tenant's weight in the `--tenants` file and on the admin port.

use std::net::SocketAddr;

use kvfleet_local_cluster::ports;
use serde_json::{Value, json};

use crate::{
    http::{admin_request, is_ready, tls},
    member::{Member, eventually, new_group},
};

#[test]
fn weight_waits_for_the_feature_level_without_delaying_grants() {
    let home = tempfile::tempdir().unwrap();
    let group = new_group(home.path(), "- {name: acme, weight: 4, grants: [{name: ops, admin: true}]}\n");
    let port = ports::find_free(5).unwrap();
    let address = |offset: u16| SocketAddr::from(([127, 0, 0, 1], port + offset));
    let start = |flags: &[&str]| {
        let mut arguments = group.founder_arguments("a", &format!("a={}", address(4)));
        arguments.extend(flags.iter().map(ToString::to_string));
        let member = Member::in_group(&group, ["a", "a"], port, &arguments);
        eventually("a ready member", || is_ready(address(1)).then_some(()));
        member
    };
    let operator = tls(&home.path().join("certs"), "operator", &group.id);
    let admin = |method, body: Option<&Value>| {
        admin_request(address(3), &operator, method, "/admin/tenants/acme", body)
            .unwrap()
            .json()
    };

    let held = start(&["--max-level=5"]);
    eventually("the grant's token", || group.grant_token("acme", "ops").ok());
    eventually("the reason", || held.stderr().contains("weight waits for a higher").then_some(()));
    let stored = admin("GET", None);
    assert_eq!(stored.get("weight"), None);
    let mut body = stored["config"].clone();
    body["weight"] = json!(9);
    assert_eq!(admin("PUT", Some(&body))["code"], json!(kvfleet_api::Code::NotYetSupported));
    held.terminate();

    let _raised = start(&[]);
    eventually("the file's weight", || (admin("GET", None)["weight"] == 4).then_some(()));
    assert_eq!(admin("PUT", Some(&body))["weight"], 9);
    assert_eq!(admin("PUT", Some(&stored["config"])).get("weight"), None);
}
