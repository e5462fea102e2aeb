//! Deterministic simulation of whole clusters on one thread, in simulated time. It injects lost unflushed writes, delayed and dropped
//! messages, partitions, killed and paused processes, and clock steps. The seed determines every event, so a failure can be replayed.
//!
//! [`Group`](crate::raft::Group), openraft, the log down to [`Disk`](crate::log::Disk), the transport above its sockets, and the state
//! machine down to [`Store`](crate::storage::Store) are the real code. The layers below them (`log::disk::fake`, `store`, turmoil's
//! sockets), threads (run as tasks) and the wall clock are simulated. HTTP, TLS, fjall and the file system are covered by
//! `make faults` instead.
//!
//! `KVFLEET_SEED=7 make test-simulation` runs one seed and prints its trace.

mod client;
mod cluster;
mod faults;
mod history;
mod invariants;
mod member;
mod store;
mod world;

use std::{collections::BTreeMap, time::Duration};

use kvfleet_harness::cases;

use self::{
    cluster::{FAULTS, FLUSHES, IGNORED, NONE, run},
    history::Totals,
};

const FULL_SEEDS: u64 = 60;

/// Runs a seed in its own process, and returns its output. Tokio numbers tasks per process, and the order in which a killed member's tasks
/// are dropped depends on those numbers.
fn run_in_subprocess(seed: u64, lines: usize, environment: &[(&str, &str)]) -> Result<String, String> {
    let output = std::process::Command::new(std::env::current_exe().unwrap())
        .args([
            "raft::tests::simulation::no_seed_breaks_an_invariant",
            "--exact",
            "--include-ignored",
            "--nocapture",
            "--test-threads=1",
        ])
        .env("KVFLEET_SEED", seed.to_string())
        .env("TRACE", lines.to_string())
        .envs(environment.iter().copied())
        .output()
        .unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    // Strip the output of the test harness, which includes timings.
    let printed = printed.split_once(BEGIN).map_or(printed.as_str(), |(_, printed)| printed);
    let printed = printed.split_once(END).map_or(printed, |(printed, _)| printed).to_owned();
    if output.status.success() {
        Ok(printed)
    } else {
        Err(format!("{printed}{}", String::from_utf8_lossy(&output.stderr)))
    }
}

/// Starts a watchdog that exits the process, because a task that never yields stops simulated time.
fn exit_after(limit: Duration) {
    std::thread::spawn(move || {
        std::thread::sleep(limit);
        eprintln!("the seed did not finish within {limit:?}: a task that never yields stops simulated time; use a debugger to find it");
        std::process::exit(1);
    });
}

/// A seed can take 20 s of CPU time in a debug build, and other tests may leave it only a small part of a core.
const SEED_TIMEOUT: Duration = Duration::from_secs(900);

const BEGIN: &str = "-- begin\n";
const END: &str = "-- end\n";

#[test]
#[ignore = "slow: make test-simulation"]
fn no_seed_breaks_an_invariant() {
    if let Some(seed) = cases::seed() {
        exit_after(SEED_TIMEOUT);
        let outcome = run(seed);
        print!("{BEGIN}");
        outcome.print();
        print!("{END}");
        assert!(
            outcome.violation.is_none(),
            "seed {seed}: {}",
            outcome.violation.unwrap_or_default()
        );
        return;
    }
    let last = cases::count(4, FULL_SEEDS);
    let next = std::sync::atomic::AtomicU64::new(1);
    let work = || {
        let mut totals = Totals::default();
        let mut failed = BTreeMap::new();
        loop {
            let seed = next.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            if seed > last {
                return (totals, failed);
            }
            match run_in_subprocess(seed, 40, &[]) {
                Ok(printed) => totals.add(&Totals::parse(&printed)),
                Err(printed) => {
                    println!("KVFLEET_SEED={seed} make test-simulation   # fails");
                    failed.insert(seed, printed);
                }
            }
        }
    };
    let mut totals = Totals::default();
    let mut failed = BTreeMap::new();
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        for worker in workers {
            let (worker_totals, failures) = worker.join().unwrap();
            totals.add(&worker_totals);
            failed.extend(failures);
        }
    });
    println!("seeds 1 to {last}: {totals}");
    if let Some((seed, printed)) = failed.first_key_value() {
        println!("{printed}");
        let seeds: Vec<_> = failed.keys().collect();
        panic!("seeds {seeds:?} break an invariant; replay one: KVFLEET_SEED={seed} make test-simulation");
    }
    totals.assert_plausible(last);
}

#[test]
#[ignore = "slow: make test-simulation"]
fn seed_replays_identically() {
    for seed in [3, 42] {
        let run = || run_in_subprocess(seed, usize::MAX, &[]).unwrap();
        let first = run();
        let second = run();
        assert!(first.lines().count() > 1_000, "the trace of seed {seed} is empty: {first}");
        let difference = first.lines().zip(second.lines()).find(|(first, second)| first != second);
        assert_eq!(difference, None, "seed {seed} is not deterministic");
        assert_eq!(first, second);
    }
}

/// Checks that members that never restart are observed from their first entry on.
#[test]
#[ignore = "slow: make test-simulation"]
fn cluster_without_faults_breaks_no_invariant() {
    let printed = run_in_subprocess(1, 40, &[(FAULTS, NONE)]).unwrap();
    let totals = Totals::parse(&printed);
    assert_eq!((totals.faults, totals.crashes), (0, 0));
    assert!(totals.written > 100, "hardly anything was written: {totals}");
}

/// Negative control: disks that ignore flushes lose acknowledged writes and votes, which the invariants must detect.
#[test]
#[ignore = "slow: make test-simulation"]
fn ignored_flushes_are_detected() {
    let failure = (1..=FULL_SEEDS).find_map(|seed| run_in_subprocess(seed, 0, &[(FLUSHES, IGNORED)]).err());
    let failure = failure.expect("no seed detected the ignored flushes");
    assert!(failure.contains("breaks an invariant"), "{failure}");
}
