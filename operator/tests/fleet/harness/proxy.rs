//! HTTP proxy between the operator and the API server that injects crashes, faults and outages.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    convert::Infallible,
    sync::{Arc, Mutex},
    time::Duration,
};

use anyhow::Result;
use futures::{SinkExt, channel::mpsc};
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::{
    Method, Request, Response,
    body::{Bytes, Frame, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use kube::client::Body;
use serde_json::{Value, json};
use tokio::{net::TcpListener, sync::watch, time::sleep};

use super::crash_points::CrashPoints;
use crate::objects::JsonExt;

type ProxyResponse = Response<UnsyncBoxBody<Bytes, Infallible>>;

pub struct FaultProxy {
    pub faults: Mutex<FaultInjector>,
    /// While true, every connection is closed.
    pub is_down: watch::Sender<bool>,
    /// A resource, such as `tenants`, whose cluster-wide lists repeat the last response. Its new watches block until this is reset to
    /// `None`.
    pub frozen: watch::Sender<Option<&'static str>>,
    /// Requests that the API server itself rejected. They are printed when a test fails, and reveal permissions that the chart lacks.
    pub rejections: Mutex<BTreeSet<String>>,
    upstream: kube::Client,
    crash_points: Arc<CrashPoints>,
    lists: Mutex<HashMap<String, Bytes>>,
}

impl FaultProxy {
    pub fn start(listener: TcpListener, upstream: kube::Client, crash_points: Arc<CrashPoints>) -> Arc<Self> {
        let proxy = Arc::new(FaultProxy {
            faults: Mutex::default(),
            is_down: watch::Sender::new(false),
            frozen: watch::Sender::default(),
            rejections: Mutex::default(),
            upstream,
            crash_points,
            lists: Mutex::default(),
        });
        tokio::spawn(proxy.clone().serve(listener));
        proxy
    }

    pub fn has_listed(&self, resource: &str) -> bool {
        self.lists.lock().unwrap().keys().any(|uri| uri.contains(&format!("/{resource}?")))
    }

    async fn serve(self: Arc<Self>, listener: TcpListener) {
        while let Ok((stream, _)) = listener.accept().await {
            let _ = stream.set_nodelay(true);
            let proxy = self.clone();
            let sender = self.crash_points.operator.pid();
            let mut is_down = self.is_down.subscribe();
            let service = service_fn(move |request| Box::pin(proxy.clone().handle(sender, request)));
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    _ = is_down.wait_for(|is_down| *is_down) => {}
                    _ = http1::Builder::new().serve_connection(TokioIo::new(stream), service) => {}
                }
            });
        }
    }

    async fn handle(self: Arc<Self>, sender: Option<u32>, request: Request<Incoming>) -> Result<ProxyResponse> {
        let (mut head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        head.headers.remove("host");
        let uri = head.uri.to_string();
        let target = format!("{} {}", head.method, head.uri.path());
        let is_write = head.method != Method::GET;
        let is_watch = uri.contains("watch=true");
        // Only lists that fill a cache may be stale. The API guarantees that other reads are consistent, and the operator relies on that
        // before it deletes.
        let fills_cache = !is_watch && uri.contains("limit=") && !uri.contains("continue=") && !uri.contains("/namespaces/");
        let last_list = self.lists.lock().unwrap().get(&uri).cloned();
        if self
            .frozen
            .borrow()
            .is_some_and(|resource| head.uri.path().rsplit('/').next() == Some(resource) && !uri.contains("/namespaces/"))
        {
            match last_list {
                Some(list) => return Ok(json_response(200, list)),
                None => drop(self.frozen.subscribe().wait_for(Option::is_none).await?),
            }
        }
        let rates = match (is_write, &last_list) {
            (true, _) => WRITE_FAULTS,
            (false, Some(_)) => LIST_FAULTS,
            (false, None) => READ_FAULTS,
        };
        let forward = self.upstream.send(Request::from_parts(head, body.clone().into()));
        let fault = self.faults.lock().unwrap().pick(rates);
        match fault {
            None => {}
            Some((Fault::Delay, duration)) => sleep(duration).await,
            Some((Fault::StaleList, _)) => return Ok(json_response(200, last_list.unwrap())),
            Some((fault, _)) => {
                if fault == Fault::LostResponse {
                    forward.await?;
                }
                let status = fault.status().unwrap();
                return Ok(json_response(status.number("/code").try_into()?, status.to_string().into()));
            }
        }
        let response = if is_write && !uri.contains("/leases") {
            let namespace = uri.split('/').skip_while(|part| *part != "namespaces").nth(1);
            let gate = self.crash_points.gates.of(namespace.unwrap_or_default());
            let _admitted = gate.enter().await?;
            gate.check_owner(&body)?;
            let response = self.crash_points.intercept(sender, target.clone(), &body, forward).await??;
            if response.status().is_success() {
                gate.record(&target, &body);
            }
            response
        } else {
            forward.await?
        };
        let code = response.status().as_u16();
        if is_watch && code == 200 {
            let (events, stream) = mpsc::channel(16);
            let (guard, dropped) = tokio::sync::oneshot::channel::<()>();
            let relay = self.clone().relay(response.into_body(), events);
            // End the relay when the response is dropped, so that the watches of a killed operator do not stay open until their next event.
            tokio::spawn(futures::future::select(Box::pin(relay), dropped));
            let frames = futures::StreamExt::map(stream, move |line| {
                let _guard = &guard;
                Ok(Frame::data(line))
            });
            return Ok(Response::new(StreamBody::new(frames).boxed_unsync()));
        }
        let (head, body) = response.into_parts();
        let body = body.collect_bytes().await?;
        if fills_cache && code == 200 {
            self.lists.lock().unwrap().insert(uri, body.clone());
        } else if matches!(code, 403 | 422) {
            let status: serde_json::Value = serde_json::from_slice(&body)?;
            self.rejections
                .lock()
                .unwrap()
                .insert(format!("{target}: {}", status.text("/message")));
        }
        Ok(Response::from_parts(head, Full::new(body).boxed_unsync()))
    }

    async fn relay(self: Arc<Self>, mut upstream: Body, mut events: mpsc::Sender<Bytes>) -> Result<()> {
        let mut pending = Vec::new();
        while let Some(frame) = upstream.frame().await {
            pending.extend_from_slice(&frame?.into_data().unwrap_or_default());
            while let Some(end) = pending.iter().position(|byte| *byte == b'\n') {
                let rest = pending.split_off(end + 1);
                let line = std::mem::replace(&mut pending, rest);
                let fault = self.faults.lock().unwrap().pick(WATCH_FAULTS);
                match fault {
                    None => {}
                    Some((Fault::Delay, duration)) => sleep(duration).await,
                    Some((fault @ Fault::DroppedEvents, duration)) => {
                        sleep(duration).await;
                        let expired = json!({ "type": "ERROR", "object": fault.status() });
                        return Ok(events.send(format!("{expired}\n").into()).await?);
                    }
                    Some(_) => return Ok(()),
                }
                events.send(line.into()).await?;
            }
        }
        Ok(())
    }
}

