//! The number of seeds or repetitions of a test.

/// The size of a test run, which `make SIZE=…` passes in `KVFLEET_SIZE`.
#[derive(PartialEq)]
enum RunSize {
    Quick,
    Full,
    Long,
}

/// Defaults to `Full`, so that a plain `cargo test` loses no case.
fn run_size() -> RunSize {
    match &*std::env::var_os("KVFLEET_SIZE").unwrap_or_default().to_string_lossy() {
        "quick" => RunSize::Quick,
        "full" | "" => RunSize::Full,
        "long" => RunSize::Long,
        other => panic!("KVFLEET_SIZE is {other:?}: use quick, full or long"),
    }
}

/// Returns `quick` in a quick run, as in `make test` and CI, and otherwise `full`.
pub fn count<T>(quick: T, full: T) -> T {
    if run_size() == RunSize::Quick { quick } else { full }
}

/// Returns a size of a fault or upgrade test: the value of `name` if that is set, `long` in a long run, and otherwise `default`.
pub fn size(name: &str, default: usize, long: usize) -> usize {
    let fallback = if run_size() == RunSize::Long { long } else { default };
    variable(name).map_or(fallback, |size| size as usize)
}

/// Reads a number from the environment. An empty variable counts as unset.
///
/// # Panics
/// If the value is not a number, because ignoring it would not give the requested run.
pub fn variable(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    let number = text.trim().parse();
    Some(number.unwrap_or_else(|error| panic!("{name} `{text}` is not a number: {error}")))
}
