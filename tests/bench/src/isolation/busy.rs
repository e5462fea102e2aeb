//! Sends the load of a busy tenant: a closed loop that ignores `Retry-After`, with all connections on one thread.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow, ensure};
use memchr::memmem;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{sleep, timeout},
};

use super::{
    client::{ErrorCounts, RESPONSE_TIMEOUT, TenantClient, describe},
    feed_reader::FeedReader,
    loads::Load,
};
use crate::response;

/// Prevents a busy loop when connections fail.
const RECONNECT_DELAY: Duration = Duration::from_millis(10);
const READ_BYTES: usize = 64 << 10;
/// The response to a tenant that has used up its share of a resource. Any load may get it.
const OVERLOADED: &str = "503 overloaded";

#[derive(Default)]
pub(super) struct BusyStats {
    /// Successful responses per second.
    pub successful: f64,
    /// Expected refusals per second.
    pub refused: f64,
    /// Events per second on all feeds, if the load has feeds.
    pub events: Option<f64>,
    /// Errors at any time, including the warm-up.
    pub errors: ErrorCounts,
}

/// State that the threads of one load share.
#[derive(Default)]
struct Progress {
    begin: OnceLock<Instant>,
    /// The load stops once this is set.
    end: OnceLock<Instant>,
    /// Whether a response has matched [`Load::intended`].
    verified: AtomicBool,
}

impl Progress {
    fn is_running(&self) -> bool {
        self.end.get().is_none()
    }

    fn is_measuring(&self) -> bool {
        self.begin.get().is_some() && self.is_running()
    }
}

#[derive(Default)]
struct Counts {
    successful: u64,
    refused: u64,
    errors: ErrorCounts,
}

/// A running load.
pub(super) struct BusyTenant {
    progress: Arc<Progress>,
    requests: JoinHandle<Result<Vec<Counts>>>,
    feeds: Option<JoinHandle<Result<u64>>>,
}

impl BusyTenant {
    pub(super) fn start(client: TenantClient, load: &Load) -> Result<Self> {
        let progress = Arc::new(Progress::default());
        let mut feeds = None;
        if load.feeds > 0 {
            let reader = FeedReader::open(client.address, client.name, &client.token, load.feeds)?;
            let progress = Arc::clone(&progress);
            feeds = Some(thread::spawn(move || count_events(reader, &progress)));
        }
        let senders = (0..load.connections).map(|index| {
            let sender = Sender {
                client: client.clone(),
                refusal: load.refusal,
                intended: load.intended,
                progress: Arc::clone(&progress),
                stream: None,
                received: Vec::new(),
            };
            sender.run((load.requests)(&client, index))
        });
        let senders: Vec<_> = senders.collect();
        let requests = thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let tasks: Vec<_> = senders.into_iter().map(|sender| runtime.spawn(sender)).collect();
            tasks.into_iter().map(|task| Ok(runtime.block_on(task)?)).collect()
        });
        Ok(BusyTenant { progress, requests, feeds })
    }

    pub(super) fn begin_measurement(&self) {
        self.progress.begin.get_or_init(Instant::now);
    }

    /// Also stops the load.
    pub(super) fn end_measurement(&self) {
        self.progress.end.get_or_init(Instant::now);
    }

    /// Waits for the outstanding responses, and returns the rates of the measured period.
    pub(super) fn join(self) -> Result<BusyStats> {
        let end = *self.progress.end.get_or_init(Instant::now);
        let seconds = (end - *self.progress.begin.get_or_init(|| end)).as_secs_f64();
        let mut stats = BusyStats::default();
        for counts in self.requests.join().map_err(|_| anyhow!("the neighbour's thread panicked"))?? {
            stats.successful += counts.successful as f64 / seconds;
            stats.refused += counts.refused as f64 / seconds;
            for (error, count) in counts.errors {
                *stats.errors.entry(error).or_default() += count;
            }
        }
        if let Some(feeds) = self.feeds {
            match feeds.join().map_err(|_| anyhow!("the feed reader panicked"))? {
                Ok(events) => stats.events = Some(events as f64 / seconds),
                Err(error) => stats.errors.extend([(format!("{error:#}"), 1)]),
            }
        }
        if !self.progress.verified.load(Ordering::Relaxed) {
            stats.errors.insert("no response was the intended one".to_owned(), 1);
        }
        Ok(stats)
    }
}

/// Returns the number of events in the measured period.
fn count_events(mut reader: FeedReader, progress: &Progress) -> Result<u64> {
    let mut warm_up = 0;
    while progress.is_running() {
        if !progress.is_measuring() {
            warm_up = reader.events();
        }
        reader.poll()?;
    }
    ensure!(reader.events() > 0, "the feeds received no event");
    Ok(reader.events() - warm_up)
}

/// One connection of a load.
struct Sender {
    client: TenantClient,
    refusal: Option<u16>,
    intended: fn(&str) -> bool,
    progress: Arc<Progress>,
    stream: Option<TcpStream>,
    received: Vec<u8>,
}

impl Sender {
    async fn run(mut self, requests: Vec<Vec<u8>>) -> Counts {
        let mut counts = Counts::default();
        for request in requests.iter().cycle() {
            if !self.progress.is_running() {
                break;
            }
            let outcome = timeout(RESPONSE_TIMEOUT, self.exchange(request)).await;
            match outcome.unwrap_or_else(|_| Err(anyhow!("no response"))) {
                Ok(status) => self.count(status, &mut counts),
                Err(error) => {
                    *counts.errors.entry(error.to_string()).or_default() += 1;
                    sleep(RECONNECT_DELAY).await;
                }
            }
        }
        counts
    }

    fn count(&self, status: u16, counts: &mut Counts) {
        if !self.progress.verified.load(Ordering::Relaxed) && (self.intended)(&String::from_utf8_lossy(&self.received)) {
            self.progress.verified.store(true, Ordering::Relaxed);
        }
        let measured = u64::from(self.progress.is_measuring());
        // A load that is meant to be unauthorised must never succeed.
        if (200..300).contains(&status) && self.refusal != Some(401) {
            counts.successful += measured;
        } else if self.refusal == Some(status) || describe(status, &self.received) == OVERLOADED {
            counts.refused += measured;
        } else {
            *counts.errors.entry(describe(status, &self.received)).or_default() += 1;
        }
    }

    /// Sends a request, reads the response into `received`, and returns its status.
    async fn exchange(&mut self, request: &[u8]) -> Result<u16> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => {
                let stream = TcpStream::connect(self.client.address).await?;
                stream.set_nodelay(true)?;
                stream
            }
        };
        stream.write_all(request).await?;
        self.received.clear();
        let parsed = loop {
            self.received.reserve(READ_BYTES);
            ensure!(stream.read_buf(&mut self.received).await? > 0, "connection closed");
            if let Some(parsed) = response::parse(&self.received)? {
                break parsed;
            }
        };
        let head = self.received.get(..parsed.length - parsed.body).unwrap_or_default();
        if memmem::find(head, b"\r\nconnection: close\r\n").is_none() {
            self.stream = Some(stream);
        } else if parsed.status == 200 {
            // Letting the member close first keeps the client's ports out of TIME_WAIT, so that they do not run out.
            ensure!(stream.read(&mut [0]).await? == 0, "data after the response");
        }
        Ok(parsed.status)
    }
}
