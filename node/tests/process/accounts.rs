//! Tests tokens, users and sessions on real members: revocation across a group and its restarts, and the absence of secrets from all files.

use std::path::Path;

use serde_json::{Value, json};

use crate::{
    harness::{Cluster, Port, builder},
    http::{LONG_DEADLINE, Response, request, retry},
    member::{eventually, kvnode},
};

const PASSWORD: &str = "a password that nothing may store";

fn call(cluster: &Cluster, index: usize, token: &str, line: &str, body: &Value) -> Response {
    let (method, path) = line.split_once(' ').unwrap();
    let base = if path.starts_with("auth/") {
        "/api/v1"
    } else {
        "/api/v1/tenants/acme"
    };
    let address = cluster.address(index, Port::Data);
    let path = format!("{base}/{path}");
    let authorization = format!("Bearer {token}");
    let headers = [("authorization", authorization.as_str()), ("kv-timeout", LONG_DEADLINE)];
    let body = if body.is_null() { String::new() } else { body.to_string() };
    retry(|| request(address, method, &path, &headers, body.as_bytes()))
}

fn admin_token(cluster: &Cluster) -> String {
    eventually("the admin grant's token", || cluster.group.grant_token("acme", "admin").ok())
}

fn field(response: &Response, name: &str) -> String {
    response.json()[name]
        .as_str()
        .unwrap_or_else(|| panic!("{}", response.text()))
        .to_owned()
}

#[test]
fn revocation_holds_on_every_member_and_after_restarts() {
    let mut cluster = Cluster::start();
    let admin = admin_token(&cluster);
    let [first, second, kept] = [0, 1, 2].map(|index| call(&cluster, index, &admin, "POST tokens", &json!({"name": "t", "admin": true})));
    let status = |cluster: &Cluster, index, token: &Response| {
        call(cluster, index, &field(token, "token"), "GET usage?consistency=any", &Value::Null).status
    };
    let on_all = |cluster: &Cluster, token| [0, 1, 2].map(|index| status(cluster, index, token));
    assert_eq!([&first, &second, &kept].map(|token| on_all(&cluster, token)), [[200; 3]; 3]);

    let revoke = format!("DELETE tokens/{}?ack=all", field(&first, "id"));
    assert_eq!(call(&cluster, 1, &admin, &revoke, &Value::Null).status, 204);
    assert_eq!(on_all(&cluster, &first), [401; 3]);

    cluster.kill(2);
    let revoke = format!("DELETE tokens/{}", field(&second, "id"));
    assert_eq!(call(&cluster, 0, &admin, &revoke, &Value::Null).status, 204);
    (0..2).for_each(|index| cluster.kill(index));
    (0..3).for_each(|index| cluster.spawn(index, &[]));
    for index in 0..3 {
        // A linearizable read waits until the member has caught up.
        call(&cluster, index, &field(&second, "token"), "GET usage", &Value::Null).assert_refused(401, "token-invalid");
    }
    assert_eq!(
        [&first, &second, &kept].map(|token| on_all(&cluster, token)),
        [[401; 3], [401; 3], [200; 3]]
    );
}

fn read_all(path: &Path, content: &mut Vec<u8>) {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.for_each(|entry| read_all(&entry.unwrap().path(), content)),
        // Log segments are preallocated with zeros.
        Err(_) => content.extend(
            std::fs::read(path)
                .unwrap()
                .chunks(4_096)
                .filter(|block| *block != [0; 4_096])
                .flatten(),
        ),
    }
}

#[test]
fn no_password_or_token_reaches_a_log_a_dump_or_the_disk() {
    let mut cluster = Cluster::start_with(builder(3).stable_leader().flags(&["--log-level=debug"]));
    let admin = admin_token(&cluster);
    let post = |token: &str, line: &str, body: Value| call(&cluster, 1, token, line, &body);
    let login = |username: &str, password: &str| {
        post(
            "",
            "POST auth/login",
            json!({"tenant": "acme", "username": username, "password": password}),
        )
    };
    post(
        &admin,
        "POST auth/register",
        json!({"username": "visible-name", "password": PASSWORD, "admin": true}),
    );
    let session = login("visible-name", PASSWORD);
    let renewed = post(&field(&session, "refresh_token"), "POST auth/refresh", Value::Null);
    let token = post(
        &field(&renewed, "access_token"),
        "POST tokens?ack=all",
        json!({"name": "t", "admin": true}),
    );
    login("visible-name", "a-mistyped-password").assert_refused(401, "login-failed");
    login("a-password-in-the-wrong-field", PASSWORD).assert_refused(401, "login-failed");
    eventually("the audit and failure lines", || {
        let logs = [0, 1, 2].map(|index| cluster.members[index].log()).concat();
        (logs.contains("token.create") && logs.matches("login failed").count() >= 2).then_some(())
    });

    let mut files = Vec::new();
    let mut output = String::new();
    for index in 0..3 {
        cluster.kill(index);
        read_all(&cluster.members[index].data, &mut files);
        let dump = kvnode(&["dump-log", "--values", "--data-dir", cluster.members[index].data.to_str().unwrap()]);
        output += &(String::from_utf8(dump.stdout).unwrap() + &cluster.members[index].log());
    }
    let files = String::from_utf8_lossy(&files);
    assert!(files.contains("$argon2id$") && !output.contains("$argon2id$") && output.contains("visible-name"));
    let mut secrets = [PASSWORD, "a-mistyped-password", "a-password-in-the-wrong-field", &admin]
        .map(str::to_owned)
        .to_vec();
    secrets.push(field(&token, "token"));
    secrets.extend(
        [&session, &renewed]
            .into_iter()
            .flat_map(|pair| [field(pair, "access_token"), field(pair, "refresh_token")]),
    );
    // A token's claims and signature are each enough to reconstruct it. Its header is public.
    for part in secrets.iter().flat_map(|secret| secret.rsplit('.').take(2)) {
        assert!(!files.contains(part) && !output.contains(part), "{part}");
    }
}
