//! Reads the status that a running kvbackup pod serves.

use std::{io, net::IpAddr, time::Duration};

use http_body_util::{BodyExt, Empty, LengthLimitError, Limited};
use hyper::{Request, StatusCode, body::Bytes, header::HOST};
use hyper_util::rt::TokioIo;
use k8s_openapi::api::core::v1::Pod;
use kvfleet_api::backup::{STATUS_PATH, STATUS_PORT};
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;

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

/// Returns the `AgentReport` of an agent, the `RestoreStatus` of a restore or drill, or the `MoverStatus`.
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
    let stream = TcpStream::connect((address, STATUS_PORT)).await;
    let stream = stream.map_err(|error| PollError::Connect(error.kind()))?;
    let closed = |_| PollError::Connect(io::ErrorKind::ConnectionAborted);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(closed)?;
    let request = Request::get(STATUS_PATH).header(HOST, "kvbackup").body(Empty::<Bytes>::new());
    let response = async move {
        let request = request.expect("a constant path is a valid request");
        let response = sender.send_request(request).await.map_err(closed)?;
        if response.status() != StatusCode::OK {
            return Err(PollError::Malformed);
        }
        let body = Limited::new(response.into_body(), MAX_BODY_BYTES).collect().await;
        match body {
            Ok(body) => Ok(body.to_bytes()),
            Err(error) if error.is::<LengthLimitError>() => Err(PollError::TooLarge),
            Err(_) => Err(PollError::Malformed),
        }
    };
    // The connection is polled here and not spawned, so that the timeout closes it.
    tokio::pin!(response);
    tokio::select! {
        result = &mut response => result,
        _ = connection => response.await,
    }
}
