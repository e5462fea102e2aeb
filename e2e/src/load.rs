//! In-cluster write load generator that records the result of every write.
//!
//! After the run, every acknowledged key is read back and the history goes through the checker of the fault tests. The largest gap is the
//! longest period without an acknowledged write, which is how a user experiences a failover.

use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Result;
use kvfleet_client::data::Client;
use kvfleet_faults::{
    history::{self, History, KeyMode, Load, OpMix, OpRecord, OpResult, Recorder, Workload},
    linearizability::Request,
    rng::{self, SeededRng},
};
use serde::{Deserialize, Serialize};

/// Timeout of a write, and of reading a key back.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Minimum number of acknowledged writes for a meaningful run.
const MIN_WRITES: u16 = 100;
/// Minimum duration of a round of [`run_in_rounds`].
const ROUND: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LoadReport {
    pub acknowledged: u64,
    /// Reads whose results were checked.
    pub reads: u64,
    /// Operations that were not applied, or whose outcome is unknown.
    pub failed: u64,
    /// The longest period without an acknowledged write.
    pub largest_gap_ms: f64,
    /// Start of that period as Unix time in seconds, for searching the members' logs.
    pub largest_gap_at: f64,
    /// Acknowledged keys that were absent or had another value afterwards.
    pub lost: Vec<String>,
    /// The checker's explanation, if the history is not linearizable.
    pub contradiction: Option<String>,
}

impl LoadReport {
    /// Counts the operations of a history, without checking it. Its load began at the Unix time `start`, and ran for `end` nanoseconds.
    pub(crate) fn of(history: &History, start: Duration, end: u64) -> Self {
        let count = |filter: fn(OpResult) -> bool| history.records.iter().filter(|record| filter(record.result)).count() as u64;
        let (gap, gap_start) = largest_gap(history.acknowledged().map(|record| record.completed).collect(), end);
        LoadReport {
            acknowledged: history.acknowledged().count() as u64,
            reads: count(|result| matches!(result, OpResult::Found { .. } | OpResult::Absent)),
            failed: count(|result| matches!(result, OpResult::NotApplied | OpResult::Unknown)),
            largest_gap_ms: gap as f64 / 1e6,
            largest_gap_at: (start + Duration::from_nanos(gap_start)).as_secs_f64(),
            ..LoadReport::default()
        }
    }

    pub(crate) fn merge(&mut self, round: LoadReport) {
        self.acknowledged += round.acknowledged;
        self.reads += round.reads;
        self.failed += round.failed;
        self.lost.extend(round.lost);
        self.contradiction = self.contradiction.take().or(round.contradiction);
        if round.largest_gap_ms > self.largest_gap_ms {
            self.largest_gap_ms = round.largest_gap_ms;
            self.largest_gap_at = round.largest_gap_at;
        }
    }

    /// Asserts that no write was lost, that the history is linearizable, and that enough writes were acknowledged.
    pub fn assert_consistent(&self) {
        assert!(
            self.lost.is_empty() && self.contradiction.is_none() && self.acknowledged >= u64::from(MIN_WRITES),
            "{self:?}"
        );
    }
}

/// Like [`run`], but replaces its clients and their connections after every round. An open connection would hide a change of the endpoint
/// or the CA. The last round starts after `until` has resolved.
///
/// # Errors
/// Fails if `connect` or a round does.
pub async fn run_in_rounds(
    connect: impl Fn() -> Result<Client>,
    prefix: &str,
    workers: u32,
    until: impl Future<Output = ()> + Send + 'static,
    on_start: impl FnOnce(),
) -> Result<LoadReport> {
    let until = tokio::spawn(until);
    let mut on_start = Some(on_start);
    let mut total = LoadReport::default();
    for round in 0.. {
        let is_last = until.is_finished();
        let started = || on_start.take().into_iter().for_each(|on_start| on_start());
        let prefix = format!("{prefix}-{round}");
        let end = tokio::time::sleep(ROUND);
        total.merge(run(&connect, &prefix, workers, 0, end, started).await?);
        if is_last {
            break;
        }
    }
    Ok(total)
}

/// Writes keys under `prefix` from `workers` connections until `until` resolves, then reads back every acknowledged key. Each worker waits
/// `delay_ms` between its writes. Calls `on_start` after the first `MIN_WRITES` acknowledgements.
///
/// # Errors
/// Fails if `connect` does, or a key cannot be read back within a minute.
pub async fn run(
    connect: impl Fn() -> Result<Client>,
    prefix: &str,
    workers: u32,
    delay_ms: u64,
    until: impl Future<Output = ()>,
    on_start: impl FnOnce(),
) -> Result<LoadReport> {
    // A retry would hide the failures and the gaps that the report shows.
    let connect = || anyhow::Ok(connect()?.without_retries().with_attempt_timeout(TIMEOUT));
    let recorder = Recorder::default();
    let start = UNIX_EPOCH.elapsed()?;
    let plan = Workload {
        members: &[0],
        clients: workers,
        mix: OpMix::WRITES,
        keys: KeyMode::Unique,
        timeout: TIMEOUT,
        prefix,
    };
    // Each worker has its own client and connection, so that the load is spread over the members.
    let mut load = Load::start_with(|_| connect(), &plan, &SeededRng::new(rng::seed()), &recorder)?.with_delay_ms(delay_ms);
    load.wait_for(MIN_WRITES.into()).await?;
    on_start();
    until.await;
    let end = recorder.now();
    load.stop().await?;

    let history = recorder.history();
    let client = connect()?;
    for written in history.acknowledged() {
        recorder.add(read_back(&client, written, &recorder).await?);
    }
    let history = recorder.history();
    let mut report = LoadReport::of(&history, start, end);
    report.lost = history.lost_writes().into_iter().map(|record| record.key.clone()).collect();
    report.contradiction = history.verify().err();
    Ok(report)
}

/// Returns the length and start of the largest gap between acknowledgements, including the gap before `end`.
fn largest_gap(mut ack_times: Vec<u64>, end: u64) -> (u64, u64) {
    ack_times.push(end);
    ack_times.sort_unstable();
    let gaps = ack_times
        .iter()
        .zip(ack_times.iter().skip(1))
        .map(|(previous, next)| (next - previous, *previous));
    gaps.max().unwrap_or((end, 0))
}

async fn read_back(client: &Client, written: &OpRecord, recorder: &Recorder) -> Result<OpRecord> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let invoked = recorder.now();
        let result = match client.get(&written.key).await {
            Ok(None) => OpResult::Absent,
            Ok(Some(item)) => history::parse_read(&item.value, item.revision)?,
            Err(error) if error.is_retryable() && Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(50)).await;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        return Ok(OpRecord {
            client: written.client,
            request: Request::Get,
            result,
            invoked,
            completed: recorder.now(),
            ..written.clone()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::largest_gap;

    #[test]
    fn trailing_gap_is_counted() {
        assert_eq!(largest_gap(vec![5, 1, 2], 6), (3, 2));
        assert_eq!(largest_gap(vec![1, 2], 9), (7, 2));
    }
}
