//! Measures one workload once, on one store.

use std::{
    collections::BTreeMap,
    fs, thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow};

use super::{
    options::{LargeOptions, Part},
    slow_reads::SlowReads,
    store::Store,
};
use crate::{
    kvfleet::{self, OTHER},
    load::{self, Load, LoadMode},
    neighbours::isolation::{
        client::TenantClient,
        light::{LightStats, LightTenant},
    },
    request::{KEY_BYTES, KeyPattern, LARGE_BATCH_SIZE, Operation, VALUE_BYTES},
};

/// The member's costs are per record, and include its background work during the load.
#[derive(Default)]
pub(super) struct Sample {
    /// Records per second.
    pub rate: f64,
    pub cpu_us: f64,
    pub file_reads: Option<f64>,
    /// File reads that missed the page cache.
    pub misses: Option<f64>,
    pub disk_kib: f64,
    /// The cgroup's page cache at the end of the load.
    pub cache_mib: f64,
    /// Keys and values of the records that the load chooses among.
    pub data_mib: f64,
    /// Time from the end of the load until the member was idle.
    pub settle_seconds: f64,
    pub light: LightStats,
    /// Failed requests of the load, by kind.
    pub errors: BTreeMap<String, u64>,
}

impl Sample {
    pub fn has_errors(&self) -> bool {
        !self.errors.is_empty() || !self.light.errors.is_empty()
    }
}

struct Counters {
    at: Instant,
    cpu: f64,
    file_reads: Option<u64>,
    misses: Option<u64>,
    disk_bytes: u64,
}

impl Counters {
    fn read(store: &Store) -> Result<Self> {
        let io = fs::read_to_string(format!("/proc/{}/io", store.pid()?))?;
        let disk_bytes = io.lines().find_map(|line| line.strip_prefix("read_bytes: "));
        Ok(Counters {
            at: Instant::now(),
            cpu: store.cluster.usage()?.iter().map(|usage| usage.cpu).sum(),
            file_reads: store.slow_reads.as_ref().map(SlowReads::reads).transpose()?,
            misses: store.slow_reads.as_ref().map(SlowReads::misses).transpose()?,
            disk_bytes: disk_bytes.context("the kernel does not report read_bytes")?.parse()?,
        })
    }
}

/// Runs `part` among `records` keys, with reads of at least `read_ms`. Then waits until the member is idle.
pub(super) fn measure(store: &Store, part: Part, records: usize, read_ms: u64, options: &LargeOptions) -> Result<Sample> {
    let (template, pattern, connections, batch_size) = match part {
        Part::NewKeys | Part::Neighbour => (store.batches(), KeyPattern::New, options.writers, LARGE_BATCH_SIZE),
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
        anyhow::Ok(load::run(&load, || Ok(()))?.0)
    };
    let duration = Duration::from_secs(options.seconds);
    let light = (part == Part::Neighbour).then(|| light_tenant(store, duration)).transpose()?;
    store.set_read_latency(Duration::from_millis(read_ms))?;
    // A batch can take seconds, so the measured period begins and ends with no request in flight.
    let warm_up = run(duration / 5)?;
    let before = Counters::read(store)?;
    let (mut stats, light) = thread::scope(|scope| {
        let light = scope.spawn(|| light.map(LightTenant::run).transpose());
        anyhow::Ok((run(duration)?, light.join().map_err(|_| anyhow!("the light tenant panicked"))??))
    })?;
    let after = Counters::read(store)?;
    let cache_bytes = store.cgroup.page_cache()?;
    store.set_read_latency(Duration::ZERO)?;
    store.settle()?;

    let count = stats.total as f64 * batch_size as f64;
    let per_record = |(before, after): (u64, u64)| (after - before) as f64 / count;
    stats.merge(&warm_up);
    Ok(Sample {
        rate: count / (after.at - before.at).as_secs_f64(),
        cpu_us: (after.cpu - before.cpu) * 1e6 / count,
        file_reads: before.file_reads.zip(after.file_reads).map(per_record),
        misses: before.misses.zip(after.misses).map(per_record),
        disk_kib: per_record((before.disk_bytes, after.disk_bytes)) / 1024.0,
        cache_mib: cache_bytes as f64 / f64::from(1 << 20),
        data_mib: (records * (KEY_BYTES + VALUE_BYTES)) as f64 / f64::from(1 << 20),
        settle_seconds: after.at.elapsed().as_secs_f64(),
        light: light.unwrap_or_default(),
        errors: stats.errors,
    })
}

pub(super) fn light_tenant_alone(store: &Store, options: &LargeOptions) -> Result<Sample> {
    let light = light_tenant(store, Duration::from_secs(options.seconds))?.run()?;
    Ok(Sample {
        light,
        ..Sample::default()
    })
}

/// Writes the light tenant's records and reads each once, so that they are cached.
fn light_tenant(store: &Store, duration: Duration) -> Result<LightTenant> {
    let client = TenantClient {
        address: store.cluster.address,
        name: OTHER,
        token: kvfleet::token(&store.cluster, OTHER)?,
    };
    LightTenant::prepare(&client)?;
    LightTenant::read_all(&client)?;
    LightTenant::connect(&client, duration, &mut fastrand::Rng::new())
}
