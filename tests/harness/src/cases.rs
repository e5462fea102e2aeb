//! The number of seeds or repetitions of a test.

/// Returns `quick` if `KVFLEET_QUICK` is 1, as in `make test` and CI. `make test-all`, the mutants and plain `cargo test` get `full`.
pub fn count<T>(quick: T, full: T) -> T {
    if std::env::var_os("KVFLEET_QUICK").is_some_and(|value| value == "1") {
        quick
    } else {
        full
    }
}

/// Returns a size of a fault or upgrade test: the value of `name` if that is set, `full` if `KVFLEET_FULL` is 1, and otherwise `default`.
pub fn size(name: &str, default: usize, full: usize) -> usize {
    let fallback = if variable("KVFLEET_FULL") == Some(1) { full } else { default };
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
