//! The port as its clients see it: the production calls on a real member (`app::tests`), and the production server on a real socket.

mod access;
mod bodies;
mod caches;
mod changes;
mod conditions;
mod docs;
mod encodings;
mod expiry;
mod failures;
mod feeds;
mod imports;
mod limits;
mod lists;
mod many;
mod neighbours;
mod once;
mod paced;
mod protocol;
mod ranges;
mod rates;
mod reads;
mod records;
mod refusals;
mod representations;
mod scans;
mod server;
mod shards;
mod timestamps;
mod transfer;

use std::sync::Arc;

use axum::{
    body::Body,
    http::{HeaderValue, Request, StatusCode, header},
};
use bytes::Bytes;
use http_body_util::BodyExt;
use kvfleet_api::{Code, Problem, tenant::TenantLimits, token::Claims};
use serde_json::Value;

use super::Port;
use crate::{
    app::tests::{LIMIT, Member},
    http::relay::Relay,
    state::Level,
    telemetry::metrics::Requests,
};

pub(super) struct Answer {
    pub(super) status: StatusCode,
    pub(super) headers: axum::http::HeaderMap,
    pub(super) body: Bytes,
}

impl Answer {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    pub(super) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {:?}", self.body))
    }

    /// The problem, after a look at what every problem must have.
    pub(super) fn problem(&self) -> Problem {
        assert_eq!(self.header("content-type"), Some("application/problem+json"), "{:?}", self.body);
        let problem: Problem = serde_json::from_slice(&self.body).unwrap();
        assert_eq!(problem.status, self.status.as_u16());
        assert_eq!(problem.trace_id.len(), 32);
        assert!(self.header("traceparent").unwrap().contains(&problem.trace_id));
        assert_eq!(self.header("kv-node"), Some("m0"));
        problem
    }

    pub(super) fn refused(&self) -> (u16, Code) {
        let problem = self.problem();
        (problem.status, problem.code)
    }

    /// The same, and the limit that was met.
    pub(super) fn limited(&self) -> (u16, Code, Option<u64>) {
        let problem = self.problem();
        (problem.status, problem.code, problem.limit)
    }

    pub(super) fn revision(&self) -> u64 {
        let tag = self.header("etag").unwrap();
        tag.trim_matches('"').parse().unwrap()
    }
}

/// A caller of the tenant `acme`, unless it is said to be another's.
#[derive(Clone)]
pub(super) struct Client {
    pub(super) member: Arc<Member>,
    pub(super) port: Arc<Port>,
    pub(super) token: String,
    /// In its paths.
    tenant: &'static str,
}

impl Client {
    pub(super) async fn new() -> Self {
        Self::with(TenantLimits::default()).await
    }

    pub(super) async fn with(limits: TenantLimits) -> Self {
        Self::of(Member::start().await, limits).await
    }

    /// A caller of this member.
    pub(super) async fn of(member: Member, limits: TenantLimits) -> Self {
        let member = Arc::new(member);
        let acme = member.tenant("acme", 1, limits).await;
        let port = Arc::new(Port {
            app: member.app.clone(),
            auth: member.auth.clone(),
            requests: Requests::default(),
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

    /// A caller of a member that supports everything.
    pub(super) async fn levelled() -> Self {
        Self::levelled_with(TenantLimits::default()).await
    }

    pub(super) async fn levelled_with(limits: TenantLimits) -> Self {
        let client = Self::with(limits).await;
        let raised = async {
            while client.member.app.latest().level() < Level::NEWEST {
                tokio::time::sleep(std::time::Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(LIMIT, raised).await.unwrap();
        client
    }

    /// A caller of a second tenant, `other`.
    pub(super) async fn other(&self) -> Self {
        let status = self.member.tenant("other", 1, TenantLimits::default()).await;
        let token = self.member.token(&status);
        Client { token, ..self.at("other") }
    }

    /// The same caller with this tenant in its paths.
    pub(super) fn at(&self, tenant: &'static str) -> Self {
        Client { tenant, ..self.clone() }
    }

    /// The same caller with a token that claims something else than is in force now.
    pub(super) fn claiming(&self, change: impl FnOnce(&mut Claims)) -> Self {
        let status = self.member.app.latest().tenant_status(self.tenant).unwrap();
        let mut claims = self.member.claims(&status);
        change(&mut claims);
        let token = self.member.signer.token(&claims);
        Client { token, ..self.clone() }
    }

    /// Any request.
    pub(super) async fn send(&self, request: Request<Body>) -> Answer {
        let (head, body) = Arc::clone(&self.port).answer(request).await.into_parts();
        Answer {
            status: head.status,
            headers: head.headers,
            body: body.collect().await.unwrap().to_bytes(),
        }
    }

    /// A request with its token; the path lies below its tenant's unless it begins with a slash.
    pub(super) fn request(&self, method: &str, path: &str, headers: &[(&str, &str)], body: impl Into<Body>) -> Request<Body> {
        let tenants_own = format!("/api/v1/tenants/{}/{path}", self.tenant);
        let mut request = Request::builder()
            .method(method)
            .uri(if path.starts_with('/') { path } else { &tenants_own })
            .header(header::AUTHORIZATION, format!("Bearer {}", self.token));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(body.into()).unwrap()
    }

    pub(super) async fn call(&self, method: &str, path: &str, headers: &[(&str, &str)], body: impl Into<Body>) -> Answer {
        self.send(self.request(method, path, headers, body)).await
    }

    /// A request without headers and body: `GET keys/a`.
    pub(super) async fn ask(&self, request: &str) -> Answer {
        let (method, path) = request.split_once(' ').unwrap();
        self.call(method, path, &[], "").await
    }

    /// A POST of JSON.
    pub(super) async fn post(&self, path: &str, body: Value) -> Answer {
        self.call("POST", path, &[("content-type", "application/json")], body.to_string())
            .await
    }

    pub(super) async fn put(&self, key: &str, value: &'static str) -> Answer {
        self.call("PUT", &format!("keys/{key}"), &[], value).await
    }

    pub(super) async fn get(&self, key: &str) -> Answer {
        self.ask(&format!("GET keys/{key}")).await
    }

    /// Waits until this record has expired.
    pub(super) async fn expired(&self, key: &str) {
        let expired = async {
            while self.get(key).await.status != 404 {
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(LIMIT, expired).await.unwrap();
    }

    /// Bytes and keys in use.
    pub(super) async fn used(&self) -> (u64, u64) {
        let usage = self.ask("GET usage").await.json();
        let figure = |path| usage.pointer(path).unwrap().as_u64().unwrap();
        (figure("/storage/used"), figure("/keys/used"))
    }
}
