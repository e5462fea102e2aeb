//! Tests SIGTERM during a hung startup, and on all members at once.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use kvfleet_local_cluster::ports;
use rustix::fs::{CWD, Mode, OFlags, mkfifoat, open};

use crate::{
    cluster::Cluster,
    member::{Member, eventually, new_group},
    time_limit,
};

/// Sends SIGTERM while the member is blocked reading `file`, a FIFO. Returns the exit code, or `None` if the signal was not caught.
fn terminate_while_reading(file: &Path, start: impl FnOnce() -> Member) -> Option<i32> {
    mkfifoat(CWD, file, Mode::RWXU).unwrap();
    let member = start();
    let _writer = eventually("a reader", || open(file, OFlags::WRONLY | OFlags::NONBLOCK, Mode::empty()).ok());
    member.terminate().0.code()
}

#[test]
fn sigterm_is_caught_before_the_configuration_is_read() {
    let home = tempfile::tempdir().unwrap();
    let start = || Member::kvnode(home.path(), "a", &["--config=a.yaml"]);
    assert_eq!(terminate_while_reading(&home.path().join("a.yaml"), start), Some(143));
}

#[test]
fn sigterm_stops_startup_blocked_on_a_file() {
    let home = tempfile::tempdir().unwrap();
    let group = new_group(home.path(), "");
    let keys = home.path().join("certs/jwks.json");
    std::fs::remove_file(&keys).unwrap();
    let start = || Member::in_group(&group, ["a", "a"], ports::find_free(5).unwrap(), &[]);
    assert_eq!(terminate_while_reading(&keys, start), Some(143));
}

#[test]
fn members_terminated_together_exit_cleanly() {
    // Longer than the startup grace period, which must not cut a drain short.
    let mut cluster = Cluster::with_env(&[("KVNODE_DRAIN_DELAY", "3s")]);
    let started = Instant::now();
    for member in cluster.members.iter().flatten() {
        member.signal("TERM");
    }
    for member in cluster.members.iter_mut().flatten() {
        assert_eq!(member.wait().code(), Some(0));
    }
    time_limit::check("shutdown of all members", started.elapsed(), Duration::from_secs(15));
    for number in 0..3 {
        let log = cluster.log_of(number);
        assert!(!log.contains("took too long"), "a shutdown step timed out: {log}");
    }
}
