//! Measures random point reads through the published view, as a GET does, for small and large states. Usage: `cargo bench --bench reads [--
//! DIRECTORY] [--keys 10000,10000000] [--memory-limit 1Gi]`.
//!
//! The cost should barely depend on the number of keys. Values are 64 bytes, so that ten million
//! keys fit in the page cache and the benchmark measures the index, not the disk. With the default memory limit, the block cache holds the
//! index of ten million keys. With 8Gi, the row cache holds their rows.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use bytes::Bytes;
use kvfleet_api::tenant::{TenantConfig, TenantLimits};
use kvfleet_node_core::runtime::memory::{self, MemoryBudget};
use kvfleet_node_state::{
    state::{
        Command, CommittedEntry, Condition, EntryBody, EntryId, Kind, Machine, OpResponse, Operation, Proposal, Put, Response, TenantId,
        Ttl, Views,
    },
    storage::FjallStore,
};
use kvfleet_units::quantity;

const DEFAULT_MEMORY_LIMIT: u64 = 1 << 30;
/// The number of keys that ratios refer to.
const BASELINE_KEYS: u64 = 100_000;
const VALUE_BYTES: usize = 64;
const BATCH_SIZE: u64 = 1024;
const NOW_MS: u64 = 1_700_000_000_000;
const ROUNDS: usize = 11;
const ROUND_DURATION: Duration = Duration::from_millis(500);

fn main() -> io::Result<()> {
    let mut directory = std::env::temp_dir();
    let mut memory_limit = DEFAULT_MEMORY_LIMIT;
    let mut counts = vec![10_000, 100_000, 1_000_000, 10_000_000];
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--memory-limit" => memory_limit = quantity::parse(&arguments.next().unwrap_or_default()).map_err(io::Error::other)?,
            "--keys" => {
                let list = arguments.next().unwrap_or_default();
                counts = list
                    .split(',')
                    .map(|count| count.parse().map_err(io::Error::other))
                    .collect::<io::Result<_>>()?;
            }
            // Passed by `cargo bench`.
            "--bench" => {}
            _ => directory = PathBuf::from(argument),
        }
    }
    fs::create_dir_all(&directory)?;
    run(tempfile::tempdir_in(directory)?.path(), &counts, memory_limit)
}

fn run(directory: &Path, counts: &[u64], memory_limit: u64) -> io::Result<()> {
    memory::set_limit(Some(memory_limit));
    let budget = MemoryBudget::current();
    let [limit, row_cache, block_cache] = [memory_limit, budget.row_cache, budget.block_cache].map(quantity::format);
    println!("memory limit {limit}: row cache {row_cache}, block cache {block_cache}");
    println!(
        "{:>10} {:>12} {:>14} {:>14} {:>9}",
        "keys", "puts/s", "µs per read", "µs per miss", "MiB"
    );

    let mut hits = Vec::new();
    for &count in counts {
        let path = directory.join(count.to_string());
        let store = FjallStore::open(&path).map_err(io::Error::other)?;
        let (mut machine, views) = Machine::open(store).map_err(io::Error::other)?;
        let started = Instant::now();
        let tenant = fill(&mut machine, count)?;
        let puts = count as f64 / started.elapsed().as_secs_f64();
        machine.persist().map_err(io::Error::other)?;

        let hit = micros_per_read(&views, tenant, count, 0)?;
        let miss = micros_per_read(&views, tenant, count, count)?;
        let bytes = machine.disk_bytes().map_err(io::Error::other)? >> 20;
        println!("{count:>10} {puts:>12.0} {hit:>14.2} {miss:>14.2} {bytes:>9}");
        hits.push((count, hit));

        drop((machine, views));
        fs::remove_dir_all(path)?;
    }

    if let Some((_, baseline)) = hits.iter().find(|(count, _)| *count == BASELINE_KEYS) {
        for (count, hit) in hits.iter().filter(|(count, _)| *count > BASELINE_KEYS) {
            println!(
                "a read among {count} keys takes {:.1} times as long as among {BASELINE_KEYS}",
                hit / baseline
            );
        }
    }
    Ok(())
}

fn key(number: u64) -> String {
    // Spreads keys over the key space, like real keys, while keeping them computable from their number.
    format!("k{:016x}", number.wrapping_mul(0x9E37_79B9_7F4A_7C15))
}

fn fill(machine: &mut Machine<FjallStore>, count: u64) -> io::Result<TenantId> {
    let mut index = 0;
    let limits = TenantLimits {
        quota_keys: u64::MAX >> 1,
        quota_storage: u64::MAX >> 1,
        ..TenantLimits::default()
    };
    let config = TenantConfig {
        uid: "bench".to_owned(),
        owner: "bench/acme".to_owned(),
        generation: 1,
        cluster_generation: 1,
        credential_generation: 1,
        previous_credential_issued_at: None,
        limits,
    };

    let mut apply = |commands: Vec<Command>| {
        let inputs = commands
            .into_iter()
            .map(|command| {
                index += 1;
                CommittedEntry {
                    id: EntryId { term: 1, index },
                    body: EntryBody::Proposal(Proposal { time_ms: NOW_MS, command }),
                }
            })
            .collect();
        machine.apply(inputs).map_err(io::Error::other)
    };

    let created = apply(vec![Command::PutTenant {
        name: "acme".to_owned(),
        config,
    }])?;
    let Some(Response::Tenant(status)) = created.first() else {
        return Err(io::Error::other(format!("the tenant was not created: {created:?}")));
    };
    let tenant = TenantId(status.id);

    let value = Bytes::from(vec![b'v'; VALUE_BYTES]);
    for first in (0..count).step_by(BATCH_SIZE as usize) {
        let puts = (first..count.min(first + BATCH_SIZE))
            .map(|number| {
                Command::single(
                    tenant,
                    Operation::Put(Put {
                        key: key(number),
                        value: value.clone(),
                        kind: Kind::Bytes,
                        content_type: None,
                        metadata: Vec::new(),
                        ttl: Ttl::Default,
                        condition: Condition::None,
                    }),
                )
            })
            .collect();
        let responses = apply(puts)?;
        if let Some(rejected) = responses
            .iter()
            .find(|response| !matches!(response.single_result(), Some(OpResponse::Put(_))))
        {
            return Err(io::Error::other(format!("a put was rejected: {rejected:?}")));
        }
    }
    Ok(tenant)
}

/// Returns the microseconds per read of a random key numbered `from` or higher, as the median of several rounds.
fn micros_per_read(views: &Views, tenant: TenantId, count: u64, from: u64) -> io::Result<f64> {
    let view = views.latest();
    let present = from == 0;
    let mut rng = fastrand::Rng::with_seed(1);
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        let started = Instant::now();
        let mut reads = 0_u64;
        while started.elapsed() < ROUND_DURATION {
            for _ in 0..64 {
                let record = view.get(tenant, &key(from + rng.u64(..count)), NOW_MS).map_err(io::Error::other)?;
                if record.is_some() != present {
                    return Err(io::Error::other("a key is unexpectedly present or absent"));
                }
            }
            reads += 64;
        }
        rounds.push(started.elapsed().as_secs_f64() * 1e6 / reads as f64);
    }
    rounds.sort_by(f64::total_cmp);
    rounds.get(ROUNDS / 2).copied().ok_or_else(|| io::Error::other("no rounds"))
}
