//! A mutating admission webhook on loopback. It rewrites images to a mirror, sets a CPU limit and injects a sidecar.

use anyhow::Result;
use base64::{Engine, prelude::BASE64_STANDARD};
use http_body_util::{BodyExt, Full};
use hyper::{
    Request, Response,
    body::{Bytes, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use kvfleet_identity::Authority;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::{
    issuer::loopback_acceptor,
    objects::{JsonExt, RestClient},
};

pub const MIRROR: &str = "mirror.example/";

/// Starts the webhook, and registers it for pods in all namespaces and for StatefulSets in `statefulset_namespace`.
pub async fn start(rest: &RestClient, statefulset_namespace: &str) -> Result<()> {
    let ca = Authority::create("webhook", None)?;
    let (acceptor, listener) = (loopback_acceptor(&ca), TcpListener::bind("127.0.0.1:0").await?);
    let client = json!({
        "url": format!("https://{}/", listener.local_addr()?), "caBundle": BASE64_STANDARD.encode(&ca.pair().certificate),
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let accepted = acceptor.accept(stream);
            tokio::spawn(async move {
                let stream = TokioIo::new(accepted.await?);
                anyhow::Ok(http1::Builder::new().serve_connection(stream, service_fn(review)).await?)
            });
        }
    });
    let webhook = |group: &str, resource: &str, operations: &[&str], namespaces: Value| {
        json!({
            "name": format!("{resource}.example.org"), "clientConfig": client, "sideEffects": "None", "admissionReviewVersions": ["v1"],
            "rules": [{ "apiGroups": [group], "apiVersions": ["v1"], "resources": [resource], "operations": operations }],
            "namespaceSelector": { "matchLabels": namespaces }, "timeoutSeconds": 30,
        })
    };
    let webhooks = [
        webhook("", "pods", &["CREATE"], json!({})),
        webhook(
            "apps",
            "statefulsets",
            &["CREATE", "UPDATE"],
            json!({ "kubernetes.io/metadata.name": statefulset_namespace }),
        ),
    ];
    rest.create(&json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration", "metadata": { "name": "mirror" },
        "webhooks": webhooks,
    }))
    .await?;
    Ok(())
}

async fn review(request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
    let review: Value = serde_json::from_slice(&request.into_body().collect().await?.to_bytes())?;
    let path = match review.text("/request/kind/kind") {
        "Pod" => "/spec/containers",
        _ => "/spec/template/spec/containers",
    };
    let mut member = review.at("/request/object").at(path)[0].clone();
    member["image"] = json!(format!("{MIRROR}{}", member.text("/image").trim_start_matches(MIRROR)));
    member["resources"]["limits"]["cpu"] = json!("2");
    let sidecar = json!({ "name": "proxy", "image": "example.org/proxy:1", "securityContext": { "allowPrivilegeEscalation": false } });
    let patch = json!([{ "op": "replace", "path": path, "value": [member, sidecar] }]);
    let response = json!({
        "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview",
        "response": {
            "uid": review.at("/request/uid"), "allowed": true, "patchType": "JSONPatch", "patch": BASE64_STANDARD.encode(patch.to_string()),
        },
    });
    let body = Full::from(response.to_string());
    Ok(Response::builder().header("content-type", "application/json").body(body)?)
}
