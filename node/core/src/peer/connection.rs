//! The client side of a peer connection. It sends requests and matches responses, which arrive in any order, to their waiters. When the
//! connection ends, all waiters fail immediately.

use std::{
    collections::HashMap,
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite},
    sync::{mpsc, oneshot},
    time::Instant,
};

use super::{
    budget::MemoryBudget,
    compression::{self, DecompressError, WireBody},
    context::{Endpoints, PeerContext},
    error::{CallError, PeerRefusal},
    frame::{self, FrameHeader, FrameKind, HEADER_BYTES, MAX_FRAME_BYTES, RpcMethod},
    lane::Lane,
    outgoing::{self, OutgoingFrame},
};
use crate::{locked::Locked, runtime};

/// Ping interval for an idle connection. The peer closes a connection that is idle for three times as long.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(60);

/// An outgoing connection. Dropping it closes the connection and fails all pending requests.
#[derive(Debug)]
pub(super) struct PeerConnection {
    target: u64,
    outgoing: mpsc::UnboundedSender<OutgoingFrame>,
    budget: MemoryBudget,
    context: Arc<PeerContext>,
    waiters: Arc<Locked<Waiters>>,
    next_id: AtomicU64,
}

#[derive(Debug)]
struct Waiters {
    /// Set once the connection has ended.
    close_reason: Option<String>,
    /// Start of the current uninterrupted period with at least one waiter.
    since: Instant,
    /// Start of the wait of a caller that gave up while nothing was received. Callers with short timeouts must not keep a dead connection
    /// open.
    abandoned_since: Option<Instant>,
    responses: HashMap<u64, oneshot::Sender<Result<Bytes, CallError>>>,
}

/// The future response to a request. Dropping it abandons the request.
#[derive(Debug)]
pub(crate) struct PendingResponse {
    target: u64,
    request_id: u64,
    response: oneshot::Receiver<Result<Bytes, CallError>>,
    waiters: Arc<Locked<Waiters>>,
}

impl Future for PendingResponse {
    type Output = Result<Bytes, CallError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let target = self.target;
        Pin::new(&mut self.response)
            .poll(context)
            .map(|response| response.unwrap_or_else(|_| Err(disconnected(target, "it was closed"))))
    }
}

impl Drop for PendingResponse {
    fn drop(&mut self) {
        let mut waiters = self.waiters.lock();
        if waiters.responses.remove(&self.request_id).is_some() {
            let since = waiters.since;
            waiters.abandoned_since.get_or_insert(since);
        }
    }
}

fn disconnected(target: u64, reason: &str) -> CallError {
    CallError::Disconnected {
        target,
        reason: reason.to_owned(),
    }
}

