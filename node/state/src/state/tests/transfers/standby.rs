//! Tests of the sealed stages of a standby.

use kvfleet_api::backup::{Fingerprint, REVISION_GAP, RangeDelete};

use super::*;
use crate::state::transfers::{MoveRefusal, NewTenant, StageSeal};

fn settings() -> Option<NewTenant> {
    Some(NewTenant {
        config: config("primary-uid", TenantLimits::default()),
        access: Default::default(),
        users: Vec::new(),
        weight: Weight::MAX,
    })
}

/// Builds a seal that continues round 10.
pub(super) fn next_seal(round: u64, change: impl FnOnce(&mut StageSeal)) -> Command {
    let mut seal = stage_seal(STAGED, Some(10), round, None);
    change(&mut seal);
    seal_stage(seal)
}

fn range(prefix: &str, revision: u64) -> RangeDelete {
    let prefix = prefix.to_owned();
    let at_ms = START;
    RangeDelete { prefix, revision, at_ms }
}

impl TestShard {
    /// Creates a shard without tenants, whose stage is sealed in round 10.
    pub(super) fn with_standby(entries: impl IntoIterator<Item = LoadEntry>) -> Self {
        let mut shard = TestShard::with_transfers();
        shard.run_all([7, 8].map(|level| Command::RaiseLevel { level: Level(level) }));
        shard.run(delete_tenant("acme", "uid-1"));
        shard.stage_with("t", entries);
        assert!(shard.accepts_seal(seal_stage(stage_seal(STAGED, None, 10, settings()))));
        shard
    }

    fn accepts_seal(&mut self, seal: Command) -> bool {
        !returned(self.run(seal)).is_empty()
    }
}

#[test]
fn sealed_stage_outlasts_the_cleanup_of_restores() {
    let mut shard = TestShard::with_standby(mixed_entries());
    for number in 0..MAX_STAGED {
        returned(shard.run(stage("t", &format!("other-{number}"))));
    }
    shard.advance(IDLE_TIMEOUT_MS);
    shard.run_all([
        DROP_IDLE,
        stage("t", "acme"),
        drop_transfers("t", None),
        drop_sealed("other", STAGED),
    ]);
    assert!(shard.view().is_staged(STAGED));
    for command in [load(STAGED, []), commit(name("t", "acme"), STAGED, 1, existing("uid-1", true))] {
        assert_eq!(shard.run(command), denied(TransferRefusal::NotStaged));
    }
    let listing = shard.view().standby();
    let mut shard = shard.reopen();
    assert_eq!(shard.view().standby(), listing);
    shard.view().scrub().unwrap();

    shard.run(drop_sealed("acme", STAGED));
    shard.reap_all();
    assert_eq!((shard.data_rows(), shard.view().rows(Keyspace::Tenants).count()), (0, 0));
}

#[test]
fn seal_needs_every_change_up_to_its_point_and_no_later_one() {
    let mut shard = TestShard::with_standby([]);
    assert!(!shard.accepts_seal(next_seal(20, |seal| seal.continues = Some(11))), "a gap");
    assert!(
        !shard.accepts_seal(next_seal(20, |seal| seal.continues = None)),
        "a second first seal"
    );
    returned(shard.run(load_changes(STAGED, 15, [record("a", "old", 15)])));
    returned(shard.run(load_changes(STAGED, 20, [record("a", "new", 20)])));
    assert_eq!(
        shard.run(load_changes(STAGED, 15, [])),
        denied(TransferRefusal::Move(MoveRefusal::StaleRound))
    );
    assert!(!shard.accepts_seal(next_seal(15, |_| {})), "a later change");
    assert!(!shard.accepts_seal(next_seal(20, |seal| seal.entries = 2)), "a lost load");
    assert!(!shard.accepts_seal(next_seal(20, |seal| seal.tenant = "other".to_owned())));
    assert_eq!(shard.view().complete_seal(STAGED), None);
    for _ in 0..2 {
        assert!(shard.accepts_seal(next_seal(20, |seal| seal.entries = 1)));
    }
    returned(shard.run(commit_sealed(STAGED, 20, "")));
    assert_eq!(shard.current("a").unwrap().value, "new");
}

#[test]
fn second_stage_replaces_the_first_unless_it_is_older() {
    let mut shard = TestShard::with_standby([]);
    let second = shard.stage_with("u", []);
    assert!(!shard.accepts_seal(seal_stage(stage_seal(second, None, 9, settings()))));
    assert!(!shard.accepts_seal(seal_stage(stage_seal(second, None, 11, None))));
    assert!(shard.view().is_staged(STAGED));
    assert!(shard.accepts_seal(seal_stage(stage_seal(second, None, 11, settings()))));
    assert!(!shard.view().is_staged(STAGED));
}

#[test]
fn incomplete_stage_commits_only_with_a_warning_that_is_remembered() {
    let mut shard = TestShard::with_standby([]);
    shard.run(load_changes(STAGED, 20, [record("half", "v", 20)]));
    for (round, warning) in [(20, ""), (10, "stale")] {
        assert_eq!(
            shard.run(commit_sealed(STAGED, round, warning)),
            denied(TransferRefusal::Move(MoveRefusal::NotSealed))
        );
    }
    let committed = returned(shard.run(commit_sealed(STAGED, 20, "incomplete")));
    assert_eq!(returned(shard.run(commit_sealed(STAGED, 20, ""))), committed);
    assert_eq!(shard.reopen().view().standby().promoted[0].warning, "incomplete");
}

