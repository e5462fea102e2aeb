//! Tables for the decisions of a standby that cannot read its backup. `tests/backups/standby` covers those that need a repository.

use std::time::Instant;

use kvfleet_api::backup::{MAX_STANDBY_LAG_MS, Seal, SealedStage};
use serde_json::json;

use super::{
    plan::{Step, next},
    promotion::{decide, is_finished, may_commit},
    stage::Stage,
    state::{Failed, Mode, State, TargetShard, Tenant},
};
use crate::{
    clock,
    error::{Error, Reason},
};

fn stage(round: u64, age_ms: u64) -> Stage {
    let note = json!({
        "point": {
            "timeline": {"cluster": "c", "shard": 0, "startedMs": 1, "writer": "w"},
            "id": 1, "position": {"revision": 0, "timeMs": 0}, "timeMs": clock::now_ms() - age_ms,
        },
        "settings": {"owner": "shop/acme", "readOnly": true, "hasUsers": false},
        "verifiedMs": 0, "differs": false,
    });
    let stored = SealedStage {
        id: "standby".to_owned(),
        tenant: "acme".to_owned(),
        storage_id: 1,
        round,
        seal: Seal::default(),
        bytes: 1,
        keys: 1,
    };
    Stage {
        shard: 0,
        stored,
        note: serde_json::from_value(note).unwrap(),
        is_atomic: true,
    }
}

/// Describes one shard with the tenant `acme`.
fn state(mode: Mode, words: &str) -> State {
    let has = |word| words.split(' ').any(|given| given == word);
    let error = |reason| Error::new(reason, "a failure");
    let tenant = Tenant {
        stage: (!has("unloaded")).then(|| stage(has("incomplete").into(), 0)),
        is_busy: has("busy"),
        is_settled: has("settled"),
        is_early: has("early"),
        failed: has("refused").then(|| Failed::after(None, error(Reason::TenantNotEmpty))),
        ..Tenant::default()
    };
    let shard = TargetShard {
        read: Some(Instant::now() + std::time::Duration::from_secs(1)),
        error: has("down").then(|| error(Reason::ClusterUnavailable)),
        ..TargetShard::default()
    };
    State {
        mode,
        tenants: [("acme".to_owned(), tenant)].into(),
        shards: [(0, shard)].into(),
        discovery: Some(Ok(())),
        inventory_error: Some(error(Reason::NoBackup)),
        is_source_abandoned: has("abandoned"),
        is_promoting: has("proved"),
        ..State::default()
    }
}

#[test]
fn tenant_is_committed_only_by_force_or_with_a_proof() {
    for (mode, words, expected, has_ended) in [
        (Mode::Follow, "", "wait", false),
        (Mode::Promote, "", "wait", false),
        (Mode::Promote, "refused abandoned", "list", false),
        (Mode::Promote, "proved", "commit", false),
        (Mode::Promote, "proved incomplete", "wait", false),
        (Mode::Promote, "proved busy", "wait", false),
        (Mode::Promote, "proved down", "wait", false),
        (Mode::Force, "", "wait", false),
        (Mode::Force, "refused", "settle", false),
        (Mode::Force, "abandoned", "settle", false),
        (Mode::Force, "abandoned settled incomplete", "commit", false),
        (Mode::Force, "abandoned settled unloaded", "rest", true),
        (Mode::Force, "abandoned settled unloaded down", "wait", false),
    ] {
        let mut state = state(mode, words);
        // A retry is not due, however slowly this test runs.
        state
            .tenants
            .values_mut()
            .flat_map(|tenant| &mut tenant.failed)
            .for_each(|failed| failed.count = 60);
        let step = match next(&state, "acme", &state.tenants["acme"]) {
            Step::Wait => "wait",
            Step::Rest => "rest",
            Step::List => "list",
            Step::Settle => "settle",
            Step::Commit => "commit",
            Step::Load | Step::Advance(..) | Step::Reseal | Step::Drop => "change the stage",
        };
        assert_eq!((step, is_finished(&state)), (expected, has_ended), "{mode:?} {words}");
    }
}

#[test]
fn obstacle_ends_the_proof_and_is_reported() {
    for (mode, words, reason) in [
        (Mode::Promote, "", "a failure"),
        (Mode::Promote, "proved", "no longer in the backup"),
        (Mode::Promote, "proved unloaded", "not loaded yet"),
        (Mode::Force, "early", "ahead of the clock"),
    ] {
        let mut state = state(mode, words);
        let waiting = decide(&mut state).unwrap();
        assert!(waiting.contains(reason) && !state.is_promoting, "{words}: {waiting}");
    }
    for (words, age_ms, expected) in [("proved", 0, true), ("", 0, false), ("proved", MAX_STANDBY_LAG_MS + 1, false)] {
        assert_eq!(may_commit(&state(Mode::Promote, words), &stage(0, age_ms)), expected);
    }
}
