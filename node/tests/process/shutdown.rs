//! Tests SIGTERM during a hung startup, and on all members at once.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use kvfleet_harness::process::Process;
use rustix::fs::{CWD, Mode, OFlags, mkfifoat, open};

use crate::{
    harness::{Cluster, builder},
    member::{Member, eventually},
    time_limit,
};

/// Sends SIGTERM while the member is blocked reading `file`, a FIFO. Returns the exit code, or `None` if the signal was not caught.
fn terminate_while_reading(file: &Path, start: impl FnOnce() -> Process) -> Option<i32> {
    mkfifoat(CWD, file, Mode::RWXU).unwrap();
    let mut process = start();
    let _writer = eventually("a reader", || open(file, OFlags::WRONLY | OFlags::NONBLOCK, Mode::empty()).ok());
    process.terminate().unwrap().code()
}

#[test]
fn sigterm_is_caught_before_the_configuration_is_read() {
    let home = tempfile::tempdir().unwrap();
    let start = || Member::kvnode(home.path(), "a", &["--config=a.yaml"]).process;
    assert_eq!(terminate_while_reading(&home.path().join("a.yaml"), start), Some(143));
}

#[test]
fn sigterm_stops_startup_blocked_on_a_file() {
    let mut cluster = Cluster::stopped(builder(1), 0);
    let keys = cluster.path("certs/jwks.json");
    std::fs::remove_file(&keys).unwrap();
    let start = || {
        cluster.spawn(0, &[]);
        cluster.member(0).take_process().unwrap()
    };
    assert_eq!(terminate_while_reading(&keys, start), Some(143));
}

#[test]
fn members_terminated_together_exit_cleanly() {
    // Longer than the startup grace period, which must not cut a drain short.
    let mut cluster = Cluster::start_with(builder(3).flags(&["--drain-delay=3s"]));
    let started = Instant::now();
    for member in &mut cluster.members {
        member.signal("TERM").unwrap();
    }
    for member in &mut cluster.members {
        assert_eq!(member.wait_for_exit().unwrap().code(), Some(0));
    }
    time_limit::check("shutdown of all members", started.elapsed(), Duration::from_secs(15));
    for member in &cluster.members {
        let log = member.log();
        assert!(!log.contains("took too long"), "a shutdown step timed out: {log}");
    }
}
