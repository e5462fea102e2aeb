//! Measures one workload once, on one store.

use std::{
    fs,
    time::{Duration, Instant},
};

use anyhow::{Context, Result};

use super::{
    options::{LargeOptions, Part},
    store::Store,
};
use crate::{
    load::{self, Callers, Load, LoadMode},
    request::{KEY_BYTES, KeyPattern, LARGE_BATCH_SIZE, Operation, VALUE_BYTES},
};

/// The member's costs are per record, and include its background work during the load.
pub(super) struct Sample {
    /// Records per second.
    pub rate: f64,
    pub cpu_us: f64,
    pub file_reads: f64,
    /// File reads that missed the page cache.
    pub misses: f64,
    pub disk_kib: f64,
    /// The cgroup's page cache at the end of the load.
    pub cache_mib: f64,
    /// Keys and values of the records that the load chooses among.
    pub data_mib: f64,
    /// Time from the end of the load until the member was idle.
    pub settle_seconds: f64,
}

struct Counters {
    at: Instant,
    cpu: f64,
    file_reads: u64,
    misses: u64,
    disk_bytes: u64,
}

impl Counters {
    fn read(store: &Store) -> Result<Self> {
        let io = fs::read_to_string(format!("/proc/{}/io", store.pid()?))?;
        let disk_bytes = io.lines().find_map(|line| line.strip_prefix("read_bytes: "));
        Ok(Counters {
            at: Instant::now(),
            cpu: store.cluster.usage()?.iter().map(|usage| usage.cpu).sum(),
            file_reads: store.slow_reads.reads()?,
            misses: store.slow_reads.misses()?,
            disk_bytes: disk_bytes.context("the kernel does not report read_bytes")?.parse()?,
        })
    }
}

/// Runs `part` among `records` keys, with reads of at least `read_ms`. Then waits until the member is idle.
pub(super) fn measure(store: &Store, part: Part, records: usize, read_ms: u64, options: &LargeOptions) -> Result<Sample> {
    let (template, pattern, connections, batch_size) = match part {
        Part::NewKeys => (store.batches(), KeyPattern::New, options.writers, LARGE_BATCH_SIZE),
        Part::Overwrites => (store.batches(), KeyPattern::Existing, options.writers, LARGE_BATCH_SIZE),
        Part::Gets => (store.cluster.template(Operation::Gets, 1), KeyPattern::Existing, options.readers, 1),
    };
    let address = store.cluster.address;
    let template = template.with_keys(pattern, records);
    let run = |duration| {
        let load = Load {
            address,
            template: template.clone(),
            connections: connections.into(),
            threads: 1,
            mode: LoadMode::Timed {
                warm_up: Duration::ZERO,
                duration,
            },
        };
        load::run_checked(&load, &Callers::default())
    };
    let duration = Duration::from_secs(options.seconds);
    store.slow_reads.set_latency(Duration::from_millis(read_ms))?;
    // A batch can take seconds, so the measured period begins and ends with no request in flight.
    run(duration / 5)?;
    let before = Counters::read(store)?;
    let stats = run(duration)?;
    let after = Counters::read(store)?;
    let cache_bytes = store.cgroup.page_cache()?;
    store.slow_reads.set_latency(Duration::ZERO)?;
    store.settle()?;

    let count = stats.total as f64 * batch_size as f64;
    let per_record = |before: u64, after: u64| (after - before) as f64 / count;
    Ok(Sample {
        rate: count / (after.at - before.at).as_secs_f64(),
        cpu_us: (after.cpu - before.cpu) * 1e6 / count,
        file_reads: per_record(before.file_reads, after.file_reads),
        misses: per_record(before.misses, after.misses),
        disk_kib: per_record(before.disk_bytes, after.disk_bytes) / 1024.0,
        cache_mib: cache_bytes as f64 / f64::from(1 << 20),
        data_mib: (records * (KEY_BYTES + VALUE_BYTES)) as f64 / f64::from(1 << 20),
        settle_seconds: after.at.elapsed().as_secs_f64(),
    })
}
