//! Runs `redis-benchmark` against one member, one Redis and one Kvrocks.

use std::{process::Command, time::Duration};

use anyhow::{Context, Result, ensure};

use super::server::Server;
use crate::{
    launcher::{Launcher, find_tool},
    quiet::QuietTenant,
    request::redis_command,
    table::Row,
    target::{Comparison, Target::AtLeast},
};

/// A fixed-window rate limiter.
const LIMITER: &str = "local hits = redis.call('INCR', KEYS[1])
if redis.call('PTTL', KEYS[1]) < 0 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
return hits";
const TWENTY_CALLS: &str = "for i = 1, 20 do redis.call('INCR', KEYS[1]) end";
const VALUE_BYTES: usize = 100;

/// In a command, `#` stands for a random number below `range`, `$` for a value, and `SHA` for the script's digest.
#[derive(Clone, Copy)]
struct Load {
    title: &'static str,
    command: &'static str,
    range: usize,
    /// Runs once for each number, before the first round.
    fill: Option<&'static str>,
    script: Option<&'static str>,
    clients: u32,
    pipeline: u32,
    /// Whether the load also runs on a member with `--redis-page-above=16Ki`.
    is_medium_collection: bool,
    over_redis: f64,
}

const fn load(title: &'static str, command: &'static str, fill: Option<&'static str>, range: usize) -> Load {
    Load {
        title,
        command,
        range,
        fill,
        script: None,
        clients: 50,
        pipeline: 1,
        is_medium_collection: false,
        over_redis: 0.5,
    }
}

const SET: Load = load("SET", "SET k# $", None, 10_000);
const GET: Load = load("GET", "GET k#", Some(SET.command), 10_000);
const HGETALL: Load = load("HGETALL of 2 fields", "HGETALL h#", Some("HSET h# a $ b $"), 10_000);
const HSET: Load = load("HSET among 5,000 fields", "HSET hash # $", Some("HSET hash # $"), 5_000);
const ZINCRBY: Load = load("ZINCRBY among 20,000 members", "ZINCRBY board 1 #", Some("ZADD board 0 #"), 20_000);

#[rustfmt::skip]
const LOADS: [Load; 14] = [
    SET,
    Load { pipeline: 32, ..SET },
    GET,
    Load { pipeline: 32, ..GET },
    Load { title: "MGET of 10", command: "MGET k# k# k# k# k# k# k# k# k# k#", ..GET },
    HGETALL,
    Load { clients: 1, ..HGETALL },
    load("LPUSH", "LPUSH list $", None, 1),
    load("XADD", "XADD stream * f $", None, 1),
    Load { is_medium_collection: true, ..HSET },
    Load { is_medium_collection: true, clients: 1, ..HSET },
    Load { is_medium_collection: true, ..ZINCRBY },
    Load { script: Some(LIMITER), over_redis: 0.4, ..load("script of 2 or 3 calls", "EVALSHA SHA 1 limit# 60000", None, 10_000) },
    Load { script: Some(TWENTY_CALLS), over_redis: 0.25, ..load("script of 20 calls", "EVALSHA SHA 1 counter", None, 1) },
];

