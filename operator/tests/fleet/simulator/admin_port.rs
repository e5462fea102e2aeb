//! Admin port of a simulated member. It has its own address in 127.0.0.0/8, and uses mutual TLS with the certificates that its pod mounts.

use std::{
    io::ErrorKind,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use anyhow::{Context, Result};
use futures::{StreamExt, stream::FuturesUnordered};
use http_body_util::{BodyExt, Full};
use hyper::{
    Method, Request, Response,
    body::{Bytes, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use kvfleet_crds::names::PORT_ADMIN;
use kvfleet_identity::Role;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::{admin, certificates::material, state::SharedState};
use crate::{
    harness::{crash_points::CrashPoints, write_gate::WriteGate},
    objects::JsonExt,
};

struct AdminPort {
    shared: SharedState,
    crash_points: Arc<CrashPoints>,
    gate: Arc<WriteGate>,
    pod: String,
}

/// Opens the port and returns its address. The port and its connections close when the process of `pod` exits.
pub fn open(shared: SharedState, crash_points: Arc<CrashPoints>, pod: &Value) -> IpAddr {
    let bind = |_| std::net::TcpListener::bind((Ipv4Addr::from(fastrand::u32(0x7f10_0000..0x7ff0_0000)), PORT_ADMIN));
    let free = (0..100)
        .map(bind)
        .find(|bound| !bound.as_ref().is_err_and(|error| error.kind() == ErrorKind::AddrInUse));
    let listener = free.expect("another process listens on the admin port of all addresses").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = listener.local_addr().unwrap().ip();
    let port = AdminPort {
        gate: crash_points.gates.of(pod.text("/metadata/namespace")),
        pod: pod.uid().to_owned(),
        shared,
        crash_points,
    };
    tokio::spawn(port.serve(TcpListener::from_std(listener).unwrap()));
    address
}

impl AdminPort {
    async fn serve(self, listener: TcpListener) {
        let mut changes = self.shared.subscribe();
        let mut connections = FuturesUnordered::new();
        while changes.borrow_and_update().processes.contains_key(&self.pod) {
            tokio::select! {
                accepted = listener.accept() => connections.push(self.serve_connection(accepted.unwrap().0)),
                Some(_) = connections.next() => {}
                _ = changes.changed() => {}
            }
        }
    }

    async fn serve_connection(&self, stream: TcpStream) -> Result<()> {
        stream.set_nodelay(true)?;
        let sender = self.crash_points.operator.pid();
        let process = self
            .shared
            .borrow()
            .processes
            .get(&self.pod)
            .cloned()
            .context("the member has exited")?;
        let config = material(&process.certificates)?.server(&process.cluster_id, &[Role::Operator])?;
        let stream = TlsAcceptor::from(Arc::new(config)).accept(stream).await?;
        let service = service_fn(|request| self.handle(sender, request));
        Ok(http1::Builder::new().serve_connection(TokioIo::new(stream), service).await?)
    }

    async fn handle(&self, sender: Option<u32>, request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let is_write = head.method != Method::GET;
        let call = async {
            let content = serde_json::from_slice(&body).unwrap_or_default();
            let mut result = None;
            self.shared.send_if_modified(|state| {
                let process = state.processes.get(&self.pod).cloned();
                result = process.map(|process| admin::handle(state, &process, &head, &content));
                if is_write {
                    state.advance();
                }
                is_write
            });
            result
        };
        let result = if is_write {
            let _admitted = self.gate.enter().await?;
            let target = format!("{} {} at {}", head.method, head.uri, self.pod);
            let result = self.crash_points.intercept(sender, target.clone(), &body, call).await?;
            if matches!(result, Some(Ok(_))) {
                self.gate.record(&target, &body);
            }
            result
        } else {
            call.await
        };
        let (status, content) = match result.context("the member has exited")? {
            Ok(content) => (200, content),
            Err(problem) => (problem.status, json!(problem)),
        };
        Ok(Response::builder().status(status).body(Full::from(content.to_string()))?)
    }
}
