//! Tests the grants of a `--tenants` file, and the admin token of a single member.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use kvfleet_local_cluster::ports;
use serde_json::Value;

use crate::member::{Member, eventually, new_group};

fn claims(token: &str) -> Value {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap()).unwrap()).unwrap()
}

#[test]
fn grants_wait_for_the_feature_level_and_keep_their_tokens() {
    let home = tempfile::tempdir().unwrap();
    let tenants = "- {name: acme, grants: [{name: ops, admin: true}, {name: web, serviceAccount: shop/web, admin: true}]}\n\
                   - {name: closed, credentials: {token: false}}\n";
    let (group, port) = (new_group(home.path(), tenants), ports::find_free(5).unwrap());
    let start = |flags: &[&str]| {
        let mut arguments = group.founder_arguments("a", &format!("a=127.0.0.1:{}", port + 4));
        arguments.extend(flags.iter().map(ToString::to_string));
        let member = Member::in_group(&group, ["a", "a"], port, &arguments);
        eventually("a ready member", || {
            crate::http::is_ready(([127, 0, 0, 1], port + 1).into()).then_some(())
        });
        member
    };

    let held = start(&["--max-level=4"]);
    let own = group.token("acme").unwrap();
    eventually("the reason", || {
        held.stderr().contains("wait for a higher feature level").then_some(())
    });
    assert!(group.grant_token("acme", "ops").is_err() && group.token("closed").is_err());
    held.terminate();

    let raised = start(&[]);
    let ops = eventually("the grant's token", || group.grant_token("acme", "ops").ok());
    assert_eq!((&claims(&ops)["sub"], &claims(&ops)["grant"]), (&"acme".into(), &"ops".into()));
    assert_eq!(group.token("acme").unwrap(), own);
    assert!(group.grant_token("acme", "web").is_err() && group.token("closed").is_err());
    raised.terminate();

    std::fs::remove_dir_all(home.path().join("tokens")).unwrap();
    let _restarted = start(&[]);
    assert_eq!(group.grant_token("acme", "ops").unwrap(), ops);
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
    let home = tempfile::tempdir().unwrap();
    let tenants = "- {name: acme, grants: [{name: devs, oidc: {issuer: crop, claim: groups, value: a}, admin: true}]}\n";
    let (group, port) = (new_group(home.path(), tenants), ports::find_free(5).unwrap());
    let start = || {
        Member::in_group(
            &group,
            ["a", "a"],
            port,
            &group.founder_arguments("a", &format!("a=127.0.0.1:{}", port + 4)),
        )
    };
    let first = start();
    let token = eventually("a token", || group.token("acme").ok());
    eventually("the warning", || {
        first.stderr().contains("until its issuer is in access.json").then_some(())
    });
    first.terminate();

    group
        .replace_file("jwt.pem", kvfleet_identity::Signer::generate().unwrap().as_bytes())
        .unwrap();
    let second = start();
    eventually("the error", || {
        second.stderr().contains("--signing-key is not one of --token-keys").then_some(())
    });
    second.terminate();
    assert_eq!(group.token("acme").unwrap(), token);
}
