//! Tests a tenant's weight in the `--tenants` file and on the admin port.

use serde_json::{Value, json};

use crate::{
    harness::{Cluster, builder},
    member::eventually,
};

#[test]
fn weight_waits_for_the_feature_level_without_delaying_grants() {
    let tenants = "- {name: acme, weight: 4, grants: [{name: ops, admin: true}]}\n";
    let mut cluster = Cluster::stopped(builder(1).tenants(tenants), 1);
    let admin = |cluster: &Cluster, method, body: Option<&Value>| cluster.admin(0, method, "/admin/tenants/acme", body).json();

    cluster.spawn_ready(0, &["--max-level=5"]);
    eventually("the grant's token", || cluster.group.grant_token("acme", "ops").ok());
    cluster.wait_for_log(0, "weight waits for a higher");
    let stored = admin(&cluster, "GET", None);
    assert_eq!(stored.get("weight"), None);
    let mut body = stored["config"].clone();
    body["weight"] = json!(9);
    assert_eq!(
        admin(&cluster, "PUT", Some(&body))["code"],
        json!(kvfleet_api::Code::NotYetSupported)
    );
    cluster.terminate(0);

    cluster.spawn_ready(0, &[]);
    eventually("the file's weight", || (admin(&cluster, "GET", None)["weight"] == 4).then_some(()));
    assert_eq!(admin(&cluster, "PUT", Some(&body))["weight"], 9);
    assert_eq!(admin(&cluster, "PUT", Some(&stored["config"])).get("weight"), None);
}
