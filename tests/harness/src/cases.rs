//! The number of seeds or repetitions of a test.

/// Returns `quick` if `KVFLEET_QUICK` is 1, as in `make test` and CI. `make test-all`, the mutants and plain `cargo test` get `full`.
pub fn count<T>(quick: T, full: T) -> T {
    if std::env::var_os("KVFLEET_QUICK").is_some_and(|value| value == "1") {
        quick
    } else {
        full
    }
}
