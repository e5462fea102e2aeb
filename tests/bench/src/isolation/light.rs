//! The light tenant: an open loop of linearizable gets and puts that arrive as a Poisson process.
//!
//! Each connection has a thread that takes the next request, sleeps until its scheduled time and sends it. Latency counts from the
//! scheduled time, so a stall counts for every request that it delays.

use std::{
    fmt,
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow};
use fastrand::Rng;

use super::{
    client::{BatchMode, Connection, ErrorCounts, TenantClient, VALUE_BYTES, key},
    scheduling,
};
use crate::histogram::Latencies;

/// Requests per second.
const RATE: f64 = 200.0;
/// Number of the tenant's records.
pub(super) const RECORDS: usize = 1_000;
/// A request waits for a connection only if latency exceeds about 300 ms.
const CONNECTIONS: usize = 64;
/// Time for the threads to start before the first request.
const START_DELAY: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Get,
    Put,
}

#[derive(Debug, PartialEq, Eq)]
struct Arrival {
    /// Time since the start of the phase.
    offset: Duration,
    kind: Kind,
    record: usize,
}

#[derive(Clone, Default)]
pub(crate) struct LightStats {
    pub gets: Latencies,
    pub puts: Latencies,
    /// Time from the scheduled to the actual start of each request.
    pub send_delays: Latencies,
    /// Time from the start of the phase to the slowest put.
    pub slowest_put_offset: Duration,
    pub errors: ErrorCounts,
    requests: u64,
}

impl LightStats {
    pub(super) fn requests(&self) -> u64 {
        self.requests
    }
}

impl fmt::Display for LightStats {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [gets, puts, delay] = [&self.gets, &self.puts, &self.send_delays].map(|latencies| latencies.quantile_ms(0.99));
        let requests = self.requests;
        write!(
            formatter,
            "{requests} requests, p99 of gets {gets:.2} ms, of puts {puts:.2} ms, of the send delay {delay:.2} ms"
        )
    }
}

/// The open connections and the prepared requests of one phase.
pub(crate) struct LightTenant {
    connections: Vec<Connection>,
    requests: Vec<(Arrival, Vec<u8>)>,
}

impl LightTenant {
    /// Writes the records that the tenant reads.
    pub(crate) fn prepare(client: &TenantClient) -> Result<()> {
        let written = Connection::new(client.address).send(&client.batch("k", 0..RECORDS, BatchMode::Atomic));
        written.map(drop).context("cannot write the records of the light tenant")
    }

    pub(crate) fn connect(client: &TenantClient, duration: Duration, rng: &mut Rng) -> Result<Self> {
        let request = |kind, record| match kind {
            Kind::Get => client.get(&format!("keys/{}", key("k", record))),
            Kind::Put => client.put(&key("k", record), VALUE_BYTES),
        };
        let connections = (0..CONNECTIONS).map(|record| {
            let mut connection = Connection::new(client.address);
            connection
                .send(&request(Kind::Get, record))
                .context("cannot connect the light tenant")?;
            Ok(connection)
        });
        let requests = schedule(duration, rng).into_iter().map(|arrival| {
            let request = request(arrival.kind, arrival.record);
            (arrival, request)
        });
        Ok(LightTenant {
            requests: requests.collect(),
            connections: connections.collect::<Result<_>>()?,
        })
    }

    /// Sends all requests, and waits for their responses.
    pub(crate) fn run(mut self) -> Result<LightStats> {
        scheduling::with_real_time_priority(|| {
            let start = Instant::now() + START_DELAY;
            let next = AtomicUsize::new(0);
            let take = || self.requests.get(next.fetch_add(1, Ordering::Relaxed));
            thread::scope(|scope| {
                let senders = self.connections.iter_mut();
                let senders = senders.map(|connection| scope.spawn(move || send_on_schedule(connection, start, std::iter::from_fn(take))));
                let mut stats = LightStats::default();
                let mut slowest_put = Duration::ZERO;
                for sender in senders.collect::<Vec<_>>() {
                    for (arrival, delay, outcome) in sender.join().map_err(|_| anyhow!("a thread of the light tenant panicked"))? {
                        stats.requests += 1;
                        stats.send_delays.record(delay);
                        match (outcome, arrival.kind) {
                            (Ok(latency), Kind::Get) => stats.gets.record(latency),
                            (Ok(latency), Kind::Put) => {
                                stats.puts.record(latency);
                                if latency > slowest_put {
                                    slowest_put = latency;
                                    stats.slowest_put_offset = arrival.offset;
                                }
                            }
                            (Err(error), _) => *stats.errors.entry(error).or_default() += 1,
                        }
                    }
                }
                Ok(stats)
            })
        })
    }
}

/// Returns the arrival, the send delay, and the latency or error of each request that it sent.
fn send_on_schedule<'a>(
    connection: &mut Connection,
    start: Instant,
    requests: impl Iterator<Item = &'a (Arrival, Vec<u8>)>,
) -> Vec<(&'a Arrival, Duration, Result<Duration, String>)> {
    let samples = requests.map(|(arrival, request)| {
        let due = start + arrival.offset;
        thread::sleep(due.saturating_duration_since(Instant::now()));
        let delay = due.elapsed();
        let outcome = match connection.send(request) {
            Ok(length) if arrival.kind == Kind::Get && length < VALUE_BYTES => Err("truncated value".to_owned()),
            Ok(_) => Ok(due.elapsed()),
            Err(error) => Err(error.to_string()),
        };
        (arrival, delay, outcome)
    });
    samples.collect()
}

fn schedule(duration: Duration, rng: &mut Rng) -> Vec<Arrival> {
    let mut offset = Duration::ZERO;
    let arrivals = [Kind::Get, Kind::Put].into_iter().cycle().map(|kind| {
        offset += Duration::from_secs_f64((1.0 - rng.f64()).ln().abs() / RATE);
        let record = rng.usize(..RECORDS);
        Arrival { offset, kind, record }
    });
    arrivals.take_while(|arrival| arrival.offset < duration).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedule_is_seeded_and_has_the_rate() {
        let arrivals = |seed| schedule(Duration::from_secs(100), &mut Rng::with_seed(seed));
        let first = arrivals(1);
        assert!(first == arrivals(1) && first != arrivals(2));
        assert!((19_500..20_500).contains(&first.len()), "{}", first.len());
        assert_eq!(first.iter().filter(|arrival| arrival.kind == Kind::Put).count(), first.len() / 2);
    }
}
