//! Stands between the operator and the API server: the place of crashes, faults and outages.

use std::{
    collections::{BTreeSet, HashMap},
    convert::Infallible,
    sync::{Arc, Mutex},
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
use serde_json::json;
use tokio::{net::TcpListener, sync::watch, time::sleep};

use super::{
    crash_points::CrashPoints,
    faults::{Fault, Faults, OF_EVENTS, OF_LISTS, OF_READS, OF_WRITES},
};
use crate::objects::Json;

type Answer = Response<UnsyncBoxBody<Bytes, Infallible>>;

pub struct Proxy {
    pub faults: Mutex<Faults>,
    /// While true, every connection is closed.
    pub is_down: watch::Sender<bool>,
    /// The resource, such as `tenants`, whose lists of all namespaces repeat the last one, and whose new watches wait until this is none.
    pub frozen: watch::Sender<Option<&'static str>>,
    /// What the API server itself refused, for the report of a test that fails: rights that the chart lacks show here.
    pub refused: Mutex<BTreeSet<String>>,
    upstream: kube::Client,
    crash_points: Arc<CrashPoints>,
    lists: Mutex<HashMap<String, Bytes>>,
}

impl Proxy {
    pub fn start(listener: TcpListener, upstream: kube::Client, crash_points: Arc<CrashPoints>) -> Arc<Self> {
        let proxy = Arc::new(Proxy {
            faults: Mutex::default(),
            is_down: watch::Sender::new(false),
            frozen: watch::Sender::default(),
            refused: Mutex::default(),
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
            let (proxy, sender, mut is_down) = (self.clone(), self.crash_points.operator.pid(), self.is_down.subscribe());
            let service = service_fn(move |request| Box::pin(proxy.clone().answer(sender, request)));
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    _ = is_down.wait_for(|is_down| *is_down) => {}
                    _ = http1::Builder::new().serve_connection(TokioIo::new(stream), service) => {}
                }
            });
        }
    }

    async fn answer(self: Arc<Self>, sender: Option<u32>, request: Request<Incoming>) -> Result<Answer> {
        let (mut head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        head.headers.remove("host");
        let (uri, target) = (head.uri.to_string(), format!("{} {}", head.method, head.uri.path()));
        let (is_write, is_watch) = (head.method != Method::GET, uri.contains("watch=true"));
        // Other reads are consistent by the API's contract, and the operator relies on that before it deletes.
        let fills_cache = !is_watch && uri.contains("limit=") && !uri.contains("continue=") && !uri.contains("/namespaces/");
        let earlier = self.lists.lock().unwrap().get(&uri).cloned();
        if self
            .frozen
            .borrow()
            .is_some_and(|resource| head.uri.path().rsplit('/').next() == Some(resource) && !uri.contains("/namespaces/"))
        {
            match earlier {
                Some(list) => return Ok(whole(200, list)),
                None => drop(self.frozen.subscribe().wait_for(Option::is_none).await?),
            }
        }
        let odds = match (is_write, &earlier) {
            (true, _) => OF_WRITES,
            (false, Some(_)) => OF_LISTS,
            (false, None) => OF_READS,
        };
        let forward = self.upstream.send(Request::from_parts(head, body.clone().into()));
        let fault = self.faults.lock().unwrap().draw(odds);
        match fault {
            None => {}
            Some((Fault::Delay, time)) => sleep(time).await,
            Some((Fault::StaleList, _)) => return Ok(whole(200, earlier.unwrap())),
            Some((fault, _)) => {
                if fault == Fault::LostAnswer {
                    forward.await?;
                }
                let status = fault.status().unwrap();
                return Ok(whole(status.number("/code").try_into()?, status.to_string().into()));
            }
        }
        let response = match is_write && !uri.contains("/leases") {
            true => self.crash_points.pass(sender, target.clone(), &body, forward).await??,
            false => forward.await?,
        };
        let code = response.status().as_u16();
        if is_watch && code == 200 {
            let (events, stream) = mpsc::channel(16);
            let (held, dropped) = tokio::sync::oneshot::channel::<()>();
            let relay = self.clone().relay(response.into_body(), events);
            // The watches of an operator that was killed end with their answers, not with their next event.
            tokio::spawn(futures::future::select(Box::pin(relay), dropped));
            let frames = futures::StreamExt::map(stream, move |line| {
                let _held = &held;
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
            self.refused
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
                let fault = self.faults.lock().unwrap().draw(OF_EVENTS);
                match fault {
                    None => {}
                    Some((Fault::Delay, time)) => sleep(time).await,
                    Some((fault @ Fault::DroppedEvents, time)) => {
                        sleep(time).await;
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

fn whole(code: u16, body: Bytes) -> Answer {
    let response = Response::builder().status(code).header("content-type", "application/json");
    response.body(Full::new(body).boxed_unsync()).unwrap()
}