impl PeerConnection {
    /// Starts a connection over an authenticated `stream`.
    pub(super) fn start<S>(stream: S, endpoints: Endpoints, lane: Lane, context: Arc<PeerContext>) -> Self
    where
        S: AsyncRead + AsyncWrite + Send + 'static,
    {
        let (outgoing, queue) = mpsc::unbounded_channel();
        let waiters = Arc::new(Locked::new(Waiters {
            close_reason: None,
            since: Instant::now(),
            abandoned_since: None,
            responses: HashMap::new(),
        }));
        let (reader, writer) = tokio::io::split(stream);
        // A weak sender, so that dropping the handle closes the connection.
        let pings = outgoing.downgrade();
        let shared = Arc::clone(&waiters);
        let shared_context = Arc::clone(&context);
        runtime::spawn(async move {
            // One task runs both directions, so that they end together.
            let reason = tokio::select! {
                reason = receive(reader, endpoints, lane, &shared_context, &shared, pings) => reason,
                reason = outgoing::send(writer, endpoints, &shared_context, queue) => reason,
            };
            let responses = {
                let mut waiters = shared.lock();
                waiters.close_reason = Some(reason.clone());
                std::mem::take(&mut waiters.responses)
            };
            // Sort by request id, because hash map order is not deterministic.
            let mut responses: Vec<_> = responses.into_iter().collect();
            responses.sort_unstable_by_key(|(request_id, _)| *request_id);
            for (_, response) in responses {
                // The waiter may have been dropped.
                let _ = response.send(Err(disconnected(endpoints.target, &reason)));
            }
        });
        PeerConnection {
            target: endpoints.target,
            outgoing,
            budget: MemoryBudget::new(),
            context,
            waiters,
            next_id: AtomicU64::new(1),
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.waiters.lock().close_reason.is_none()
    }

    /// Queues a request. One caller's requests are sent in call order.
    ///
    /// # Errors
    /// Returns the reason for a [`CallError::Unreachable`]. Nothing was sent.
    pub(super) async fn send(&self, method: RpcMethod, body: Bytes) -> Result<PendingResponse, String> {
        if body.len() > MAX_FRAME_BYTES - HEADER_BYTES {
            return Err(format!("a request of {} bytes is larger than a frame", body.len()));
        }
        let body = compression::compress_async(&self.context.compressor, body).await;
        let permit = self.budget.acquire(body.bytes.len()).await;
        let request_id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (sender, response) = oneshot::channel();
        {
            let mut waiters = self.waiters.lock();
            if let Some(reason) = &waiters.close_reason {
                return Err(reason.clone());
            }
            if waiters.responses.is_empty() {
                waiters.since = Instant::now();
            }
            waiters.responses.insert(request_id, sender);
        }
        let pending = PendingResponse {
            target: self.target,
            request_id,
            response,
            waiters: Arc::clone(&self.waiters),
        };
        // If the task has just ended, `pending` fails, and it is unknown whether the frame was written.
        let _ = self.outgoing.send(OutgoingFrame {
            kind: FrameKind::Request,
            method,
            request_id,
            body,
            permit: Some(permit),
        });
        Ok(pending)
    }
}

async fn receive<R: AsyncRead + Unpin>(
    mut reader: R,
    endpoints: Endpoints,
    lane: Lane,
    context: &PeerContext,
    waiters: &Locked<Waiters>,
    pings: mpsc::WeakUnboundedSender<OutgoingFrame>,
) -> String {
    let ping = || {
        let ping = OutgoingFrame {
            kind: FrameKind::Request,
            method: RpcMethod::Ping,
            // No waiter has this id, so the response is ignored.
            request_id: 0,
            body: WireBody::raw(Bytes::new()),
            permit: None,
        };
        if let Some(outgoing) = pings.upgrade() {
            // A send fails only if the connection has already ended.
            let _ = outgoing.send(ping);
        }
    };
    let mut bytes = BytesMut::new();
    let mut last_read = Instant::now();
    let read_timeout = lane.read_timeout();
    loop {
        loop {
            match frame::read(&mut bytes) {
                Ok(Some((header, body))) => {
                    // An `Identify` request without a target accepts a response from any member of the cluster.
                    let is_from_target = header.kind == FrameKind::Response && endpoints.target != 0;
                    if is_from_target && header.sender != endpoints.target {
                        return format!("member {} responded instead of {}", header.sender, endpoints.target);
                    }
                    if is_from_target && header.shard != endpoints.shard {
                        return format!(
                            "member {} of shard {} responded on a connection for shard {}",
                            header.sender, header.shard, endpoints.shard
                        );
                    }
                    if let Err(error) = dispatch(header, body, endpoints, context, waiters).await {
                        return error.to_string();
                    }
                }
                Ok(None) => break,
                Err(error) => return error.to_string(),
            }
        }
        match tokio::time::timeout(read_timeout / 3, reader.read_buf(&mut bytes)).await {
            Ok(Ok(0)) => return "the peer closed it".to_owned(),
            Ok(Ok(_)) => {
                last_read = Instant::now();
                waiters.lock().abandoned_since = None;
            }
            Ok(Err(error)) => return error.to_string(),
            Err(_) => {
                let waiting_since = {
                    let waiters = waiters.lock();
                    waiters.abandoned_since.or((!waiters.responses.is_empty()).then_some(waiters.since))
                };
                let now = Instant::now();
                match waiting_since {
                    // A partition does not close a connection, so close it if it stays silent while a caller waits.
                    Some(since) if now >= last_read.max(since) + read_timeout => {
                        return format!("nothing was received for {read_timeout:?}");
                    }
                    Some(_) => ping(),
                    None if now >= last_read + KEEPALIVE_INTERVAL => {
                        waiters.lock().abandoned_since = Some(now);
                        ping();
                    }
                    None => {}
                }
            }
        }
    }
}

async fn dispatch(
    header: FrameHeader,
    body: Bytes,
    endpoints: Endpoints,
    context: &PeerContext,
    waiters: &Locked<Waiters>,
) -> Result<(), DecompressError> {
    let wire_len = body.len();
    let body = if header.compressed {
        compression::decompress_async(body).await?
    } else {
        body
    };
    context.compressor.count_received(wire_len, body.len());
    let response = match header.kind {
        FrameKind::Response => {
            context.observe(&header);
            Ok(body)
        }
        FrameKind::Refusal(refusal) => Err(CallError::Refused {
            target: endpoints.target,
            refusal,
        }),
        FrameKind::Lost => Err(disconnected(endpoints.target, "the peer dropped the request")),
        // The peer may have acted on the request.
        FrameKind::Other(_) => Err(disconnected(
            endpoints.target,
            "the peer sent a frame kind that this version does not support",
        )),
        // Requests flow in only one direction on a connection.
        FrameKind::Request => Err(CallError::Refused {
            target: endpoints.target,
            refusal: PeerRefusal::Malformed,
        }),
    };
    if let Some(waiter) = waiters.lock().responses.remove(&header.request_id) {
        // The caller may have timed out.
        let _ = waiter.send(response);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer::hello::{self, FeatureLevels};
    use kvfleet_identity::ClusterId;

    /// A firewall that has lost the connection's state drops packets silently. An election sends a request every few hundred milliseconds,
    /// with a timeout shorter than the connection's.
    #[tokio::test]
    async fn silent_connection_is_closed_even_if_callers_time_out_first() {
        let (near, _far) = tokio::io::duplex(1 << 20);
        let endpoints = Endpoints {
            format: frame::MAX_FORMAT,
            cluster: ClusterId::from_bytes([7; 16]),
            shard: 0,
            sender: 1,
            target: 2,
        };
        let hello = hello::local_hello(endpoints.cluster, 0, 1, "m1", FeatureLevels::default(), Duration::ZERO);
        let connection = PeerConnection::start(near, endpoints, Lane::Control, Arc::new(PeerContext::new(hello, 0)));
        let started = Instant::now();
        while connection.is_open() {
            assert!(
                started.elapsed() < 10 * Lane::Control.read_timeout(),
                "the connection was never closed"
            );
            if let Ok(pending) = connection.send(RpcMethod::Vote, Bytes::new()).await {
                let _ = tokio::time::timeout(Lane::Control.read_timeout() / 9, pending).await;
            }
            // Wait for the next election.
            tokio::time::sleep(Lane::Control.read_timeout() / 9).await;
        }
    }
}
