//! Runs a request's handler and its streamed response body under the member's scheduler.

use std::{
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use hyper::body::{Body as _, Frame, SizeHint};

use super::{connection::Connection, request::context::RequestContext};
use crate::limits::scheduler::Work;

/// The scheduling of one request. A request without a tenant on this shard is not scheduled.
#[derive(Default)]
pub(super) struct Scheduled(Option<Work>);

impl Scheduled {
    /// Starts scheduling a request whose caller has been identified.
    pub(super) fn begin(ctx: &RequestContext, connection: &Connection) -> Self {
        let work = ctx.local_principal().map(|principal| ctx.port.app.begin_request(principal));
        if let Some(work) = &work
            && connection.take_charge()
        {
            work.charge_connection();
        }
        Scheduled(work)
    }

    /// Runs a part of the handler.
    pub(super) fn run<F: Future>(&mut self, mut future: Pin<&mut F>) -> impl Future<Output = F::Output> {
        poll_fn(move |context| match &mut self.0 {
            Some(work) => work.poll_step(context, |context| future.as_mut().poll(context)),
            None => future.as_mut().poll(context),
        })
    }

    /// Ends the handler. A body that is produced while it is sent stays scheduled.
    pub(super) fn finish(self, received_bytes: u64, response: Response) -> Response {
        let Some(mut work) = self.0 else { return response };
        work.finish_handler(received_bytes);
        match response.body().size_hint().exact() {
            Some(bytes) => {
                work.charge_sent(bytes);
                response
            }
            None => response.map(|body| Body::new(ScheduledBody { body, work })),
        }
    }
}

struct ScheduledBody {
    body: Body,
    work: Work,
}

impl hyper::body::Body for ScheduledBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let ScheduledBody { body, work } = self.get_mut();
        let frame = ready!(work.poll_step(context, |context| Pin::new(body).poll_frame(context)));
        if let Some(data) = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
            work.charge_sent(data.len() as u64);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
