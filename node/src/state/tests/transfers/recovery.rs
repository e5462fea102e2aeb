//! Tests that transfers give the same rows after a restart, a crash or a snapshot.

use super::*;
use crate::state::tests::snapshot::{empty_target, frames, receive_into};

/// Builds a log in which one transfer is committed, one dropped and one left staged, while records expire.
fn sample_log() -> Vec<CommittedEntry> {
    let limit = WorkLimit::rows(2);
    let steps = [
        put_tenant("acme", TenantLimits::default()),
        put("current", "v"),
        stage("t", "acme"),
        load(STAGED, mixed_entries()),
        stage("dropped", "acme"),
        load(TenantId(3), mixed_entries()),
        load(STAGED, [record("late", "v", 5_000)]),
        drop_transfers("dropped", None),
        commit(name("t", "acme"), STAGED, 100, existing("uid-1", true)),
        put("too-late", "v"),
        Command::Sweep { limit },
        Command::Reap { limit },
        stage("staged", "other"),
        stage("t", "acme"),
    ];
    let timed = raise_levels()
        .map(|command| (START, command))
        .chain((START..).step_by(1_000).zip(steps));
    (1..)
        .zip(timed)
        .map(|(index, (time_ms, command))| entry(index, time_ms, command))
        .collect()
}

#[test]
fn restart_and_snapshot_give_the_same_state() {
    let log = sample_log();
    let mut reference = TestShard::new();
    let responses = reference.machine.apply(log.clone()).unwrap();
    reference.view().scrub().unwrap();
    let tenants = reference.view().tenants();
    let expected = reference.dump();
    // After the first load, before and after the commit, and with a transfer that stays staged.
    for cut in [4, 8, 9, 13].map(|steps| raise_levels().count() + steps) {
        let mut source = TestShard::new();
        for entry in &log[..cut] {
            source.machine.apply(vec![entry.clone()]).unwrap();
        }
        let (mut target, stores) = empty_target();
        let received = receive_into(&frames(&source.view()), ORIGIN, || stores.create_next()).unwrap();
        target.machine.replace(received.set(), received.header.applied).unwrap();
        received.mark_installed();

        for mut shard in [source.reopen(), target] {
            // After a crash, the log is replayed from its start.
            assert_eq!(shard.machine.apply(log.clone()).unwrap()[cut..], responses[cut..], "entry {cut}");
            assert_eq!(shard.view().tenants(), tenants, "entry {cut}");
            assert_eq!(dump_store(shard.machine.store_mut()), expected, "entry {cut}");
        }
    }
}
