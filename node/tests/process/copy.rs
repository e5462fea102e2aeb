//! Tests `/admin/copy` and the roles of the admin port, over mTLS.

use std::{collections::BTreeMap, sync::Arc};

use base64::{Engine, engine::general_purpose::STANDARD};
use kvfleet_api::{
    backup::{Begin, ControlLine, ENTRY_PREFIX, End, Fingerprint, ShardListing},
    path::admin as path,
};
use kvfleet_identity::{Role, TlsMaterial};
use rustls::ClientConfig;
use serde_json::{Value, json};

use crate::{
    admin::{self, Admin},
    harness::Cluster,
    http::{Response, admin_request, admin_request_with},
};

/// A page or an increment.
struct Stream {
    begin: Begin,
    entries: BTreeMap<String, Value>,
    fingerprints: Vec<Fingerprint>,
    end: End,
}

#[track_caller]
fn parse(response: &Response) -> Stream {
    assert_eq!(response.header("content-type"), Some("application/x-ndjson"), "{}", response.text());
    let mut text = Vec::new();
    let mut rest = response.body.as_slice();
    while rest != b"0\r\n\r\n" {
        let line_end = rest.iter().position(|byte| *byte == b'\r').unwrap();
        let length = usize::from_str_radix(std::str::from_utf8(&rest[..line_end]).unwrap(), 16).unwrap();
        text.extend_from_slice(&rest[line_end + 2..][..length]);
        rest = &rest[line_end + length + 4..];
    }
    let mut begin = None;
    let mut entries = BTreeMap::new();
    let mut fingerprints = Vec::new();
    let mut end = None;
    for line in String::from_utf8(text).unwrap().lines() {
        if line.starts_with(ENTRY_PREFIX) {
            let entry: Value = serde_json::from_str(line).unwrap();
            entries.insert(entry["key"].as_str().unwrap().to_owned(), entry);
            continue;
        }
        match serde_json::from_str(line).unwrap() {
            ControlLine::Begin(line) => begin = Some(line),
            ControlLine::Tenant(_) => {}
            ControlLine::Fingerprint(line) => fingerprints.push(line.value),
            ControlLine::End(line) => end = Some(line),
        }
    }
    Stream {
        begin: begin.unwrap(),
        entries,
        fingerprints,
        end: end.unwrap(),
    }
}

#[test]
fn pages_and_an_increment_give_the_records_and_their_fingerprint() {
    let admin = admin::start_with(&[]);
    let backup = admin.tls(Role::Backup);
    let post = |path, body: Value| admin_request(admin.address, &backup, "POST", path, Some(&body)).unwrap();
    let write = |method, key: &str, headers: &[(&str, &str)], body: &[u8]| {
        let response = admin
            .demo
            .request(admin.data, method, &format!("keys/{key}"), headers, body)
            .unwrap();
        assert!(response.status < 300, "{response:?}");
    };
    let large: Vec<u8> = (0..=255).cycle().take(900_000).collect();
    (0..5).for_each(|number| {
        write(
            "PUT",
            &format!("large{number}"),
            &[("content-type", "application/octet-stream")],
            &large,
        )
    });
    let listed: ShardListing = serde_json::from_value(post(path::COPY_TENANTS, json!({})).json()).unwrap();
    let tenant = listed.tenants[0].id;
    assert_eq!((listed.tenants[0].name.as_str(), listed.tenants[0].keys), ("demo", 5));

    let first = parse(&post(path::COPY_FULL, json!({"tenant": tenant})));
    assert_eq!((first.end.entries, first.end.next.as_deref()), (4, Some("large3")));
    assert_eq!(
        STANDARD.decode(first.entries["large0"]["value_base64"].as_str().unwrap()).unwrap(),
        large
    );
    write("DELETE", "large0", &[], b"");
    write("DELETE", "absent?timestamp=1700000000000", &[], b"");
    write("PUT", "json", &[("content-type", "application/json")], b"{\n}");
    let second = parse(&post(path::COPY_FULL, json!({"tenant": tenant, "after": first.end.next})));
    assert_eq!((second.end.entries, second.end.next), (1, None));

    let increment = parse(&post(
        path::COPY_INCREMENT,
        json!({"from": first.begin.view, "fingerprints": [tenant, 99]}),
    ));
    assert!(increment.begin.is_point() && increment.entries.len() == 3);
    assert_eq!(increment.entries["large0"], json!({"key": "large0", "deleted": true}));
    assert_eq!(increment.entries["absent"]["tombstone"]["timestampMs"], 1_700_000_000_000_u64);
    assert_eq!(increment.entries["json"]["value_base64"], STANDARD.encode("{\n}"));
    let merged: BTreeMap<_, _> = [first.entries, second.entries, increment.entries].into_iter().flatten().collect();
    let mut expected = Fingerprint::default();
    for (key, revision) in merged.iter().filter_map(|(key, entry)| Some((key, entry["revision"].as_u64()?))) {
        expected += Fingerprint::of(key, revision);
    }
    assert_eq!((expected.count, increment.fingerprints), (5, vec![expected]));
    let outlive_ms = increment.begin.read_at_ms + 3_600_000;
    let alone = post(path::COPY_FINGERPRINT, json!({"tenant": tenant, "outliveMs": outlive_ms}));
    assert_eq!(alone.json(), json!(expected));
    assert!(admin.operator("GET", path::METRICS, None).metric("kvfleet_copy_sent_bytes_total") > 6_000_000);
}

