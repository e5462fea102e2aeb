//! Loads a sorted set into a single member whose cgroup limits its memory, and checks reads at random ranks.

use anyhow::{Context, Result, ensure};
use kvfleet_harness::fault_cluster;

use super::{
    commands::{random_zrank, time_command},
    data::{Collection, Kind, Order},
    testbed::Testbed,
};
use crate::{kvfleet::TenantKind, launcher::Launcher, workload::median};

const MEMORY_LIMIT: u64 = 1 << 30;
const READS: usize = 1_000;
const RANGE_LEN: u32 = 100;

pub(super) fn run(launcher: &Launcher, len: u32, order: Order) -> Result<()> {
    let mut local = launcher.build_kvfleet(1, TenantKind::Store, "")?;
    // Declared before the testbed, because only an empty cgroup can be removed.
    let cgroup = fault_cluster::confine(local.member(0), MEMORY_LIMIT, None)?;
    let mut testbed = Testbed::start(local, len, order, 1)?;
    let limit = testbed.metric("kvfleet_memory_limit_bytes")? as u64;
    ensure!(
        limit == MEMORY_LIMIT,
        "the member reports a memory limit of {limit} bytes, not that of its cgroup"
    );
    let result = load_and_read(
        &mut testbed,
        Collection {
            kind: Kind::SortedSet,
            len,
        },
    );
    testbed.ensure_running().and(result)?;
    println!(
        "memory limit {} MiB, peak RSS {} MiB, peak with the page cache {} MiB; data directory {} MiB",
        limit >> 20,
        testbed.cluster.usage()?.first().context("no member")?.peak_resident >> 20,
        cgroup.peak()? >> 20,
        testbed.metric("kvfleet_storage_bytes")? as u64 >> 20
    );
    Ok(())
}

fn load_and_read(testbed: &mut Testbed, set: Collection) -> Result<()> {
    let time = testbed.load(set)?;
    println!("\na sorted set of {} elements in a single member: loaded in {time:.1?}", set.len);
    let mut client = testbed.connect()?;
    let ranks = (0..READS).map(|_| random_zrank(&mut client, set));
    print_reads("ZRANK", ranks.collect::<Result<_>>()?);
    let last = set.len - RANGE_LEN;
    let starts = [0, last].into_iter().chain(std::iter::repeat_with(|| fastrand::u32(..last)));
    let ranges = starts.take(READS).map(|start| {
        let stop = start + RANGE_LEN - 1;
        let expected: Vec<_> = (start..=stop)
            .map(|rank| format!("{} {}", set.element(rank), set.score(rank)))
            .collect();
        time_command(&mut client, &format!("ZRANGE {set} {start} {stop} WITHSCORES"), &expected.join(" "))
    });
    print_reads(&format!("ZRANGE of {RANGE_LEN}"), ranges.collect::<Result<_>>()?);
    Ok(())
}

fn print_reads(command: &str, latencies: Vec<f64>) {
    let count = latencies.len();
    let slowest = latencies.iter().copied().fold(0.0, f64::max);
    println!(
        "{command}: {count} correct replies, median {:.2} ms, slowest {slowest:.2} ms",
        median(latencies)
    );
}
