//! Tests the startup migration from release 0.1.0 in a real process: signals, damage and `dump-log`.

use std::fs;

use serde_json::Value;

use crate::{
    harness::Port,
    http::get,
    member::{eventually, kvnode},
    stored_data::StoredData,
};

#[test]
fn interrupted_migration_completes_on_a_later_start() {
    let mut stored = StoredData::unpack("0.1.0");
    for (signal, line) in [("TERM", "migrating the data"), ("KILL", "Checked"), ("TERM", "RowsWritten")] {
        stored.cluster.spawn(0, &[]);
        // On a fast machine an earlier round may have finished the migration.
        eventually(line, || {
            let log = stored.cluster.members[0].log();
            (log.contains(line) || log.contains("the member is open")).then_some(())
        });
        stored.cluster.member(0).signal(signal).unwrap();
        let status = stored.cluster.member(0).wait_for_exit().unwrap();
        assert!(signal == "KILL" || status.success() || status.code() == Some(143), "{status}");
    }
    stored.assert_served();
}

#[test]
fn migrating_member_is_live_and_started_but_not_ready() {
    let mut stored = StoredData::unpack("0.1.0");
    // The migration blocks when it opens this pipe to write the new pointer.
    let pipe = stored.data().join("sm/CURRENT.tmp");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    stored.cluster.spawn(0, &[]);
    stored.cluster.wait_for_log(0, "LogWritten");
    let health = stored.cluster.address(0, Port::Health);
    assert_eq!((get(health, "/livez").status, get(health, "/startupz").status), (200, 200));
    let ready = get(health, "/readyz");
    assert!(ready.status == 503 && ready.text().contains("migrating"), "{ready:?}");
    stored.cluster.member(0).take_process().unwrap().terminate().unwrap();

    fs::remove_file(pipe).unwrap();
    stored.assert_served();
    stored.cluster.wait_for_log(0, "the data is migrated");
}

#[test]
fn damaged_old_data_exits_without_quarantine_or_replacement() {
    let mut stored = StoredData::unpack("0.1.0");
    let segment = stored.data().join("raft/00000000000000000001.seg");
    let intact = fs::read(&segment).unwrap();
    let mut damaged = intact.clone();
    damaged[20_000] ^= 1;
    fs::write(&segment, &damaged).unwrap();
    let data = stored.data();
    let names = || {
        let entries = fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().file_name());
        entries.collect::<std::collections::BTreeSet<_>>()
    };
    let before = names();

    let members = format!("--members=a={}", stored.cluster.address(0, Port::Peer));
    stored.cluster.spawn(0, &["--self-replace=true", &members]);
    let exit = stored.cluster.member(0).wait_for_exit();
    let log = stored.cluster.members[0].log();
    assert!(!log.contains("quarantined"), "the member is quarantined");
    assert_eq!(exit.unwrap().code(), Some(1));
    for part in ["release 0.1.0 is damaged", "restore the directory", "00000000000000000001.seg"] {
        assert!(log.contains(part), "`{part}` is missing in {log}");
    }
    assert_eq!(names(), before);
    assert!(fs::read(&segment).unwrap() == damaged);

    fs::write(&segment, intact).unwrap();
    stored.assert_served();
}

#[test]
fn quarantined_directory_is_not_migrated() {
    let mut stored = StoredData::unpack("0.1.0");
    fs::write(stored.data().join("quarantine.json"), r#"{"reason": "a scrub failed"}"#).unwrap();
    stored.cluster.spawn(0, &[]);
    stored.cluster.wait_for_log(0, "a scrub failed");
    assert!(!stored.cluster.members[0].log().contains("migrating"));
    assert_eq!(fs::read_to_string(stored.data().join("sm/CURRENT")).unwrap(), "0");
}

#[test]
fn dump_log_prints_the_entries_of_an_unmigrated_directory() {
    let stored = StoredData::unpack("0.1.0");
    let output = kvnode(&["dump-log", "--data-dir", stored.data().to_str().unwrap()]);
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8(output.stdout).unwrap();
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines[0]["members"][0]["name"], "a");
    assert!(lines.iter().all(|line| line["record"] != "unreadable"));
    assert!(lines.iter().any(|line| line["command"]["operations"][0]["key"] == "log/string"));
}