fn json_response(code: u16, body: Bytes) -> ProxyResponse {
    let response = Response::builder().status(code).header("content-type", "application/json");
    response.body(Full::new(body).boxed_unsync()).unwrap()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    Conflict,
    Throttled,
    Internal,
    Quota,
    Webhook,
    /// The write succeeds, but the response is a 500.
    LostResponse,
    /// Delays a request, or a watch event and all events after it.
    Delay,
    /// A list returns the previous response again, so a cache goes back in time.
    StaleList,
    /// The watch stalls and then ends with 410, so only a new list shows what changed.
    DroppedEvents,
    /// The watch closes instead of delivering an event.
    ClosedWatch,
}

/// Faults with their probabilities, per thousand.
pub type FaultRates = &'static [(Fault, u32)];

const READ_FAULTS: FaultRates = &[(Fault::Throttled, 15), (Fault::Internal, 15), (Fault::Delay, 10)];
const LIST_FAULTS: FaultRates = &[(Fault::Throttled, 15), (Fault::Internal, 15), (Fault::StaleList, 400)];
const WATCH_FAULTS: FaultRates = &[(Fault::Delay, 30), (Fault::DroppedEvents, 10), (Fault::ClosedWatch, 10)];
const WRITE_FAULTS: FaultRates = &[
    (Fault::Conflict, 30),
    (Fault::Throttled, 20),
    (Fault::Internal, 20),
    (Fault::Quota, 10),
    (Fault::Webhook, 10),
    (Fault::LostResponse, 30),
    (Fault::Delay, 20),
];

impl Fault {
    /// Returns the `Status` object that the operator receives, worded as by a real API server.
    pub fn status(self) -> Option<Value> {
        let (code, reason, message) = match self {
            Fault::Conflict => (409, "Conflict", "Operation cannot be fulfilled: the object has been modified"),
            Fault::Throttled => (429, "TooManyRequests", "Too many requests, please try again later."),
            Fault::Internal | Fault::LostResponse => (500, "InternalError", "etcdserver: request timed out"),
            Fault::Quota => (
                403,
                "Forbidden",
                "it is forbidden: exceeded quota: objects, requested: 1, used: 9, limited: 9",
            ),
            Fault::Webhook => (
                403,
                "Forbidden",
                "admission webhook \"policy.example.org\" denied the request: not now",
            ),
            Fault::DroppedEvents => (410, "Expired", "too old resource version"),
            Fault::Delay | Fault::StaleList | Fault::ClosedWatch => return None,
        };
        Some(json!({ "apiVersion": "v1", "kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": message }))
    }
}

#[derive(Default)]
pub struct FaultInjector {
    /// `None` disables random faults.
    pub rng: Option<fastrand::Rng>,
    /// Faults that are injected wherever they apply, each with a duration of 100 ms.
    pub forced: Vec<Fault>,
    pub injected: BTreeMap<Fault, u64>,
}

impl FaultInjector {
    /// Picks a fault to inject, if any. The duration matters only for faults that delay or stall.
    pub fn pick(&mut self, rates: FaultRates) -> Option<(Fault, Duration)> {
        if let Some((fault, _)) = rates.iter().find(|(fault, _)| self.forced.contains(fault)) {
            *self.injected.entry(*fault).or_default() += 1;
            return Some((*fault, Duration::from_millis(100)));
        }
        let rng = self.rng.as_mut()?;
        let (fault, _) = *rates.iter().find(|(_, per_mille)| rng.u32(..1_000) < *per_mille)?;
        *self.injected.entry(fault).or_default() += 1;
        Some((fault, Duration::from_millis(rng.u64(..1_500))))
    }
}
