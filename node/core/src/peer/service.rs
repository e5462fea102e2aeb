//! The interface for handling peer requests. Sessions pass on only requests that are addressed to this member.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use super::{
    compression::{self, WireBody},
    context::PeerContext,
    error::PeerRefusal,
    frame::{FrameKind, HEADER_BYTES, MAX_FRAME_BYTES, RpcMethod},
    outgoing::OutgoingFrame,
};
use crate::runtime;

/// Handles peer requests. It is called on the connection's task, so it must dispatch the work and return.
pub trait PeerService: Send + Sync + 'static {
    /// Handles one request. A connection's requests arrive in send order. Dropping `reply` reports an unknown outcome to the client.
    fn serve(&self, request: PeerRequest, reply: Responder);

    /// Handles the ordered appends of one `Log` lane connection. Responses may be sent in any order.
    fn serve_appends(&self, requests: mpsc::Receiver<(PeerRequest, Responder)>);

    /// Whether this member has never been part of a group.
    fn is_blank(&self) -> bool;
}

/// A request from a peer.
#[derive(Debug)]
pub struct PeerRequest {
    /// The id of the requesting member.
    pub sender: u64,
    pub method: RpcMethod,
    pub body: Bytes,
}

/// Sends the response to one request.
#[derive(Debug)]
pub struct Responder {
    pub(super) outgoing: mpsc::UnboundedSender<OutgoingFrame>,
    pub(super) method: RpcMethod,
    pub(super) request_id: u64,
    pub(super) responded: bool,
    pub(super) context: Arc<PeerContext>,
    pub(super) _permit: OwnedSemaphorePermit,
}

/// Observes the end of a connection that a peer has dialed, without keeping it open.
#[derive(Clone, Debug)]
pub struct IncomingConnection(mpsc::UnboundedSender<OutgoingFrame>);

impl IncomingConnection {
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    pub async fn closed(&self) {
        self.0.closed().await;
    }
}

impl Responder {
    /// The connection that carried the request.
    pub fn connection(&self) -> IncomingConnection {
        IncomingConnection(self.outgoing.clone())
    }

    pub fn send(self, body: Bytes) {
        if body.len() > MAX_FRAME_BYTES - HEADER_BYTES {
            // The request may have taken effect, so this is not a refusal. Dropping `self` reports the response as lost.
            tracing::error!(method = ?self.method, bytes = body.len(), "a response to another member is too large to send; please report this");
            return;
        }
        if self.context.compressor.should_offload(&body) {
            drop(runtime::spawn(async move {
                let body = compression::compress_async(&self.context.compressor, body).await;
                self.finish(FrameKind::Response, body);
            }));
            return;
        }
        let body = self.context.compressor.compress(body);
        self.finish(FrameKind::Response, body);
    }

    /// Refuses the request, which guarantees that it had no effect.
    pub fn refuse(self, refusal: PeerRefusal) {
        self.finish(FrameKind::Refusal(refusal), WireBody::raw(Bytes::new()));
    }

    fn finish(mut self, kind: FrameKind, body: WireBody) {
        self.responded = true;
        self.enqueue(kind, body);
    }

    fn enqueue(&self, kind: FrameKind, body: WireBody) {
        // If the connection has ended, the client is no longer waiting.
        let _ = self.outgoing.send(OutgoingFrame {
            kind,
            method: self.method,
            request_id: self.request_id,
            body,
            permit: None,
        });
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        if !self.responded {
            // The handler may have acted before it dropped the request, so this is not a refusal.
            self.enqueue(FrameKind::Lost, WireBody::raw(Bytes::new()));
        }
    }
}
