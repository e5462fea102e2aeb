//! Test parameters from environment variables: the timeout, the frequency of faults and the random seed.

use std::time::Duration;

use kvfleet_harness::cases;

/// Returns the timeout of each wait.
pub fn wait_timeout() -> Duration {
    Duration::from_secs(cases::variable("KVFLEET_TIMEOUT_SECONDS").unwrap_or(300))
}

/// Returns the average number of writes or steps per injected fault: 16, divided by the scale.
pub fn steps_per_fault() -> u64 {
    16_u64.div_ceil(cases::scaled(1))
}

/// Creates an RNG and prints its seed. A seed repeats the random choices of a run, but not the timing of its processes.
pub fn seeded_rng() -> fastrand::Rng {
    let seed = cases::seed().unwrap_or_else(|| fastrand::u64(..1_000_000));
    println!("KVFLEET_SEED={seed}");
    fastrand::Rng::with_seed(seed)
}
