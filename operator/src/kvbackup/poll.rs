//! Reads the status that a running kvbackup pod serves.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    time::Duration,
};

use http_body_util::{BodyExt, LengthLimitError, Limited};
use hyper::body::Bytes;
use k8s_openapi::api::core::v1::Pod;
use kvfleet_api::backup::{STATUS_PATH, STATUS_PORT};
use reqwest::{Body, StatusCode, header::HOST};
use rustls::RootCertStore;
use serde::de::DeserializeOwned;

use crate::runtime::http_client;

const TIMEOUT: Duration = Duration::from_secs(3);
/// Fits a standby with 20,000 tenants that have the longest names.
const MAX_BODY_BYTES: usize = 4 << 20;
/// Bounds the memory of the parsed response, in which even an empty entry of a list takes tens of bytes.
const MAX_VALUES: usize = 128 << 10;

/// The messages quote no response, and do not change between attempts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PollError {
    #[error("it is not running")]
    NotRunning,
    #[error("the connection to port {STATUS_PORT} failed ({0}): check its log, and the NetworkPolicies between it and the operator")]
    Connect(io::ErrorKind),
    #[error("it did not respond on port {STATUS_PORT} in time: check its log, and the NetworkPolicies between it and the operator")]
    Timeout,
    #[error("its response is not a status of kvbackup: check pod.image")]
    Malformed,
    #[error("its status is larger than the operator accepts")]
    TooLarge,
}

/// Returns the `AgentStatus` of an agent, the `RestoreReport` of a restore or drill, or the `MoverStatus`.
pub async fn status<T: DeserializeOwned>(pod: &Pod) -> Result<T, PollError> {
    // The address of a pod that has ended may belong to another pod.
    let status = pod.status.as_ref().filter(|status| status.phase.as_deref() == Some("Running"));
    let address = status.and_then(|status| status.pod_ip.as_ref()?.parse().ok());
    let response = tokio::time::timeout(TIMEOUT, Box::pin(get(address.ok_or(PollError::NotRunning)?)));
    let body = response.await.map_err(|_| PollError::Timeout)??;
    if body.split(|byte| *byte == b',').count() > MAX_VALUES {
        return Err(PollError::TooLarge);
    }
    serde_json::from_slice(&body).map_err(|_| PollError::Malformed)
}

async fn get(address: IpAddr) -> Result<Bytes, PollError> {
    let client = http_client::builder(RootCertStore::empty())
        .no_proxy()
        .build()
        .map_err(connect_error)?;
    let url = format!("http://{}{STATUS_PATH}", SocketAddr::new(address, STATUS_PORT));
    let response = client.get(url).header(HOST, "kvbackup").send().await.map_err(connect_error)?;
    if response.status() != StatusCode::OK {
        return Err(PollError::Malformed);
    }
    match Limited::new(Body::from(response), MAX_BODY_BYTES).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(PollError::TooLarge),
        Err(_) => Err(PollError::Malformed),
    }
}

fn connect_error(error: reqwest::Error) -> PollError {
    let cause = if error.is_connect() {
        http_client::find_cause::<io::Error>(&error)
    } else {
        None
    };
    PollError::Connect(cause.map_or(io::ErrorKind::ConnectionAborted, io::Error::kind))
}
