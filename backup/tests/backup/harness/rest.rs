//! Raw requests to a tenant's REST API.

use std::collections::BTreeMap;

use kvfleet_harness::cluster::Port;
use reqwest::Method;
use serde_json::Value;

use super::{Cluster, eventually};

/// Envelopes by key, without the field that depends on the time of the read.
pub type Records = BTreeMap<String, Value>;

/// Parses the records of an export.
pub fn parse_records(lines: &str) -> Records {
    let envelopes = lines
        .split_terminator('\n')
        .map(|line| serde_json::from_str::<Value>(line).unwrap());
    let record = |mut envelope: Value| {
        envelope.as_object_mut().unwrap().remove("ttl_seconds");
        (envelope["key"].as_str().unwrap().to_owned(), envelope)
    };
    envelopes.filter(|envelope| envelope.get("kind").is_some()).map(record).collect()
}

#[derive(Clone)]
pub struct Rest {
    http: reqwest::Client,
    endpoint: String,
    token: String,
}

pub struct Reply {
    pub status: u16,
    /// The revision of a write that changed something.
    pub revision: Option<u64>,
    pub body: String,
}

impl Rest {
    pub async fn new(cluster: &Cluster, shard: u32, name: &str) -> Self {
        let tls = kvfleet_client::without_trust().unwrap();
        Rest {
            http: reqwest::Client::builder()
                .no_proxy()
                .tls_backend_preconfigured(tls)
                .build()
                .unwrap(),
            endpoint: format!("http://{}/api/v1/tenants/{name}", cluster.shard_address(shard, Port::Data)),
            token: cluster.token(shard, &cluster.tenant(shard, name).await),
        }
    }

    /// Repeats the request until its outcome is known. A POST or PATCH takes effect only once.
    pub async fn send(&self, method: Method, path: &str, content_type: &str, body: &[u8]) -> Reply {
        let idempotency_key = format!("\"{}\"", fastrand::u128(..));
        eventually(async || {
            let mut request = self.http.request(method.clone(), format!("{}/{path}", self.endpoint));
            if matches!(method, Method::POST | Method::PATCH) && path != "import" {
                request = request.header("idempotency-key", &idempotency_key);
            }
            if !body.is_empty() {
                request = request.header("content-type", content_type).body(body.to_vec());
            }
            let response = request.bearer_auth(&self.token).header("kv-timeout", "30s").send().await?;
            let header = response
                .headers()
                .get("kv-revision")
                .and_then(|value| value.to_str().ok()?.parse().ok());
            let status = response.status().as_u16();
            let body = response.text().await?;
            anyhow::ensure!(status < 500 && status != 429, "{status}: {body}");
            let revision = serde_json::from_str::<Value>(&body).ok().and_then(|json| json["revision"].as_u64());
            let revision = revision.or(header);
            Ok(Reply { status, revision, body })
        })
        .await
    }

    pub async fn json(&self, method: Method, path: &str, body: Value) -> Reply {
        self.send(method, path, "application/json", body.to_string().as_bytes()).await
    }

    pub async fn export(&self) -> Records {
        let reply = self.send(Method::GET, "export", "", b"").await;
        assert!(reply.status == 200 && reply.body.contains("\"end\":true"), "{}", reply.body);
        parse_records(&reply.body)
    }
}
