//! A second tenant that sends a few Redis commands per second to the leader, while another load is measured.

use std::{
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};

use crate::{
    cluster::Cluster,
    histogram::Latencies,
    kvfleet::{self, OTHER},
    redis_client::RedisClient,
};

#[derive(Clone, Copy)]
pub struct QuietTenant {
    pub title: &'static str,
    command: &'static str,
    reply: &'static str,
    interval: Duration,
}

impl QuietTenant {
    pub const READER: QuietTenant = QuietTenant {
        title: "1 GET/s",
        command: "GET quiet",
        reply: "value",
        interval: Duration::from_secs(1),
    };
    pub const WRITER: QuietTenant = QuietTenant {
        title: "20 SET/s",
        command: "SET quiet value",
        reply: "OK",
        interval: Duration::from_millis(50),
    };

    /// Returns the result of `measure`, and the latencies of the quiet tenant. Fails if one of its commands fails.
    pub fn beside<T>(self, cluster: &mut Cluster, measure: impl FnOnce(&mut Cluster) -> Result<T>) -> Result<(T, Latencies)> {
        cluster.refresh_leader()?;
        let mut client = RedisClient::connect_with(cluster, &kvfleet::token(cluster, OTHER)?)?;
        if client.call("EXISTS quiet")? == ["0"] {
            client.expect(Self::WRITER.command, Self::WRITER.reply)?;
        }
        let (running, stopped) = mpsc::channel::<()>();
        let sender = thread::spawn(move || -> Result<Latencies> {
            let mut latencies = Latencies::default();
            let mut due = Instant::now();
            while stopped.recv_timeout(due.saturating_duration_since(Instant::now())) == Err(RecvTimeoutError::Timeout) {
                let sent = Instant::now();
                client.expect(self.command, self.reply)?;
                latencies.record(sent.elapsed());
                due += self.interval;
            }
            Ok(latencies)
        });
        let result = measure(cluster);
        drop(running);
        let latencies = sender.join().map_err(|_| anyhow!("the quiet tenant's thread panicked"))??;
        Ok((result?, latencies))
    }
}
