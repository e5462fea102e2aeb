//! The latency of reads on one member, while other connections of the tenant write other keys.

use std::{
    thread,
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};

use super::server::Server;
use crate::{
    launcher::Launcher,
    table::Row,
    target::{Comparison, Target::AtMost},
    workload::median,
};

/// Each with its reply.
const READS: [(&str, &str); 4] = [("GET a", "1"), ("HGET h f", "3"), ("MGET a b", "1 2"), ("EXISTS a absent", "1")];
const WRITERS: usize = 4;
const DURATION: Duration = Duration::from_millis(300);

pub fn compare(launcher: &Launcher, rounds: u32) -> Result<Vec<Row>> {
    let server = Server::kvfleet(launcher, None)?;
    server.client()?.expect("MSET a 1 b 2\nHSET h f 3", "OK 1")?;
    let row = |(load, reply)| {
        let round = |_| Ok((median_us(&server, load, reply, WRITERS)?, median_us(&server, load, reply, 0)?));
        let comparison = Comparison {
            load: &format!("{load}, beside {WRITERS} writers"),
            baseline: "idle",
            metric: "median, µs",
            target: Some(AtMost(2.0)),
        };
        Ok(comparison.row_of_medians(&(0..rounds).map(round).collect::<Result<Vec<_>>>()?))
    };
    READS.into_iter().map(row).collect()
}

fn median_us(server: &Server, command: &'static str, reply: &'static str, writers: usize) -> Result<f64> {
    let end = Instant::now() + DURATION;
    let repeat = |command: String, reply| -> Result<_> {
        let mut client = server.client()?;
        Ok(thread::spawn(move || -> Result<f64> {
            let mut latencies = Vec::new();
            while let Some(sent) = Some(Instant::now()).filter(|now| *now < end) {
                client.expect(&command, reply)?;
                latencies.push(sent.elapsed().as_secs_f64() * 1e6);
            }
            Ok(median(latencies))
        }))
    };
    let join = |thread: thread::JoinHandle<_>| thread.join().map_err(|_| anyhow!("a client's thread panicked"))?;
    let writers = (0..writers)
        .map(|number| repeat(format!("SET w{number} v"), "OK"))
        .collect::<Result<Vec<_>>>()?;
    let latency = join(repeat(command.to_owned(), reply)?);
    writers.into_iter().try_for_each(|writer| join(writer).map(drop))?;
    latency
}