#[test]
fn staged_transfer_has_a_fingerprint_but_no_pages() {
    let admin = admin::start_with(&[]);
    let post = |path, body| admin.operator("POST", path, Some(body));
    let tenant = post(path::TRANSFERS_STAGE, json!({"id": "t1", "tenant": "demo", "bytes": 1})).json()["storageId"].clone();
    let empty = post(path::COPY_FINGERPRINT, json!({"tenant": tenant, "outliveMs": u64::MAX}));
    assert_eq!(empty.json(), json!(Fingerprint::default()));
    assert_eq!(post(path::COPY_FULL, json!({"tenant": tenant})).status, 404);
}

#[test]
fn bad_copy_request_names_its_field() {
    let admin = admin::start_with(&[]);
    admin.demo.request(admin.data, "PUT", "keys/k", &[], b"v").unwrap();
    let written = admin.operator("POST", path::COPY_TENANTS, None).json()["view"]["revision"]
        .as_u64()
        .unwrap();
    let position = |revision: u64| json!({"revision": revision, "timeMs": 0});
    for (path, body, status, pointer) in [
        (path::COPY_FULL, json!({"tenant": 99}), 404, "/tenant"),
        (path::COPY_FULL, json!({"tenant": "demo"}), 400, "/tenant"),
        (path::COPY_INCREMENT, json!({"from": position(0), "since": 1}), 400, "/since"),
        (path::COPY_INCREMENT, json!({"from": position(u64::MAX)}), 409, "/from"),
        (path::COPY_INCREMENT, json!({"from": position(written)}), 409, "/from"),
        (path::COPY_FINGERPRINT, json!({"tenant": 99, "outliveMs": u64::MAX}), 404, "/tenant"),
        (path::COPY_FINGERPRINT, json!({"tenant": 1, "outliveMs": 1}), 409, "/outliveMs"),
    ] {
        admin.operator("POST", path, Some(body)).assert_problem(status, pointer);
    }
}

#[test]
fn chain_of_increments_continues_on_every_member() {
    let mut cluster = Cluster::stable();
    let mut from = cluster.admin_until_done(0, "POST", path::COPY_TENANTS, None)["view"].clone();
    for round in 0..6 {
        let index = round % 3;
        let key = format!("k{round}");
        cluster.write_until_acknowledged(&[(index + 1) % 3], &key);
        if round == 4 {
            cluster.kill(index);
            cluster.spawn_ready(index, &[]);
        }
        let increment = parse(&cluster.admin(index, "POST", path::COPY_INCREMENT, Some(&json!({"from": from}))));
        assert!(
            increment.begin.is_point() && increment.entries.contains_key(&key),
            "{:?}",
            increment.begin
        );
        from = json!(increment.begin.to);
    }
}

