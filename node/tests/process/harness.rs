//! Blocking requests to the members of a cluster. Unless its name starts with `try_`, a request is repeated after an election or a stall.

use std::{
    io,
    ops::{Deref, DerefMut},
    sync::Arc,
};

pub use kvfleet_harness::cluster::Port;
use kvfleet_harness::cluster::{self, Binary, ClusterBuilder};
use serde_json::{Value, json};

use crate::{
    http::{LONG_DEADLINE, Response, Tenant, admin_request, get, retry, tls},
    member::{KVNODE, eventually},
};

/// Returns a builder with the tenants of `examples/standalone`.
pub fn builder(members: usize) -> ClusterBuilder {
    let file = include_str!("../../../examples/standalone/tenants.yaml");
    let (_, tenants) = file.split_once("tenants:\n").unwrap();
    let binary = Binary::from_path(KVNODE.as_ref()).unwrap();
    cluster::Cluster::builder(members).binary(binary).tenants(tenants)
}

pub struct Cluster {
    inner: cluster::Cluster,
    pub acme: Tenant,
    /// Number of keys that [`Cluster::write`] has written.
    written: usize,
}

impl Deref for Cluster {
    type Target = cluster::Cluster;

    fn deref(&self) -> &Self::Target {
        &self.inner
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.inner
    }
}

impl Cluster {
    /// Starts three members with the default election timeout, for a test with a failover.
    pub fn start() -> Cluster {
        Cluster::start_with(builder(3))
    }

    /// Starts three members that keep their leader during a stall.
    pub fn stable() -> Cluster {
        Cluster::start_with(builder(3).stable_leader())
    }

    pub fn start_with(builder: ClusterBuilder) -> Cluster {
        Cluster::with_founders(builder, usize::MAX)
    }

    /// Starts only the first members, and waits until they are ready. The others will start blank.
    pub fn with_founders(builder: ClusterBuilder, founders: usize) -> Cluster {
        let mut cluster = Cluster::stopped(builder, founders);
        let founders = founders.min(cluster.size());
        (0..founders).for_each(|index| cluster.spawn(index, &[]));
        (0..founders).for_each(|index| cluster.wait_ready(index));
        cluster.acme = Tenant::load(&cluster.group, "acme");
        cluster
    }

    /// Like [`Cluster::with_founders`], but starts no member. `acme` has no token.
    pub fn stopped(builder: ClusterBuilder, founders: usize) -> Cluster {
        let mut inner = builder.build().unwrap();
        let acme = Tenant::default();
        inner.members.iter_mut().skip(founders).for_each(|member| member.is_founder = false);
        Cluster { inner, acme, written: 0 }
    }

    /// Starts a member with additional flags.
    pub fn spawn(&mut self, index: usize, flags: &[&str]) {
        self.start_member_with(index, flags).unwrap();
    }

    /// Like [`Cluster::spawn`], and waits until the member is ready.
    #[track_caller]
    pub fn spawn_ready(&mut self, index: usize, flags: &[&str]) {
        self.spawn(index, flags);
        self.wait_ready(index);
    }

    #[track_caller]
    pub fn wait_ready(&mut self, index: usize) {
        self.member(index).wait_ready().unwrap();
    }

    /// Waits until the member has logged `text` since its last start.
    #[track_caller]
    pub fn wait_for_log(&self, index: usize, text: &str) {
        eventually(text, || self.members[index].log().find(text));
    }

    pub fn kill(&mut self, index: usize) {
        self.member(index).kill().unwrap();
    }

    /// Sends SIGTERM, and asserts that the member exits with status 0.
    #[track_caller]
    pub fn terminate(&mut self, index: usize) {
        self.member(index).terminate().unwrap();
    }

    pub fn try_request(&self, index: usize, method: &str, key: &str, body: &str, deadline: &str) -> io::Result<Response> {
        let address = self.address(index, Port::Data);
        let path = format!("keys/{key}");
        let headers = [("kv-timeout", deadline)];
        self.acme.request(address, method, &path, &headers, body.as_bytes())
    }

