//! Test parameters from environment variables: sizes, limits and the random seed.

use std::time::Duration;

/// Reads a number from the environment. The defaults are the small sizes that `make integration` uses.
pub fn env_or(variable: &str, default: u64) -> u64 {
    let parse = |text: String| {
        text.parse()
            .unwrap_or_else(|_| panic!("{variable} is `{text}`: expected an integer"))
    };
    std::env::var(variable).map_or(default, parse)
}

/// Returns the timeout of each wait.
pub fn wait_timeout() -> Duration {
    Duration::from_secs(env_or("KVFLEET_TIMEOUT_SECONDS", 300))
}

/// Returns whether time and memory limits are enforced. They are meaningful only for a release build on an idle machine.
pub fn enforces_limits() -> bool {
    env_or("KVFLEET_ENFORCE_LIMITS", 0) != 0
}

/// Creates an RNG and prints its seed. A seed repeats the random choices of a run, but not the timing of its processes.
pub fn seeded_rng() -> fastrand::Rng {
    let seed = env_or("KVFLEET_SEED", fastrand::u64(..1_000_000));
    println!("KVFLEET_SEED={seed}");
    fastrand::Rng::with_seed(seed)
}