/// Returns a row for each baseline of each load whose title contains `filter`.
pub fn compare(launcher: &Launcher, rounds: u32, duration: Duration, filter: &str, has_quiet_tenant: bool) -> Result<Vec<Row>> {
    let loads: Vec<_> = LOADS.iter().filter(|load| load.title().contains(filter)).collect();
    ensure!(
        !loads.is_empty(),
        "--load must be a part of one of {:?}",
        LOADS.map(|load| load.title())
    );
    let mut default = Server::kvfleet(launcher, None)?;
    let mut paged = Server::kvfleet(launcher, Some("--redis-page-above=16Ki"))?;
    let mut redis = Server::redis(launcher)?;
    let mut kvrocks = Server::kvrocks(launcher)?;
    let mut rows = Vec::new();
    for load in loads {
        let servers = [&mut default, &mut redis, &mut kvrocks, &mut paged];
        let mut runs = servers.map(|server| (server, Vec::new()));
        let used = runs.len() - usize::from(!load.is_medium_collection);
        for _ in 0..rounds {
            for (server, rates) in runs.iter_mut().take(used) {
                let options = server.options();
                let command = load.prepare(server)?;
                let run = |requests| load.run(&options, &command, requests).with_context(|| load.title());
                // A short run warms the server up, and gives the number of requests for the duration.
                let estimate = rates
                    .last()
                    .map_or_else(|| run(f64::from((4 * load.clients * load.pipeline).max(100))), |last| Ok(*last))?;
                let requests = estimate * duration.as_secs_f64();
                rates.push(match server {
                    Server::Kvfleet(cluster) if has_quiet_tenant => QuietTenant::READER.beside(cluster, |_| run(requests))?.0,
                    _ => run(requests)?,
                });
            }
        }
        let [(server, own), (_, of_redis), (_, of_kvrocks), (paged, of_paged)] = runs;
        server.wait_idle()?;
        paged.wait_idle()?;
        eprintln!("{}: {own:.0?}, Redis {of_redis:.0?}, Kvrocks {of_kvrocks:.0?}", load.title());
        let baselines = [
            ("Redis", of_redis, load.over_redis),
            ("Kvrocks", of_kvrocks, 1.0),
            ("pageAbove: 16Ki", of_paged, 0.9),
        ];
        for (baseline, rates, target) in baselines.into_iter().take(used - 1) {
            let comparison = Comparison {
                load: &load.title(),
                baseline,
                metric: "per second",
                target: Some(AtLeast(target)),
            };
            rows.push(comparison.row_of_medians(&own.iter().copied().zip(rates).collect::<Vec<_>>()));
        }
    }
    Ok(rows)
}

fn expand(command: &str, number: &str) -> String {
    // Kvrocks does not write a field whose value stays the same.
    command.replace('#', number).replace('$', &format!("{number:v<VALUE_BYTES$}"))
}

impl Load {
    fn title(&self) -> String {
        let parts = [
            (true, self.title),
            (self.pipeline > 1, "pipelines"),
            (self.clients == 1, "one client"),
        ];
        parts
            .into_iter()
            .filter_map(|(applies, part)| applies.then_some(part))
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// Stores the data and the script, and returns the command for `redis-benchmark`.
    fn prepare(&self, server: &Server) -> Result<String> {
        let mut client = server.client()?;
        if let Some(fill) = self.fill
            && client.send(&[redis_command(&[b"SADD", b"filled", fill.as_bytes()])])? == ["1"]
        {
            let commands: Vec<_> = (0..self.range).map(|number| expand(fill, &format!("{number:012}"))).collect();
            // Without a transaction, Kvrocks would flush after each command.
            commands
                .chunks(250)
                .try_for_each(|part| client.call(&format!("MULTI\n{}\nEXEC", part.join("\n"))).map(drop))?;
        }
        let sha = self
            .script
            .map(|script| client.send(&[redis_command(&[b"SCRIPT", b"LOAD", script.as_bytes()])]));
        Ok(expand(self.command, "__rand_int__").replace(" SHA ", &format!(" {} ", sha.transpose()?.unwrap_or_default().concat())))
    }

    /// Returns the commands per second. `redis-benchmark` fails on the first error reply.
    fn run(&self, options: &str, command: &str, requests: f64) -> Result<f64> {
        let Load {
            clients, pipeline, range, ..
        } = self;
        let requests = (requests as u32).max(1).next_multiple_of(clients * pipeline);
        let arguments = format!("-h 127.0.0.1 {options} -c {clients} -P {pipeline} -r {range} -n {requests} --csv {command}");
        let output = Command::new(find_tool("redis-benchmark")).args(arguments.split(' ')).output();
        let output = output.context("cannot start redis-benchmark: run dev/tool redis-benchmark")?;
        ensure!(
            output.status.success(),
            "redis-benchmark has failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        let table = String::from_utf8_lossy(&output.stdout);
        let rate = table
            .lines()
            .last()
            .and_then(|line| line.split("\",\"").nth(1)?.parse::<f64>().ok());
        // Its clock counts milliseconds.
        rate.map(|rate| rate.min(1e3 * f64::from(requests)))
            .with_context(|| format!("redis-benchmark has printed no rate: {table}"))
    }
}