#[test]
fn commit_waits_for_its_time_and_installs_the_seal() {
    let mut shard = TestShard::with_standby([record("a/old", "v", 5), record("a/new", "v", 9)]);
    let point_ms = shard.now_ms + 5_000;
    shard.run(next_seal(20, |StageSeal { seal, .. }| {
        seal.ranges = vec![range("a/", 7)];
        seal.notifications = 3;
        seal.point_ms = point_ms;
    }));
    assert_eq!(
        shard.view().fingerprint(STAGED, 0, &|| true).unwrap(),
        Some(Fingerprint::of("a/new", 9))
    );
    assert_eq!(
        shard.run(commit_sealed(STAGED, 20, "")),
        denied(TransferRefusal::Move(MoveRefusal::TooEarly))
    );
    shard.advance(5_000);
    returned(shard.run(commit_sealed(STAGED, 20, "")));
    assert_eq!(["a/old", "a/new"].map(|key| shard.current(key).is_some()), [false, true]);
    let view = shard.view();
    let tenant = view.tenant("acme").unwrap();
    assert_eq!(
        (view.revision(), tenant.weight, tenant.notifications.0),
        (100 + REVISION_GAP + 1, Weight::MAX, 3)
    );
    view.scrub().unwrap();
}

#[test]
fn commit_fills_only_an_empty_tenant_of_the_same_owner() {
    let mut shard = TestShard::with_standby([record("k", "v", 5)]);
    let owner = "other/acme".to_owned();
    shard.run(put_config(
        "acme",
        TenantConfig {
            owner,
            ..config("uid-1", TenantLimits::default())
        },
    ));
    assert_eq!(shard.run(commit_sealed(STAGED, 10, "")), denied(TransferRefusal::TargetChanged));
    let recreate = || [delete_tenant("acme", "uid-1"), put_tenant("acme", TenantLimits::default())];
    shard.run_all(recreate());
    shard.run(put_to(TenantId(4), new_put("own", "v")));
    assert_eq!(shard.run(commit_sealed(STAGED, 10, "")), denied(TransferRefusal::NotEmpty));
    shard.run_all(recreate());
    returned(shard.run(commit_sealed(STAGED, 10, "")));
    assert!(shard.current("k").is_some());
}

#[test]
fn tombstones_are_reaped_after_the_source_has_reaped_them() {
    let mut shard = TestShard::with_standby([tombstone("old", 1, START - 500_000), tombstone("kept", 1, START - 1)]);
    assert_eq!(shard.view().reap_tombstones_due(None), None);
    shard.run(next_seal(20, |seal| seal.seal.tombstones_from_ms = START - 9));
    let old = shard.view().old_tombstones(STAGED, WorkLimit::STEP).unwrap();
    shard.run(load_changes(STAGED, 30, [tombstone("late", 1, START - 5)]));
    shard.run(Command::reap_tombstones(STAGED, old));
    let kept: Vec<_> = shard.view().tombstones_since(STAGED, 0).map(|age| age.unwrap().key).collect();
    assert_eq!(
        (kept.join(" "), shard.view().reap_tombstones_due(None)),
        ("late kept".to_owned(), None)
    );
}

#[test]
fn deleted_collection_leaves_no_row() {
    let pages = [0, 1].map(|page| crate::state::rows::pages::page_key(7, page));
    let mut shard = TestShard::with_standby(pages.iter().map(|key| record(key, "v", 7)));
    let rows = pages.map(|key| {
        let row = crate::state::transfers::LoadedRow::Absent;
        shard.run(load_changes(STAGED, 20, [LoadEntry { key, row }]));
        shard.data_rows()
    });
    assert_eq!(rows, [2, 0]);
}

#[test]
fn commands_and_rows_match_their_golden_file() {
    let mut shard = TestShard::with_standby([]);
    shard.reap_all();
    shard.run(load_changes(STAGED, 20, [record("k", "v", 20)]));
    let seal = next_seal(20, |request| {
        request.entries = 1;
        request.settings = settings().map(Box::new);
        let seal = &mut request.seal;
        seal.ranges = vec![range("a", 7)];
        seal.tombstones_from_ms = 2;
        seal.notifications = 3;
        seal.note = "n".to_owned();
    });
    let mut samples = Vec::new();
    for command in [seal, commit_sealed(STAGED, 20, "w"), drop_sealed("acme", STAGED)] {
        let proposal = Proposal { time_ms: START, command };
        samples.push(("command", proposal.encode()));
        assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);
        if !returned(shard.run(proposal.command)).is_empty() {
            let view = shard.view();
            samples.extend(
                view.rows(Keyspace::Tenants)
                    .map(Result::unwrap)
                    .flat_map(|(key, value)| [("key", key), ("value", value)]),
            );
        }
    }
    crate::fixtures::assert_golden_file("src/state/tests/golden/standby.txt", samples.into_iter());
}
