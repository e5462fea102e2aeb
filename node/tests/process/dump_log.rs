//! Tests `kvnode dump-log` on the log of a killed member.

use crate::member::{Member, kvnode};

#[test]
fn dump_shows_writes_and_reports_damage_location() {
    let logs = tempfile::tempdir().expect("a directory");
    let data = logs.path().join("data");
    let dump = || kvnode(&["dump-log", "--values", "--data-dir", data.to_str().expect("text")]);
    let mut member = Member::dev(logs.path(), "a", &[]);
    let (address, demo) = member.demo();
    let put = demo
        .request(address, "PUT", "keys/found", &[], "again\u{2028}".as_bytes())
        .expect("a response");
    assert_eq!(put.status, 201);

    let running = dump();
    assert!(!running.status.success());
    let stderr = String::from_utf8_lossy(&running.stderr);
    assert!(stderr.contains("a running process uses it"), "{stderr}");

    member.kill();
    let intact = dump();
    assert!(intact.status.success(), "{intact:?}");
    let lines = String::from_utf8(intact.stdout).expect("text");
    let entry = lines
        .lines()
        .map(|line| serde_json::from_str::<serde_json::Value>(line).expect("JSON in every line"))
        .find(|line| line["writes"][0]["command"]["operations"][0]["key"] == "found")
        .expect("the put");
    assert_eq!(entry["writes"][0]["command"]["operations"][0]["value"], "again\u{2028}");
    assert!(!lines.contains('\u{2028}'), "some readers split lines at it");
    let last = lines.lines().last().expect("a last line");
    assert!(last.starts_with(r#"{"record":"end","vote":{"term":"#), "{last}");

    let segment = data.join("raft").join(entry["segment"].as_str().expect("a name"));
    let offset = entry["offset"].as_u64().expect("a number");
    let mut bytes = std::fs::read(&segment).expect("the segment");
    bytes[usize::try_from(offset).expect("small") + 20] ^= 1;
    std::fs::write(&segment, bytes).expect("written");
    let damaged = dump();
    assert_eq!(damaged.status.code(), Some(1));
    let stderr = String::from_utf8_lossy(&damaged.stderr);
    let location = format!("damaged in {} at byte {offset}", segment.display());
    assert!(stderr.contains(&location), "{stderr}");
    assert!(!damaged.stdout.is_empty());
}
