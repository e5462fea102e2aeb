//! Runs a request's handler and its streamed response body under the member's scheduler, and records the request's cost.

use std::{
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll, ready},
};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use hyper::body::{Body as _, Frame, SizeHint};

use super::{connection::Connection, request::context::RequestContext};
use crate::{
    limits::scheduler::Work,
    metering::{
        request::RequestMeter,
        slow_log::{OperationName, SLOW_THRESHOLD, SlowSample},
        tally::{Tally, is_refusal},
    },
    telemetry::metrics::Observation,
};

/// The scheduling of one request. A request without a tenant on this shard is not scheduled.
#[derive(Default)]
pub(super) struct Scheduled(Option<Work>);

impl Scheduled {
    /// Starts scheduling a request whose caller has been identified.
    pub(super) fn begin(ctx: &RequestContext, connection: &Connection) -> Self {
        let mut work = ctx.local_principal().map(|principal| ctx.port.app.begin_request(principal));
        if let Some(work) = &mut work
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
    pub(super) fn finish(self, ctx: &RequestContext, observation: Observation, response: Response) -> Response {
        let Some(mut work) = self.0 else { return response };
        let sent_bytes = response.body().size_hint().exact();
        work.finish_handler(ctx.body.received());
        work.charge_sent(sent_bytes.unwrap_or(0));
        record(ctx, work.meter(), observation, sent_bytes.unwrap_or(0));

        match sent_bytes {
            Some(_) => response,
            None => response.map(|body| Body::new(ScheduledBody { body, work })),
        }
    }
}

/// Counts a request that this member has served, and logs it if it was slow.
fn record(ctx: &RequestContext, meter: &mut RequestMeter, observation: Observation, sent_bytes: u64) {
    let latency = observation.is_timed().then_some(observation.elapsed);
    meter.add(Tally {
        requests: 1,
        refused: observation.code.is_some_and(is_refusal).into(),
        rate_limited: observation.is_rate_limited().into(),
        received_bytes: ctx.body.received(),
        ..Tally::default()
    });
    meter.record(latency);
    if latency.is_some() {
        meter.count_key();
    }

    if let Some(total) = latency.filter(|latency| *latency >= SLOW_THRESHOLD)
        && let Some(principal) = ctx.local_principal()
    {
        let times = meter.times();
        let sample = SlowSample {
            operation: OperationName::Rest(observation.method, observation.route),
            key: meter.key(),
            address: ctx.client_address,
            bytes: ctx.body.received() + sent_bytes,
            total,
            compute: times.compute,
            commit: times.commit,
        };
        ctx.port.app.record_slow_request(principal, sample);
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
