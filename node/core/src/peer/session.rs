//! The server side of an authenticated peer connection. It checks that each request is addressed to this member, passes it to the
//! [`PeerService`], and sends the responses.

use std::{net::IpAddr, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite},
    sync::mpsc,
};

use super::{
    budget::MemoryBudget,
    compression,
    error::PeerRefusal,
    frame::{self, FrameHeader, FrameKind, RpcMethod},
    hello::Negotiated,
    local_member::LocalMember,
    outgoing::{self, OutgoingFrame},
    service::{PeerRequest, PeerService, Responder},
};

/// A client that is silent for this long is dead, because clients ping idle connections every minute.
const IDLE_TIMEOUT: Duration = Duration::from_secs(180);
/// Appends of one connection that may wait for the log before backpressure applies.
const MAX_QUEUED_APPENDS: usize = 64;

/// Serves one connection until it ends, and returns the reason for logging. `source` is the client's address.
pub(super) async fn serve<S>(mut stream: S, local: &LocalMember, source: Option<IpAddr>) -> String
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let Negotiated { format, member } = match local.context.greeter.greet(&mut stream).await {
        Ok(negotiated) => negotiated,
        Err(error) => return error.to_string(),
    };
    if let Some(source) = source {
        local.context.greeter.set_source(member, source);
    }
    let (reader, writer) = tokio::io::split(stream);
    let (outgoing, queue) = mpsc::unbounded_channel();
    tokio::select! {
        reason = receive(reader, local, outgoing) => reason,
        reason = outgoing::send(writer, local.endpoints(format, 0), &local.context, queue) => reason,
    }
}

async fn receive<R: AsyncRead + Unpin>(mut reader: R, local: &LocalMember, outgoing: mpsc::UnboundedSender<OutgoingFrame>) -> String {
    let mut bytes = BytesMut::new();
    let budget = MemoryBudget::new();
    let mut appends = None;
    loop {
        loop {
            let (header, body) = match frame::read(&mut bytes) {
                Ok(Some(frame)) => frame,
                Ok(None) => break,
                Err(error) => return error.to_string(),
            };
            if let Err(reason) = dispatch(header, body, local, &outgoing, &budget, &mut appends).await {
                return reason;
            }
        }
        match tokio::time::timeout(IDLE_TIMEOUT, reader.read_buf(&mut bytes)).await {
            Ok(Ok(0)) => return "the client closed it".to_owned(),
            Ok(Ok(_)) => {}
            Ok(Err(error)) => return error.to_string(),
            Err(_) => return format!("nothing was received for {IDLE_TIMEOUT:?}"),
        }
    }
}

/// The service that handles a connection's appends, and the queue to it.
type AppendStream = (Arc<dyn PeerService>, mpsc::Sender<(PeerRequest, Responder)>);

/// Handles one frame. The target is checked first: nothing in a frame for another member is trusted, not even its clock.
async fn dispatch(
    header: FrameHeader,
    body: Bytes,
    local: &LocalMember,
    outgoing: &mpsc::UnboundedSender<OutgoingFrame>,
    budget: &MemoryBudget,
    appends: &mut Option<AppendStream>,
) -> Result<(), String> {
    if !matches!(header.kind, FrameKind::Request | FrameKind::Other(_)) {
        return Err("the client sent a response instead of a request".to_owned());
    }
    let wire_len = body.len();
    let raw_len = if header.compressed {
        compression::raw_length(&body).map_err(|error| error.to_string())?
    } else {
        wire_len
    };
    let method = header.method;
    let reply = Responder {
        _permit: budget.acquire(raw_len).await,
        outgoing: outgoing.clone(),
        method,
        request_id: header.request_id,
        responded: false,
        context: Arc::clone(&local.context),
    };
    if header.cluster != local.cluster {
        reply.refuse(PeerRefusal::OtherCluster);
        return Ok(());
    }
    let is_discovery = method == RpcMethod::Identify && header.target == 0;
    if header.target != local.id && !is_discovery {
        reply.refuse(PeerRefusal::NotMe);
        return Ok(());
    }
    // Discovery works across shards, because the response includes the shard.
    if header.shard != local.shard && !is_discovery {
        reply.refuse(PeerRefusal::OtherShard);
        return Ok(());
    }
    if !is_discovery {
        local.context.observe(&header);
    }
    if header.kind != FrameKind::Request {
        reply.refuse(PeerRefusal::Unknown);
        return Ok(());
    }
    local.context.compressor.count_received(wire_len, raw_len);
    let body = if header.compressed {
        compression::decompress_async(body).await.map_err(|error| error.to_string())?
    } else {
        body
    };
    let request = PeerRequest {
        sender: header.sender,
        method,
        body,
    };
    match (method, local.service()) {
        (RpcMethod::Unknown(_), _) => reply.refuse(PeerRefusal::Unknown),
        (RpcMethod::Ping, _) => reply.send(Bytes::new()),
        (_, None) => reply.refuse(PeerRefusal::Closed),
        (RpcMethod::Identify, Some(service)) => reply.send(local.identify(service.is_blank())),
        (RpcMethod::Append, Some(service)) if request.body.first() == Some(&LOG_STREAM) => {
            // A new service, after the member's group has restarted, needs a new stream.
            let is_current = appends
                .as_ref()
                .is_some_and(|(current, queue)| Arc::ptr_eq(current, &service) && !queue.is_closed());
            if !is_current {
                let (queue, requests) = mpsc::channel(MAX_QUEUED_APPENDS);
                service.serve_appends(requests);
                *appends = Some((service, queue));
            }
            if let Some((_, queue)) = appends {
                // If the service has dropped the receiver, the dropped responder reports the request as lost.
                let _ = queue.send((request, reply)).await;
            }
        }
        (_, Some(service)) => service.serve(request, reply),
    }
    Ok(())
}

/// The first body byte of an append that belongs to an ordered stream. Other appends are handled individually.
pub(crate) const LOG_STREAM: u8 = 1;
