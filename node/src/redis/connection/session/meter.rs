//! Records the commands of a connection in its tenant's meter: their number and size, their keys, and the slow ones.

use std::time::Instant;

use kvfleet_api::Code;
use kvfleet_node_core::metering::{
    key::KeyAccess,
    slow_log::{OperationName, SLOW_THRESHOLD, SlowSample},
    tally::{Tally, is_refusal},
};
use kvfleet_redis::{command::Access, reply::Reply};

use super::Session;
use crate::redis::job::{Call, Job};
use crate::redis::timing::CommandLabel;

/// The start of the pending units, which may take several jobs until one has a reply.
pub(super) struct JobStart {
    /// `None` for a blocking command, whose duration its client determines.
    at: Option<Instant>,
    first: CommandLabel,
}

impl Session<'_> {
    /// Counts a command towards the hot keys.
    pub(super) fn meter_key(&self, call: &Call) {
        self.meter.count_key(|| {
            let key = call.label(self.database).record_key()?;
            let is_read = call.command.access(call.arguments()) == Access::Read || call.command.name.ends_with("_RO");
            Some((key, if is_read { KeyAccess::Read } else { KeyAccess::Write }))
        });
    }

    pub(super) fn begin_job(&self) -> JobStart {
        let unit = self.pending.front();
        let call = unit.and_then(|unit| unit.calls().first());
        let mut first = call.map_or(CommandLabel::without_key(""), |call| call.label(self.database));
        first.name = unit.map_or("", |unit| unit.name());
        JobStart {
            at: unit.is_none_or(|unit| unit.blocking().is_none()).then(Instant::now),
            first,
        }
    }

    /// Records the finished units of a job. They have one latency, so a slow job gets one entry: for its slowest command if one stands out,
    /// and otherwise for its first.
    pub(super) fn meter_job(&mut self, job: &Job, start: JobStart) {
        let outcomes = || job.finished.iter().map(|(_, outcome)| outcome.as_ref());
        let mut tally = Tally {
            requests: job.finished.len() as u64,
            received_bytes: std::mem::take(&mut self.unmetered_bytes),
            sent_bytes: outcomes().flatten().map(Reply::encoded_size).sum::<usize>() as u64,
            ..Tally::default()
        };
        for problem in outcomes().filter_map(Result::err) {
            tally.refused += u64::from(is_refusal(problem.code));
            tally.rate_limited += u64::from(problem.code == Code::RateLimited);
        }
        let latency = start.at.map(|at| at.elapsed());
        self.meter.record(tally, latency);

        let (times, slowest) = self.client.timing.take();
        let Some(total) = latency.filter(|latency| *latency >= SLOW_THRESHOLD) else {
            return;
        };
        let label = slowest.unwrap_or(start.first);
        let key = label.record_key();
        let sample = SlowSample {
            operation: OperationName::Redis(label.name),
            key: key.as_deref(),
            address: self.client.connection.addresses.map(|addresses| addresses.client),
            bytes: tally.received_bytes + tally.sent_bytes,
            total,
            compute: times.compute,
            commit: times.commit,
        };
        self.app.record_slow_request(&self.principal, sample);
    }

    /// Records what is sent outside a job: messages, and the replies about subscriptions.
    pub(super) fn meter_messages(&self, messages: &[Reply]) {
        let tally = Tally {
            sent_bytes: messages.iter().map(Reply::encoded_size).sum::<usize>() as u64,
            ..Tally::default()
        };
        self.meter.record(tally, None);
    }
}
