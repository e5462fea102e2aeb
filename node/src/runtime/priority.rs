//! The priority of threads that do background work.

/// With this nice value a thread gets about a tenth of a busy core.
const NICE: i32 = 10;

/// Lowers the priority of the current thread. An unoptimized build keeps it: beside busy processes, its work would miss every deadline.
pub(crate) fn lower_priority() {
    // Elsewhere the nice value belongs to the whole process.
    if cfg!(all(target_os = "linux", not(debug_assertions))) {
        // After a failure, the work only competes with requests.
        let _ = rustix::process::nice(NICE);
    }
}
