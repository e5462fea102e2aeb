//! Writes from inside the cluster, as an application makes them, and what became of each.
//!
//! Afterwards every acknowledged key is read back, and the whole history is judged as that of a fault run is. The largest gap is the longest
//! time in which no write was acknowledged: what a user sees of a failover.

use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Result;
use kvfleet_client::data::Client;
use kvfleet_proof::{
    history::{self, KeyMode, Load, OpMix, OpRecord, OpResult, Recorder, Workload},
    linearizability::Request,
    rng::{self, SeededRng},
};
use serde::{Deserialize, Serialize};

/// How long a key may refuse to be read back.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Acknowledged writes without which a run shows nothing.
const MIN_WRITES: u16 = 100;

/// What a load run saw.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LoadReport {
    /// Writes that were acknowledged.
    pub acknowledged: u64,
    /// Writes that were not.
    pub failed: u64,
    /// The longest time without an acknowledged write, milliseconds.
    pub largest_gap_ms: f64,
    /// When it began, in seconds since 1970: where to look in the members' logs.
    pub largest_gap_at: f64,
    /// Acknowledged keys that were absent or had another value afterwards.
    pub lost: Vec<String>,
    /// Why no order of the operations explains all answers, if none does.
    pub contradiction: Option<String>,
}

impl LoadReport {
    /// That nothing was lost, and that enough was written to say so.
    ///
    /// # Panics
    /// When it was not so.
    pub fn assert_consistent(&self) {
        assert!(
            self.lost.is_empty() && self.contradiction.is_none() && self.acknowledged >= u64::from(MIN_WRITES),
            "{self:?}"
        );
    }
}

/// Writes keys that begin with `prefix` from `workers` connections until `until`, then reads back every one that was acknowledged. `started`
/// runs when there is enough to lose.
///
/// # Errors
/// When the endpoint is no endpoint, or a key cannot be read back within a minute.
pub async fn run(
    endpoint: &str,
    token: &str,
    prefix: &str,
    workers: u32,
    until: impl Future<Output = ()>,
    on_start: impl FnOnce(),
) -> Result<LoadReport> {
    let (recorder, start) = (Recorder::default(), UNIX_EPOCH.elapsed()?);
    let plan = Workload {
        members: &[0],
        clients: workers,
        mix: OpMix::WRITES,
        keys: KeyMode::Unique,
        timeout: TIMEOUT,
        prefix,
    };
    // A client of its own for each, so a connection of its own: they do not all hang on one member.
    let connect = |_| Ok(Client::new(endpoint, token)?);
    let mut load = Load::start_with(connect, &plan, &SeededRng::new(rng::seed()), &recorder)?;
    load.wait_for(MIN_WRITES.into()).await?;
    on_start();
    until.await;
    let end = recorder.now();
    load.stop().await?;

    let history = recorder.history();
    let (gap, gap_start) = largest_gap(history.acknowledged().map(|record| record.completed).collect(), end);
    let mut report = LoadReport {
        acknowledged: history.acknowledged().count() as u64,
        largest_gap_ms: gap as f64 / 1e6,
        largest_gap_at: (start + Duration::from_nanos(gap_start)).as_secs_f64(),
        ..LoadReport::default()
    };
    report.failed = history.records.len() as u64 - report.acknowledged;
    let client = Client::new(endpoint, token)?;
    for written in history.acknowledged() {
        recorder.add(read_back(&client, written, &recorder).await?);
    }
    let history = recorder.history();
    report.lost = history.lost_writes().into_iter().map(|record| record.key.clone()).collect();
    report.contradiction = history.verify().err();
    Ok(report)
}

/// Between two of these moments: its length and its start. A run that ends in silence counts that silence too.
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
