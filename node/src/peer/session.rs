//! The answering end of one connection. In: a caller that has shown a certificate of this cluster's members. Out: its requests, checked
//! to be for this very member, handed to the [`Service`]; and its answers. Absent: what a request does.

use std::{net::IpAddr, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite},
    sync::mpsc,
};

use super::{
    budget::Budget,
    error::Refusal,
    frame::{self, Header, Kind, Method},
    hello::Greeted,
    outgoing::{self, Outgoing},
    own::Own,
    packing,
    service::{Reply, Request, Service},
};

/// A caller that has not been heard for this long is gone: callers use idle connections every minute.
const IDLE_LIMIT: Duration = Duration::from_secs(180);
/// How many appends of one connection may wait for the log; then the caller is held up.
const APPENDS: usize = 64;

/// Serves one connection until it ends; the reason is for the log. `source` is the address of the caller.
pub(super) async fn serve<S>(mut stream: S, own: &Own, source: Option<IpAddr>) -> String
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let Greeted { format, member } = match own.piggyback.greeter.greet(&mut stream).await {
        Ok(greeted) => greeted,
        Err(error) => return error.to_string(),
    };
    if let Some(source) = source {
        own.piggyback.greeter.set_source(member, source);
    }
    let (reader, writer) = tokio::io::split(stream);
    let (outgoing, waiting) = mpsc::unbounded_channel();
    tokio::select! {
        reason = receive(reader, own, outgoing) => reason,
        reason = outgoing::send(writer, own.ends(format, 0), &own.piggyback, waiting) => reason,
    }
}

async fn receive<R: AsyncRead + Unpin>(mut reader: R, own: &Own, outgoing: mpsc::UnboundedSender<Outgoing>) -> String {
    let mut bytes = BytesMut::new();
    let budget = Budget::new();
    let mut appends = None;
    loop {
        loop {
            let (header, body) = match frame::read(&mut bytes) {
                Ok(Some(frame)) => frame,
                Ok(None) => break,
                Err(error) => return error.to_string(),
            };
            if let Err(reason) = dispatch(header, body, own, &outgoing, &budget, &mut appends).await {
                return reason;
            }
        }
        match tokio::time::timeout(IDLE_LIMIT, reader.read_buf(&mut bytes)).await {
            Ok(Ok(0)) => return "the caller closed it".to_owned(),
            Ok(Ok(_)) => {}
            Ok(Err(error)) => return error.to_string(),
            Err(_) => return format!("nothing was heard for {IDLE_LIMIT:?}"),
        }
    }
}

/// The service that the appends of a connection go to, and the way there.
type Appends = (Arc<dyn Service>, mpsc::Sender<(Request, Reply)>);

/// Checks who a frame is for before anything else is done with it: nothing of a frame for another member is believed, not even its clock.
async fn dispatch(
    header: Header,
    body: Bytes,
    own: &Own,
    outgoing: &mpsc::UnboundedSender<Outgoing>,
    budget: &Budget,
    appends: &mut Option<Appends>,
) -> Result<(), String> {
    if !matches!(header.kind, Kind::Request | Kind::Other(_)) {
        return Err("the caller sent an answer where it should ask".to_owned());
    }
    let wire = body.len();
    let plain = if header.packed {
        packing::plain_length(&body).map_err(|error| error.to_string())?
    } else {
        wire
    };
    let method = header.method;
    let reply = Reply {
        _permit: budget.take(plain).await,
        outgoing: outgoing.clone(),
        method,
        request: header.request,
        answered: false,
        piggyback: Arc::clone(&own.piggyback),
    };
    if header.cluster != own.cluster {
        reply.refuse(Refusal::OtherCluster);
        return Ok(());
    }
    let asks_name = method == Method::Identify && header.target == 0;
    if header.target != own.id && !asks_name {
        reply.refuse(Refusal::NotMe);
        return Ok(());
    }
    // Who asks for the name of another shard's member is told its shard with it.
    if header.shard != own.shard && !asks_name {
        reply.refuse(Refusal::OtherShard);
        return Ok(());
    }
    if !asks_name {
        own.piggyback.hear(&header);
    }
    if header.kind != Kind::Request {
        reply.refuse(Refusal::Unknown);
        return Ok(());
    }
    own.piggyback.packing.count_received(wire, plain);
    let body = if header.packed {
        packing::unpack_aside(body).await.map_err(|error| error.to_string())?
    } else {
        body
    };
    let request = Request {
        sender: header.sender,
        method,
        body,
    };
    match (method, own.service()) {
        (Method::Unknown(_), _) => reply.refuse(Refusal::Unknown),
        (Method::Ping, _) => reply.send(Bytes::new()),
        (_, None) => reply.refuse(Refusal::Closed),
        (Method::Identify, Some(service)) => reply.send(own.identify(service.is_blank())),
        (Method::Append, Some(service)) if request.body.first() == Some(&LOG_STREAM) => {
            // A new service (the member's group was started again) gets a stream of its own.
            let same = appends
                .as_ref()
                .is_some_and(|(held, queue)| Arc::ptr_eq(held, &service) && !queue.is_closed());
            if !same {
                let (queue, requests) = mpsc::channel(APPENDS);
                service.appends(requests);
                *appends = Some((service, queue));
            }
            if let Some((_, queue)) = appends {
                // When the service has dropped its end, the reply is dropped and says so.
                let _ = queue.send((request, reply)).await;
            }
        }
        (_, Some(service)) => service.serve(request, reply),
    }
    Ok(())
}

/// The first byte of an append's body that belongs to an ordered stream. Any other append stands alone.
pub(crate) const LOG_STREAM: u8 = 1;
