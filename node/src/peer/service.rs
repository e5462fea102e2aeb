//! What answers the requests of other members. In: requests, which the connection has checked to be for this very member. Out: their
//! answers, by way of a [`Responder`] each. Absent: what a request does (`raft`).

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

/// What this member does for others. Called on the connection's task: it hands work on and returns.
pub trait PeerService: Send + Sync + 'static {
    /// One request. Those of one connection come in the order in which they were sent. Dropping `reply` unanswered tells the asker that the
    /// outcome is unknown.
    fn serve(&self, request: PeerRequest, reply: Responder);

    /// The appends of one connection of lane `Log`, in order. They are answered in the order that the service likes.
    fn serve_appends(&self, requests: mpsc::Receiver<(PeerRequest, Responder)>);

    /// Whether this member has never been part of a group.
    fn is_blank(&self) -> bool;
}

/// A request for this member.
#[derive(Debug)]
pub struct PeerRequest {
    /// The id of the member that asks.
    pub sender: u64,
    /// What it asks.
    pub method: RpcMethod,
    /// The rest.
    pub body: Bytes,
}

/// Where the answer to one request goes.
#[derive(Debug)]
pub struct Responder {
    pub(super) outgoing: mpsc::UnboundedSender<OutgoingFrame>,
    pub(super) method: RpcMethod,
    pub(super) request_id: u64,
    pub(super) responded: bool,
    pub(super) context: Arc<PeerContext>,
    pub(super) _permit: OwnedSemaphorePermit,
}

impl Responder {
    /// Answers.
    pub fn send(self, body: Bytes) {
        if body.len() > MAX_FRAME_BYTES - HEADER_BYTES {
            // What was asked for may have been done, so this is no refusal: the caller is told that the answer is lost.
            tracing::error!(method = ?self.method, bytes = body.len(), "an answer to another member is too large to be sent; please report this");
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

    /// Says that nothing was done.
    pub fn refuse(self, refusal: PeerRefusal) {
        self.finish(FrameKind::Refusal(refusal), WireBody::raw(Bytes::new()));
    }

    fn finish(mut self, kind: FrameKind, body: WireBody) {
        self.responded = true;
        self.enqueue(kind, body);
    }

    fn enqueue(&self, kind: FrameKind, body: WireBody) {
        // If the connection has ended, so has the wait for the answer.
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
            // Whether something was done before the work was dropped is not known here, so this is no refusal.
            self.enqueue(FrameKind::Lost, WireBody::raw(Bytes::new()));
        }
    }
}
