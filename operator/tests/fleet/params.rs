//! What the environment says of a run: its sizes and its seed.

/// The defaults are the short forms of `make integration`.
pub fn env_or(variable: &str, default: u64) -> u64 {
    let parse = |text: String| {
        text.parse()
            .unwrap_or_else(|_| panic!("{variable} is `{text}`: give a whole number"))
    };
    std::env::var(variable).map_or(default, parse)
}

/// Whether times and memory are judged. They mean something only for a release build on a quiet machine.
pub fn enforces_limits() -> bool {
    env_or("KVFLEET_BARS", 0) != 0
}

/// A seed repeats the choices of a run, not the timing of its processes.
pub fn seeded_rng() -> fastrand::Rng {
    let seed = env_or("KVFLEET_SEED", fastrand::u64(..1_000_000));
    println!("KVFLEET_SEED={seed}");
    fastrand::Rng::with_seed(seed)
}
