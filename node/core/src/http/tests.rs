//! Tests of the data port from a client's perspective: the production handlers on a real member (`app::tests`), and the production server
//! on a real socket.

mod access;
mod accounts;
mod batches;
mod bodies;
mod credentials;
mod docs;
mod encodings;
mod errors;
mod expiry;
mod export;
mod feeds;
mod grants;
mod idempotency;
mod import_rate;
mod imports;
mod isolation;
mod limits;
mod matrix;
mod protocol;
mod ranges;
mod rates;
mod reads;
mod records;
mod representations;
mod request_cost;
mod restores;
mod server;
mod shards;
mod shared_feeds;
mod slices;
mod tenant_metrics;
mod timestamps;
mod tls_client;
mod updates;

use std::sync::Arc;

use axum::{
    body::Body,
    http::{HeaderValue, Request, StatusCode, header},
};
use bytes::Bytes;
use http_body_util::BodyExt;
use kvfleet_api::{Code, Problem, tenant::TenantLimits, token::Claims};
use serde_json::Value;

use crate::{
    app::{
        Accounts,
        tests::{TestMember, tenant_claims},
    },
    fixtures::{TEST_TIMEOUT, eventually},
    ingress::{DataPort, relay::Relay},
    telemetry::metrics::RequestMetrics,
};

pub(super) struct TestResponse {
    pub(super) status: StatusCode,
    pub(super) headers: axum::http::HeaderMap,
    pub(super) body: Bytes,
}

impl TestResponse {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {:?}", self.body))
    }

    /// Parses the problem document and asserts the fields and headers that every problem must have.
    pub(super) fn problem(&self) -> Problem {
        assert_eq!(self.header("content-type"), Some("application/problem+json"), "{:?}", self.body);
        let problem: Problem = serde_json::from_slice(&self.body).unwrap();
        assert_eq!(problem.status, self.status.as_u16());
        assert_eq!(problem.trace_id.len(), 32);
        assert!(self.header("traceparent").unwrap().contains(&problem.trace_id));
        assert_eq!(self.header("kv-node"), Some("m0"));
        problem
    }

    pub(super) fn error(&self) -> (u16, Code) {
        let problem = self.problem();
        (problem.status, problem.code)
    }

    /// Returns the status, the error code and the limit that was exceeded.
    pub(super) fn limit_error(&self) -> (u16, Code, Option<u64>) {
        let problem = self.problem();
        (problem.status, problem.code, problem.limit)
    }

    pub(super) fn revision(&self) -> u64 {
        let tag = self.header("etag").unwrap();
        tag.trim_matches('"').parse().unwrap()
    }
}

/// An in-process client of the data port. Acts as the tenant `acme` by default.
#[derive(Clone)]
pub(super) struct Client {
    pub(super) member: Arc<TestMember>,
    pub(super) port: Arc<DataPort>,
    pub(super) token: String,
    /// The tenant name in request paths.
    tenant: &'static str,
}

impl Client {
    pub(super) async fn new() -> Self {
        Self::with_limits(TenantLimits::default()).await
    }

    pub(super) async fn with_limits(limits: TenantLimits) -> Self {
        Self::for_member(TestMember::start().await, limits).await
    }

    /// Creates the tenant `acme` on `member` and returns a client for it.
    pub(super) async fn for_member(member: TestMember, limits: TenantLimits) -> Self {
        let member = Arc::new(member);
        let acme = member.tenant("acme", 1, limits).await;
        let port = Arc::new(DataPort {
            app: member.app.clone(),
            accounts: Accounts::new(member.app.clone()),
            auth: member.auth.clone(),
            metrics: RequestMetrics::default(),
            name: Some(HeaderValue::from_static("m0")),
            spans: None,
            relay: Relay::new(0, None, 0),
        });
        Client {
            token: member.token(&acme),
            member,
            port,
            tenant: "acme",
        }
    }

    /// Creates a second tenant, `other`, and returns a client for it.
    pub(super) async fn other_tenant(&self) -> Self {
        let status = self.member.tenant("other", 1, TenantLimits::default()).await;
        let token = self.member.token(&status);
        Client {
            token,
            ..self.at_tenant("other")
        }
    }

    /// Returns a client with the same token that uses `tenant` in its paths.
    pub(super) fn at_tenant(&self, tenant: &'static str) -> Self {
        Client { tenant, ..self.clone() }
    }

    /// Returns a client whose token has the tenant's current claims with `change` applied.
    pub(super) fn with_claims(&self, change: impl FnOnce(&mut Claims)) -> Self {
        let status = self.member.app.latest_view().tenant_status(self.tenant).unwrap();
        let mut claims = tenant_claims(&status);
        change(&mut claims);
        let token = self.member.signer.token(&claims);
        Client { token, ..self.clone() }
    }

    pub(super) async fn send(&self, request: Request<Body>) -> TestResponse {
        let (head, body) = Arc::clone(&self.port).handle(request).await.into_parts();
        TestResponse {
            status: head.status,
            headers: head.headers,
            body: body.collect().await.unwrap().to_bytes(),
        }
    }

    /// Builds a request with the client's token. `path` is relative to the tenant unless it starts with a slash.
    pub(super) fn request(&self, method: &str, path: &str, headers: &[(&str, &str)], body: impl Into<Body>) -> Request<Body> {
        let tenant_path = format!("/api/v1/tenants/{}/{path}", self.tenant);
        let mut request = Request::builder()
            .method(method)
            .uri(if path.starts_with('/') { path } else { &tenant_path })
            .header(header::AUTHORIZATION, format!("Bearer {}", self.token));
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        request.body(body.into()).unwrap()
    }

    pub(super) async fn call(&self, method: &str, path: &str, headers: &[(&str, &str)], body: impl Into<Body>) -> TestResponse {
        self.send(self.request(method, path, headers, body)).await
    }

    /// Sends a request without extra headers or a body, such as `GET keys/a`.
    pub(super) async fn run(&self, request: &str) -> TestResponse {
        let (method, path) = request.split_once(' ').unwrap();
        self.call(method, path, &[], "").await
    }

    /// Sends a POST with a JSON body.
    pub(super) async fn post(&self, path: &str, body: Value) -> TestResponse {
        self.call("POST", path, &[("content-type", "application/json")], body.to_string())
            .await
    }

    pub(super) async fn put(&self, key: &str, value: &'static str) -> TestResponse {
        self.call("PUT", &format!("keys/{key}"), &[], value).await
    }

    pub(super) async fn get(&self, key: &str) -> TestResponse {
        self.run(&format!("GET keys/{key}")).await
    }

    /// Waits until the record has expired.
    pub(super) async fn wait_expired(&self, key: &str) {
        let expired = async {
            while self.get(key).await.status != 404 {
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(TEST_TIMEOUT, expired).await.unwrap();
    }

    /// Returns the bytes and keys in use.
    pub(super) async fn usage(&self) -> (u64, u64) {
        let usage = self.run("GET usage").await.json();
        let field = |path| usage.pointer(path).unwrap().as_u64().unwrap();
        (field("/storage/used"), field("/keys/used"))
    }
}
