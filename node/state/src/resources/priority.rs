//! The CPU priority of background threads.

use rustix::process::{Pid, getpriority_process, setpriority_process};

/// With this nice value a thread gets about a tenth of a busy core.
const NICE: i32 = 10;

/// Lowers the priority of the current thread. An unoptimized build keeps it: beside busy processes, its work would miss every deadline.
pub fn lower_priority() {
    // Elsewhere the nice value belongs to the whole process.
    if cfg!(all(target_os = "linux", not(debug_assertions))) {
        // After a failure, the work only competes with requests.
        let _ = rustix::process::nice(NICE);
    }
}

/// Like [`lower_priority`], for the threads that a library has started under `name`.
pub(crate) fn lower_priority_of(name: &str) {
    if cfg!(all(target_os = "linux", not(debug_assertions))) {
        renice_threads(name);
    }
}

fn renice_threads(name: &str) {
    let nice = getpriority_process(None).unwrap_or(0) + NICE;
    for task in std::fs::read_dir("/proc/self/task").into_iter().flatten().flatten() {
        if std::fs::read_to_string(task.path().join("comm")).is_ok_and(|found| found.trim_end() == name)
            && let Some(thread) = task.file_name().to_str().and_then(|id| Pid::from_raw(id.parse().ok()?))
        {
            // After a failure, the work only competes with requests.
            let _ = setpriority_process(Some(thread), nice);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn only_the_named_threads_are_reniced() {
        let nice = || getpriority_process(None).unwrap();
        let before = nice();
        let named = std::thread::Builder::new().name("reniced".to_owned()).spawn(move || {
            renice_threads("reniced");
            nice()
        });
        assert_eq!(named.unwrap().join().unwrap(), (before + NICE).min(19));
        assert_eq!(nice(), before);
    }
}
