//! Tests of a tenant's weight in the replicated state.

use super::{
    snapshot::{empty_target, frames, receive_into},
    *,
};

fn weighted_shard() -> TestShard {
    let mut shard = TestShard::new();
    shard.run_all((2..=Level::FLOOR.0).map(|level| Command::RaiseLevel { level: Level(level) }));
    shard.run(put_weight(Weight::MAX));
    shard
}

fn stored_weight(shard: &TestShard) -> u32 {
    shard.view().tenant("acme").unwrap().weight()
}

#[test]
fn only_a_changed_weight_gets_a_new_revision() {
    let mut shard = weighted_shard();
    for (weight, revision) in [(100, 1), (7, 2), (7, 2), (1, 3), (1, 3)] {
        let weight = Weight::new(weight).unwrap();
        let report = shard.run(put_weight(weight)).tenant_report().unwrap();
        assert_eq!((report.weight, report.revision), (weight, revision));
        assert_eq!(shard.view().tenant_report("acme"), Some(report));
        assert_eq!(stored_weight(&shard), weight.get());
    }
}

#[test]
fn weight_survives_a_release_a_snapshot_and_a_restart() {
    let mut source = weighted_shard();
    source.run(release_tenant("acme", "uid-1"));
    let (mut target, stores) = empty_target();
    let received = receive_into(&frames(&source.view()), ORIGIN, || stores.create_next()).unwrap();
    target.machine.replace(received.set(), received.header.applied).unwrap();
    received.mark_installed();
    assert_eq!(stored_weight(&target), 100);
    assert_eq!(stored_weight(&source.reopen()), 100);
}
