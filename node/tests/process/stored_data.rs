//! Opens the committed data directory of each release (`tests/compat/make-data`), and compares it with what that release served.

use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::SystemTime,
};

use kvfleet_api::{
    admin::SettingsStatus,
    tenant::{Access, RateLimit, TenantReport, TenantState},
};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use crate::{
    harness::{Cluster, Port, builder},
    http::{self, Tenant},
    member::eventually,
};

fn compat() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/compat")
}

/// An unpacked data directory, with new certificates for its cluster.
pub struct StoredData {
    pub cluster: Cluster,
    expected: Value,
}

impl StoredData {
    pub fn unpack(version: &str) -> StoredData {
        let release = compat().join(version);
        let expected = fs::read(release.join("data.json")).unwrap_or_else(|error| panic!("run tests/compat/make-data {version}: {error}"));
        let expected: Value = serde_json::from_slice(&expected).unwrap();
        let mut cluster = Cluster::stopped(builder(1).id(expected["cluster"].as_str().unwrap()), 0);
        cluster.member(0).data = cluster.path("data");
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(release.join("data.tar.gz")).current_dir(&cluster.directory);
        assert!(tar.status().unwrap().success());
        fs::write(cluster.path("certs/jwks.json"), expected["jwks"].to_string()).unwrap();
        StoredData { cluster, expected }
    }

    pub fn data(&self) -> PathBuf {
        self.cluster.path("data")
    }

    /// Starts the member, and compares tenants, usage, settings, tokens and every record. Reactivates the tenants that refuse reads.
    pub fn assert_served(&mut self) {
        self.cluster.spawn_ready(0, &[]);
        let settings: SettingsStatus = serde_json::from_value(self.admin("GET", "settings", None)).unwrap();
        assert_eq!(settings, serde_json::from_value(self.expected["settings"].clone()).unwrap());
        for (name, token) in self.expected["tokens"].as_object().unwrap() {
            let response = self.get(name, "usage");
            assert_eq!(response.status, token["status"], "{name}: {}", response.text());
        }
        let expected = self.expected["tenants"].as_array().unwrap();
        assert_eq!(self.admin("GET", "tenants", None).as_array().unwrap().len(), expected.len());
        for tenant in expected {
            self.assert_tenant(tenant);
        }
    }

    fn assert_tenant(&self, json: &Value) {
        let mut expected: TenantReport = serde_json::from_value(json.clone()).unwrap();
        if json["config"]["limits"].get("rateLimit").is_none() {
            expected.config.limits.rate_limit = RateLimit::HIGHEST;
        }
        let path = format!("tenants/{}", expected.name);
        let name = expected.name.clone();
        // TTLs are at most ten years, so a stored record may have expired. It must then be absent.
        let records = self.expected["records"][&name].as_array().unwrap();
        let live: Vec<&Value> = records.iter().filter(|record| !has_expired(&record["envelope"])).collect();
        let tenant = eventually(&format!("the sweep of {name}"), || {
            let tenant: TenantReport = serde_json::from_value(self.admin("GET", &path, None)).unwrap();
            (tenant.usage.storage <= expected.usage.storage).then_some(tenant)
        });
        if live.len() < records.len() {
            expected.usage = tenant.usage;
        }
        assert_eq!(tenant, expected);

        let mut config = tenant.config;
        if tenant.state == TenantState::Released || config.limits.access == Access::Suspended {
            config.limits.access = Access::ReadWrite;
            self.admin("PUT", &path, Some(&serde_json::to_value(config).unwrap()));
        }
        let page = self.get(&name, "keys?limit=1000").json();
        let items = page["items"].as_array().unwrap_or_else(|| panic!("{name}: {page}"));
        assert_eq!(items.len(), live.len(), "{name}: {page}");
        for (item, record) in items.iter().zip(live) {
            for (field, value) in record["envelope"].as_object().unwrap() {
                assert_eq!(&item[field], value, "{name}: `{field}` of {item}");
            }
            let key = item["key"].as_str().unwrap();
            let response = self.get(&name, &format!("keys/{}", utf8_percent_encode(key, NON_ALPHANUMERIC)));
            assert_eq!(response.header("content-type"), record["contentType"].as_str(), "{name}: {key}");
            assert_eq!(sha256(&response.body), record["sha256"], "{name}: {key}");
        }
    }

    pub fn tenant(&self, name: &str) -> Tenant {
        Tenant {
            name: name.to_owned(),
            token: self.expected["tokens"][name]["token"].as_str().unwrap().to_owned(),
        }
    }

    fn get(&self, tenant: &str, path: &str) -> http::Response {
        self.tenant(tenant).send(self.cluster.address(0, Port::Data), "GET", path, b"")
    }

    fn admin(&self, method: &str, path: &str, body: Option<&Value>) -> Value {
        let response = self.cluster.admin(0, method, &format!("/admin/{path}"), body);
        assert_eq!(response.status, 200, "{method} {path}: {}", response.text());
        response.json()
    }
}

fn has_expired(envelope: &Value) -> bool {
    let expiry = envelope["expires_at"]
        .as_str()
        .map(|text| OffsetDateTime::parse(text, &Rfc3339).unwrap());
    expiry.is_some_and(|expiry| expiry <= SystemTime::now())
}

fn sha256(bytes: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, bytes);
    digest.as_ref().iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

#[test]
fn data_of_every_release_is_served_unchanged_and_writable() {
    let releases = fs::read_to_string(compat().join("releases")).unwrap();
    let releases = releases.lines().filter(|line| !line.starts_with('#'));
    let versions: Vec<&str> = releases.filter_map(|line| line.split_whitespace().next()).collect();
    assert!(versions.len() >= 2, "{versions:?}");
    for version in versions {
        println!("release {version}");
        let mut stored = StoredData::unpack(version);
        stored.assert_served();

        let tenant = stored.tenant("kinds");
        let data = stored.cluster.address(0, Port::Data);
        let largest = vec![7; 8 << 20];
        assert_eq!(tenant.send(data, "PUT", "keys/new", &largest).status, 201);
        stored.cluster.kill(0);
        stored.cluster.spawn_ready(0, &[]);
        assert!(stored.get("kinds", "keys/new").body == largest);
        assert!(!stored.cluster.members[0].log().contains("migrating"));
    }
}