/// The bodies are invalid, so an admitted request changes nothing.
#[test]
fn each_role_reaches_only_its_routes() {
    use Role::{Backup, Member, Operator, Transfer};
    let admin = admin::start_with(&[]);
    let everyone = &[Operator, Member, Backup, Transfer][..];
    let readers = &[Operator, Member][..];
    let operator = &[Operator][..];
    let copiers = &[Operator, Backup, Transfer][..];
    let loaders = &[Operator, Transfer][..];
    let matrix = [
        ("GET", path::MEMBERS, everyone),
        ("POST", path::MEMBERS, operator),
        ("DELETE", path::MEMBER, operator),
        ("POST", path::PROMOTE, operator),
        ("POST", path::REPLACE, operator),
        ("POST", path::INITIALIZE, operator),
        ("POST", path::REBUILD, operator),
        ("POST", path::TRANSFER, operator),
        ("POST", path::RELEASE, operator),
        ("POST", path::SCRUB, operator),
        ("PUT", path::FENCED, operator),
        ("GET", path::TENANTS, readers),
        ("GET", path::TENANT, readers),
        ("PUT", path::TENANT, operator),
        ("DELETE", path::TENANT, operator),
        ("GET", path::SETTINGS, readers),
        ("PUT", path::SETTINGS, operator),
        ("GET", path::ACCESS, readers),
        ("GET", path::ISSUER_KEYS, readers),
        ("PUT", path::ISSUER_KEYS, operator),
        ("GET", path::STATS, readers),
        ("GET", path::METRICS, readers),
        ("POST", path::COPY_TENANTS, copiers),
        ("POST", path::COPY_FULL, copiers),
        ("POST", path::COPY_INCREMENT, copiers),
        ("POST", path::COPY_FINGERPRINT, copiers),
        ("POST", path::TRANSFERS_LIST, loaders),
        ("POST", path::TRANSFERS_STAGE, loaders),
        ("POST", path::TRANSFERS_LOAD, loaders),
        ("POST", path::TRANSFERS_COMMIT, loaders),
        ("POST", path::TRANSFERS_DROP, loaders),
        ("POST", path::STANDBY, loaders),
        ("POST", path::TRANSFERS_NOTE, loaders),
        ("POST", path::MOVE, loaders),
        ("POST", path::MOVES, loaders),
        ("POST", path::ROWS_READ, loaders),
        ("POST", path::ROWS_LOAD, loaders),
    ];
    let constants = include_str!("../../../api/src/path.rs")
        .lines()
        .filter(|line| line.contains("pub const"));
    let declared = constants
        .filter_map(|line| line.split('"').nth(1))
        .filter(|text| text.starts_with("/admin/"));
    declared.for_each(|route| assert!(matrix.iter().any(|(_, tested, _)| *tested == route), "{route} is not tested"));
    for role in everyone {
        let tls = admin.tls(*role);
        for (method, route, allowed) in matrix {
            let route = route.replace("{id}", "x").replace("{name}", "demo");
            let body = (method != "GET").then(|| json!(1));
            let response = admin_request(admin.address, &tls, method, &route, body.as_ref()).unwrap();
            assert_eq!(
                response.status != 403,
                allowed.contains(role),
                "{role:?} {method} {route}: {}",
                response.text()
            );
        }
    }
    let dotted = admin_request(admin.address, &admin.tls(Backup), "GET", "/admin/copy/../tenants", None).unwrap();
    dotted.assert_refused(404, "route-not-found");
}

#[test]
fn operator_epoch_does_not_fence_copies() {
    let admin = admin::start_with(&[]);
    let send = |role, epoch| {
        admin_request_with(
            admin.address,
            &admin.tls(role),
            "POST",
            path::COPY_TENANTS,
            &[("kv-epoch", epoch)],
            None,
        )
        .unwrap()
    };
    assert_eq!(send(Role::Operator, "7").status, 200);
    assert_eq!(send(Role::Backup, "9").status, 200);
    assert_eq!(send(Role::Transfer, "1").status, 200);
    assert_eq!((send(Role::Operator, "7").status, send(Role::Operator, "6").status), (200, 409));
}

impl Admin {
    /// Returns the client configuration of a role, from the files that `kvnode certs` generates.
    fn tls(&self, role: Role) -> Arc<ClientConfig> {
        let files = match role {
            Role::Member => ["ca.crt", "tls.crt", "tls.key"],
            Role::Operator => ["ca.crt", "operator.crt", "operator.key"],
            Role::Backup => ["backup/ca.crt", "backup/tls.crt", "backup/tls.key"],
            Role::Transfer => ["transfer/ca.crt", "transfer/tls.crt", "transfer/tls.key"],
        };
        let [authority, certificate, key] = files.map(|name| std::fs::read(self.certificates.join(name)).unwrap());
        let report = self.operator("GET", path::MEMBERS, None).json();
        let material = TlsMaterial::from_pem(&authority, &certificate, &key).unwrap();
        Arc::new(material.client(report["clusterId"].as_str().unwrap()).unwrap())
    }
}
