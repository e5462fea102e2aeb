//! Tests the startup migration from release 0.1.0 in a real process: signals, damage and `dump-log`.

use std::fs;

use serde_json::Value;

use crate::{
    http::get,
    member::{Member, eventually, kvnode},
    stored_data::StoredData,
};

fn wait_for_line(member: &Member, text: &str) {
    eventually(text, || member.stderr().contains(text).then_some(()));
}

#[test]
fn interrupted_migration_completes_on_a_later_start() {
    let stored = StoredData::unpack("0.1.0");
    for (signal, line) in [("TERM", "migrating the data"), ("KILL", "Checked"), ("TERM", "RowsWritten")] {
        let mut member = stored.start(&[]);
        // On a fast machine an earlier round may have finished the migration.
        eventually(line, || {
            let log = member.stderr();
            (log.contains(line) || log.contains("the member is open")).then_some(())
        });
        member.signal(signal);
        let status = member.wait();
        assert!(signal == "KILL" || status.success() || status.code() == Some(143), "{status}");
    }
    stored.assert_served(&mut stored.start(&[]));
}

#[test]
fn migrating_member_is_live_and_started_but_not_ready() {
    let stored = StoredData::unpack("0.1.0");
    // The migration blocks when it opens this pipe to write the new pointer.
    let pipe = stored.data().join("sm/CURRENT.tmp");
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let member = stored.start(&[]);
    wait_for_line(&member, "LogWritten");
    let health = stored.port(1);
    assert_eq!((get(health, "/livez").status, get(health, "/startupz").status), (200, 200));
    let ready = get(health, "/readyz");
    assert!(ready.status == 503 && ready.text().contains("migrating"), "{ready:?}");
    member.terminate();

    fs::remove_file(pipe).unwrap();
    let mut member = stored.start(&[]);
    stored.assert_served(&mut member);
    wait_for_line(&member, "the data is migrated");
}

#[test]
fn damaged_old_data_exits_without_quarantine_or_replacement() {
    let stored = StoredData::unpack("0.1.0");
    let segment = stored.data().join("raft/00000000000000000001.seg");
    let intact = fs::read(&segment).unwrap();
    let mut damaged = intact.clone();
    damaged[20_000] ^= 1;
    fs::write(&segment, &damaged).unwrap();
    let names = || {
        let entries = fs::read_dir(stored.data()).unwrap().map(|entry| entry.unwrap().file_name());
        entries.collect::<std::collections::BTreeSet<_>>()
    };
    let before = names();

    let mut member = stored.start(&["--self-replace=true", &format!("--members=a={}", stored.port(4))]);
    assert_eq!(member.wait().code(), Some(1));
    let log = member.stderr();
    for part in ["release 0.1.0 is damaged", "restore the directory", "00000000000000000001.seg"] {
        assert!(log.contains(part), "`{part}` is missing in {log}");
    }
    assert_eq!(names(), before);
    assert!(fs::read(&segment).unwrap() == damaged);

    fs::write(&segment, intact).unwrap();
    stored.assert_served(&mut stored.start(&[]));
}

#[test]
fn quarantined_directory_is_not_migrated() {
    let stored = StoredData::unpack("0.1.0");
    fs::write(stored.data().join("quarantine.json"), r#"{"reason": "a scrub failed"}"#).unwrap();
    let member = stored.start(&[]);
    wait_for_line(&member, "a scrub failed");
    assert!(!member.stderr().contains("migrating"));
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
    assert!(text.contains(r#""key":"log/string""#));
}
