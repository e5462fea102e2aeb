//! Tests the grants and weights of a `--tenants` file, and the admin token of a single member.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::{Value, json};

use crate::{
    harness::{Cluster, builder},
    member::{Member, eventually},
};

fn claims(token: &str) -> Value {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap()).unwrap()).unwrap()
}

#[test]
fn grants_keep_their_tokens_across_restarts() {
    let tenants = "- {name: acme, grants: [{name: ops, admin: true}, {name: web, serviceAccount: shop/web, admin: true}]}\n\
                   - {name: closed, credentials: {token: false}}\n";
    let mut cluster = Cluster::stopped(builder(1).tenants(tenants), 1);

    cluster.spawn_ready(0, &[]);
    let ops = eventually("the grant's token", || cluster.group.grant_token("acme", "ops").ok());
    assert_eq!((&claims(&ops)["sub"], &claims(&ops)["grant"]), (&"acme".into(), &"ops".into()));
    let own = cluster.group.token("acme").unwrap();
    assert!(cluster.group.grant_token("acme", "web").is_err() && cluster.group.token("closed").is_err());
    cluster.terminate(0);

    std::fs::remove_dir_all(cluster.path("tokens")).unwrap();
    cluster.spawn_ready(0, &[]);
    assert_eq!(cluster.group.grant_token("acme", "ops").unwrap(), ops);
    assert_eq!(cluster.group.token("acme").unwrap(), own);
}

#[test]
fn single_member_prints_an_admin_token_and_adds_missing_keys() {
    let logs = tempfile::tempdir().unwrap();
    let mut member = Member::dev(logs.path(), "first", &[]);
    let (_, demo) = member.demo();
    let stdout = member.stdout();
    let admin = stdout.lines().find(|line| line.starts_with("Admin token")).expect("a line");
    assert_eq!(claims(admin.rsplit(' ').next().unwrap())["grant"], "admin");
    member.terminate();

    let token_key = logs.path().join("data/certs/token.key");
    std::fs::remove_file(&token_key).unwrap();
    let mut member = Member::dev(logs.path(), "second", &[]);
    assert_eq!(member.demo().1.token, demo.token);
    assert!(token_key.exists() && member.stdout().contains(admin));
}

#[test]
fn untrusted_signing_key_keeps_the_token_files_and_an_unknown_issuer_is_logged() {
    let tenants = "- {name: acme, grants: [{name: devs, oidc: {issuer: crop, claim: groups, value: a}, admin: true}]}\n";
    let mut cluster = Cluster::stopped(builder(1).tenants(tenants), 1);
    cluster.spawn_ready(0, &[]);
    let token = eventually("a token", || cluster.group.token("acme").ok());
    cluster.wait_for_log(0, "until its issuer is in access.json");
    cluster.terminate(0);

    cluster
        .group
        .replace_file("jwt.pem", kvfleet_identity::Signer::generate().unwrap().as_bytes())
        .unwrap();
    cluster.spawn(0, &[]);
    cluster.wait_for_log(0, "--signing-key is not one of --token-keys");
    cluster.member(0).process().unwrap().terminate().unwrap();
    assert_eq!(cluster.group.token("acme").unwrap(), token);
}

#[test]
fn weight_comes_from_the_file_and_from_the_admin_port() {
    let tenants = "- {name: acme, weight: 4}\n";
    let mut cluster = Cluster::stopped(builder(1).tenants(tenants), 1);
    let admin = |cluster: &Cluster, method, body: Option<&Value>| cluster.admin(0, method, "/admin/tenants/acme", body).json();

    cluster.spawn_ready(0, &[]);
    let stored = admin(&cluster, "GET", None);
    assert_eq!(stored["weight"], 4);
    let mut body = stored["config"].clone();
    body["weight"] = json!(9);
    assert_eq!(admin(&cluster, "PUT", Some(&body))["weight"], 9);
    assert_eq!(admin(&cluster, "PUT", Some(&stored["config"])).get("weight"), None);
}
