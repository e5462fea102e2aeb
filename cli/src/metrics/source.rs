//! Fetches the metrics text of a member.

use std::time::Duration;

use reqwest::{RequestBuilder, header::ACCEPT, redirect::Policy};

use crate::{
    connect::{Kubernetes, Tunnel},
    error::{Error, ErrorKind, Result, root_cause},
};

const MAX_BYTES: usize = 16 << 20;

/// The metrics port of a pod, through a port-forward that lasts until this is dropped.
pub struct PodMetrics {
    tunnel: Tunnel,
    http: reqwest::Client,
}

impl PodMetrics {
    pub async fn open(kubernetes: &Kubernetes, namespace: &str, pod: &str, port: u16) -> Result<Self> {
        let http = reqwest::Client::builder().no_proxy().redirect(Policy::none()).tls_certs_only([]);
        Ok(PodMetrics {
            http: http.build().map_err(Error::other)?,
            tunnel: Tunnel::to_pod(kubernetes, namespace, pod, port).await?,
        })
    }

    pub async fn text(&self, timeout: Duration) -> Result<String> {
        fetch(self.http.get(format!("http://{}/metrics", self.tunnel.address())), timeout).await
    }
}

pub async fn fetch(request: RequestBuilder, timeout: Duration) -> Result<String> {
    let failed = |error: reqwest::Error| match error.is_timeout() {
        true => Error::unavailable(format!("no response within {timeout:?}")),
        false => Error::unavailable(root_cause(&error)),
    };
    let mut response = request.header(ACCEPT, "text/plain").timeout(timeout).send().await.map_err(failed)?;
    let status = response.status();
    if !status.is_success() {
        return Err(Error::new(
            ErrorKind::of_status(status.as_u16()),
            format!("the request for metrics returned {status}"),
        ));
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        body.extend_from_slice(&chunk);
        if body.len() > MAX_BYTES {
            return Err(Error::other("the metrics are larger than 16 MiB"));
        }
    }
    Ok(String::from_utf8_lossy(&body).into_owned())
}
