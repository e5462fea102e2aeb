//! The size of a test: `KVFLEET_SIZE` selects `quick` or `full`, and `KVFLEET_SCALE` multiplies rounds, seeds and durations.
//!
//! All functions panic on an invalid value, because ignoring it would not give the requested run.

use std::str::FromStr;

/// Returns the number of rounds, seeds or seconds for the size of this run, times the scale.
pub fn count<T: TryInto<u64> + TryFrom<u64>>(quick: T, full: T) -> T {
    scaled(by_size(quick, full))
}

/// Selects a value that does not grow with the scale. The default size is `quick`.
pub fn by_size<T>(quick: T, full: T) -> T {
    match variable::<String>("KVFLEET_SIZE").as_deref() {
        None | Some("quick") => quick,
        Some("full") => full,
        Some(other) => panic!("KVFLEET_SIZE is `{other}`: use quick or full, and KVFLEET_SCALE for a longer run"),
    }
}

/// Multiplies a number that is the same in both sizes by the scale. The result is at least 1.
pub fn scaled<T: TryInto<u64> + TryFrom<u64>>(count: T) -> T {
    let count: u64 = count.try_into().ok().expect("a count is not negative");
    let scaled = (count as f64 * scale()).round() as u64;
    scaled.max(1).try_into().ok().expect("KVFLEET_SCALE is too large for this test")
}

/// Returns whether the scale is at least 10. Tests of disk space then write gigabytes.
pub fn is_large() -> bool {
    scale() >= 10.0
}

fn scale() -> f64 {
    let scale: f64 = variable("KVFLEET_SCALE").unwrap_or(1.0);
    assert!(
        scale > 0.0 && scale.is_finite(),
        "KVFLEET_SCALE is `{scale}`: use a positive number"
    );
    scale
}

/// Returns `KVFLEET_SEED`, which repeats the random choices of a run.
pub fn seed() -> Option<u64> {
    variable("KVFLEET_SEED")
}

/// Parses an environment variable. An empty one counts as unset.
pub fn variable<T: FromStr>(name: &str) -> Option<T> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    let value = text.trim().parse();
    Some(value.unwrap_or_else(|_| panic!("{name} is `{text}`: use a number")))
}