    #[track_caller]
    pub fn request(&self, index: usize, method: &str, key: &str, body: &str) -> Response {
        retry(|| self.try_request(index, method, key, body, LONG_DEADLINE))
    }

    /// Reads a key through a member.
    #[track_caller]
    pub fn value(&self, index: usize, key: &str) -> String {
        self.request(index, "GET", key, "").text()
    }

    pub fn metrics(&self, index: usize) -> Response {
        get(self.address(index, Port::Metrics), "/metrics")
    }

    pub fn operator_tls(&self) -> Arc<rustls::ClientConfig> {
        tls(&self.path("certs"), "operator", &self.group.id)
    }

    /// Sends a request to a member's admin port with the operator's certificate.
    #[track_caller]
    pub fn admin(&self, index: usize, method: &str, path: &str, body: Option<&Value>) -> Response {
        retry(|| admin_request(self.address(index, Port::Admin), &self.operator_tls(), method, path, body))
    }

    /// Repeats an admin request while it is in progress or gets a retryable error. Returns the JSON of its success.
    #[track_caller]
    pub fn admin_until_done(&self, index: usize, method: &str, path: &str, body: Option<&Value>) -> Value {
        eventually(path, || {
            let response = self.admin(index, method, path, body);
            let json = response.json();
            assert!(response.status < 300 || json["retryable"] == true, "{method} {path}: {json}");
            (response.status == 200 || json["done"] == true).then_some(json)
        })
    }

    /// Returns a member's report on itself and its group.
    pub fn report(&self, index: usize) -> Value {
        self.admin(index, "GET", "/admin/members", None).json()
    }

    /// Returns the member's first report that satisfies `condition`.
    #[track_caller]
    pub fn wait_for_report(&self, index: usize, condition: impl Fn(&Value) -> bool) -> Value {
        eventually("the expected report", || Some(self.report(index)).filter(&condition))
    }

    /// Waits until this member knows exactly `count` voters, and returns their ids.
    #[track_caller]
    pub fn wait_for_voters(&self, index: usize, count: usize) -> Vec<Value> {
        eventually("the expected voters", || {
            let report = self.report(index);
            let voters = report["members"].as_array()?.iter().filter(|member| member["voter"] == true);
            Some(voters.map(|member| member["id"].clone()).collect::<Vec<_>>()).filter(|ids| ids.len() == count)
        })
    }

    /// Returns the index of the leader with the highest term.
    pub fn leader(&self) -> usize {
        self.shard_leader(0).unwrap()
    }

    /// Writes `count` new keys, each through one of the members in `via`.
    pub fn write(&mut self, via: &[usize], count: usize) {
        for index in self.written..self.written + count {
            self.write_until_acknowledged(via, &format!("k{index}"));
        }
        self.written += count;
    }

    /// Asserts that every written key is readable through this member.
    #[track_caller]
    pub fn assert_written(&self, index: usize) {
        let keys: Vec<String> = (0..self.written).map(|key| format!("k{key}")).collect();
        let address = self.address(index, Port::Data);
        let headers = [("content-type", "application/json"), ("kv-timeout", LONG_DEADLINE)];
        let body = json!({ "keys": keys }).to_string();
        let response = retry(|| self.acme.request(address, "POST", "batch/get", &headers, body.as_bytes()));
        assert_eq!(response.status, 200, "through member {index}: {}", response.text());

        let page = response.json();
        let values: Vec<Value> = page["items"].as_array().unwrap().iter().map(|item| item["value"].clone()).collect();
        assert_eq!(values, keys, "through member {index}");
    }

    /// Tries the members in `via` in order until one acknowledges the write. The value equals the key.
    pub fn write_until_acknowledged(&self, via: &[usize], key: &str) {
        let put = |index: &usize| self.try_request(*index, "PUT", key, key, "5s").ok();
        eventually("an acknowledged write", || via.iter().filter_map(put).find(|put| put.status < 300));
    }
}
