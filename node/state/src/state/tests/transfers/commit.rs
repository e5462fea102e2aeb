//! Tests of the commit: its checks, and its effects on records, revisions and accounts.

use kvfleet_api::{backup::REVISION_GAP, tenant::TenantState};

use super::*;
use crate::state::{
    accounts::{
        AccountChange, CredentialId, Proof,
        samples::{self as account, create_token, create_user, hash, login, session_id},
    },
    transfers::{LoadedRow, MAX_SOURCE_REVISION, NewTenant, Target, table::MAX_COMMITTED},
};

const LATER: u64 = START + 3_600_000;

/// Returns a missing tenant with the user `ada`, whose generations are ahead of those of [`config`].
fn missing() -> Target {
    let AccountChange::CreateUser(user) = create_user("ada", 1) else {
        panic!()
    };
    Target::Missing(Box::new(NewTenant {
        config: TenantConfig {
            cluster_generation: 9,
            credential_generation: 2,
            previous_credential_issued_at: Some(1),
            ..config("lost-uid", TenantLimits::default())
        },
        access: Default::default(),
        users: vec![user],
        weight: Weight::DEFAULT,
    }))
}

#[test]
fn commit_replaces_the_records_and_keeps_the_permanent_id() {
    let mut shard = TestShard::with_transfers();
    shard.run_all([put("small", "current"), put("only-current", "v"), timestamps::delete_at(START, "x")]);
    let prefix = "l".to_owned();
    shard.run(Command::delete_range(ACME, prefix));
    shard.restore("t", mixed_entries());

    let LoadedRow::Record { header, .. } = mixed_entries().remove(0).row else {
        panic!()
    };
    assert_eq!(shard.current("small").unwrap().header, header);
    assert_eq!(shard.current("large").unwrap().value.len(), 5_000);
    assert_eq!(shard.current("only-current"), None);
    let status = shard.view().tenant_status("acme").unwrap();
    assert_eq!((status.id, status.revision, status.usage.keys), (ACME.0, 1, 4));

    let last = shard.restore("u", []);
    assert_eq!((shard.view().storage_id(ACME), shard.view().tenants().len()), (last, 1));
    shard.reap_all();
    assert_eq!(shard.data_rows(), 0);
    shard.view().scrub().unwrap();
}

#[test]
fn revision_rises_above_the_source_and_never_falls() {
    let mut shard = TestShard::with_transfers();
    shard.restore("stated", [record("k", "v", 7)]);
    assert_eq!(shard.view().revision(), 100 + REVISION_GAP + 1);
    shard.restore("loaded", [record("k", "v", 5_000)]);
    assert_eq!(shard.view().revision(), 5_000 + REVISION_GAP + 1);
    shard.restore("older", []);
    assert_eq!(shard.view().revision(), 5_000 + REVISION_GAP + 2);

    let storage_id = shard.stage_with("high", []);
    let mut commit_at = |revision| shard.run(commit(name("high", "acme"), storage_id, revision, existing("uid-1", true)));
    for revision in [MAX_SOURCE_REVISION + 1, u64::MAX] {
        assert_eq!(commit_at(revision), denied(TransferRefusal::RevisionTooHigh));
    }
    returned(commit_at(MAX_SOURCE_REVISION));
    assert!(shard.view().revision() < 1 << 53);
}

/// Stages a transfer and the first write of the empty tenant, and commits the transfer with no consent to replace records.
fn commit_during_long_write(level: Level, is_sealed: bool) -> (TestShard, Response) {
    let step = |step| Command::LongWrite { tenant: ACME, id: 7, step };
    let mut shard = TestShard::with_transfers();
    shard.run_all((7..=level.0).map(|level| Command::RaiseLevel { level: Level(level) }));
    shard.stage_with("t", mixed_entries());

    let slice = Slice {
        operations: vec![Operation::Put(new_put("order", "v"))],
        pages: Vec::new(),
    };
    let stage = LongWriteStep::Stage {
        number: 0,
        slice,
        may_grow: true,
    };
    shard.run_all([step(LongWriteStep::Begin), step(stage)]);
    let seal = step(LongWriteStep::Seal { notifications: None });
    if is_sealed {
        shard.run(seal.clone());
    }

    let response = shard.run(commit(name("t", "acme"), STAGED, 100, existing("uid-1", false)));
    if !is_sealed {
        assert_eq!(shard.run(seal), refused(Refusal::TenantRestored));
    }
    shard.run(step(LongWriteStep::Finish));
    (shard, response)
}

#[test]
fn sealed_long_write_makes_its_tenant_not_empty() {
    let (shard, response) = commit_during_long_write(Level::SEALED_RECORDS, true);
    assert_eq!(response, denied(TransferRefusal::NotEmpty));
    assert_eq!(shard.current("order").unwrap().value, "v");

    let (shard, response) = commit_during_long_write(Level::SEALED_RECORDS, false);
    returned(response);
    assert_eq!(shard.current("order"), None);

    // A log of level 9 has this commit accepted.
    returned(commit_during_long_write(Level(9), true).1);
}

#[test]
fn refused_commit_changes_nothing() {
    let mut shard = TestShard::with_transfers();
    shard.stage_with("t", mixed_entries());
    let other = TenantId(returned(shard.run(stage("t", "other")))[0].storage_id);
    shard.put("written", "after the stage");
    let before = shard.view();
    let cases = [
        (name("t", "acme"), STAGED, existing("uid-1", false), TransferRefusal::NotEmpty),
        (name("t", "acme"), STAGED, existing("uid-2", true), TransferRefusal::TargetChanged),
        (name("t", "acme"), STAGED, missing(), TransferRefusal::TargetChanged),
        (name("t", "other"), other, existing("uid-1", true), TransferRefusal::TargetChanged),
        (name("t", "acme"), other, existing("uid-1", true), TransferRefusal::NotStaged),
        (name("u", "acme"), STAGED, existing("uid-1", true), TransferRefusal::NotStaged),
        (name("t", "acme"), ACME, existing("uid-1", true), TransferRefusal::NotStaged),
    ];
    for (name, storage_id, target, refusal) in cases {
        assert_eq!(shard.run(commit(name, storage_id, 100, target)), denied(refusal));
        assert_eq!(
            (shard.view().digest(), shard.view().revision()),
            (before.digest(), before.revision())
        );
    }
}

#[test]
fn committed_transfer_is_never_applied_again() {
    let mut shard = TestShard::with_transfers();
    shard.restore("t", []);
    let committed = shard.view().transfers("t", None);
    assert_eq!((committed[0].storage_id, committed[0].committed), (STAGED.0, Some(SUMMARY)));
    accepted(&shard.run(put_to(STAGED, new_put("later", "v"))));
    let again = || commit(name("t", "acme"), STAGED, 100, existing("uid-1", true));
    for command in [stage("t", "acme"), again(), drop_transfers("t", None)] {
        assert_eq!(returned(shard.run(command)), committed);
    }
    assert!(shard.current("later").is_some());

    shard.run(delete_tenant("acme", "uid-1"));
    let mut shard = shard.reopen();
    assert_eq!(returned(shard.run(stage("t", "acme"))), committed);
    assert_eq!(shard.view().tenants(), []);
}

#[test]
fn oldest_commit_is_forgotten_at_the_limit() {
    let mut shard = TestShard::with_transfers();
    shard.restore("oldest", []);
    shard.restore("second", []);
    let mut batch = shard.new_batch();
    let filler = batch.tables.transfers.committed.values().last().unwrap().as_ref().clone();
    for _ in 0..MAX_COMMITTED - 1 {
        let revision = batch.next_revision();
        batch.remember_commit(revision, filler.clone());
    }
    assert_eq!(batch.tables.transfers.committed.len(), MAX_COMMITTED);
    assert_eq!(batch.tables.transfers.select("oldest", None), []);
    let rows = batch.rows.range(Keyspace::Tenants, KeyRange::ALL).map(Result::unwrap);
    assert_eq!(rows.filter(|(key, _)| key[0] == b't').count(), MAX_COMMITTED);
}

#[test]
fn write_admitted_before_a_commit_is_refused_as_retryable() {
    let mut shard = TestShard::with_transfers();
    shard.restore("t", []);
    shard.restore("u", []);
    for tenant in [ACME, STAGED] {
        let prefix = String::new();
        for command in [put_to(tenant, new_put("k", "v")), Command::delete_range(tenant, prefix)] {
            assert_eq!(shard.run(command), refused(Refusal::TenantRestored));
        }
    }
    assert_eq!(shard.data_rows(), 0);
}

#[test]
fn accounts_survive_a_restore_and_end_with_the_tenant() {
    let mut shard = TestShard::with_transfers();
    let changes = [create_token(1, LATER), create_user("ada", 2), login("ada", 3, START, LATER)];
    shard.run_all(changes.map(|change| account::command(ACME, Proof::None, change)));
    shard.restore("t", []);
    let view = shard.view();
    assert!(view.credential(ACME, &CredentialId::Token(1), &hash(1)).unwrap().is_some());
    assert!(view.credential(ACME, &session_id("ada", 3), &hash(3)).unwrap().is_some());
    assert_eq!(view.revocations(ACME), 0);
    let entry = view.audit(ACME, None, 1).unwrap().remove(0);
    assert_eq!((entry.action.as_str(), entry.target.as_str()), ("tenant.restore", "transfer:t"));

    // This revocation was admitted before the commit.
    let revoke = account::command(ACME, Proof::Declared { revision: 1 }, AccountChange::DeleteToken { id: 1 });
    assert!(matches!(shard.run(revoke), Response::Account(_)));
    assert!(!shard.view().has_token(ACME, 1).unwrap());

    shard.run(delete_tenant("acme", "uid-1"));
    assert_eq!(shard.view().rows(Keyspace::Accounts).count(), 0);
    assert_eq!(shard.view().revocations(ACME), u64::MAX);
}

#[test]
fn missing_tenant_keeps_its_users_only_for_its_first_owner() {
    for uid in ["new-uid", "lost-uid"] {
        let mut shard = TestShard::with_transfers();
        shard.run(delete_tenant("acme", "uid-1"));
        shard.stage_with("t", mixed_entries());
        returned(shard.run(commit(name("t", "acme"), STAGED, 100, missing())));
        let tenant = shard.view().tenant("acme").unwrap();
        assert_eq!((tenant.state, tenant.permanent_id()), (TenantState::Released, STAGED));
        for generation in [1, 2] {
            assert!(
                !tenant
                    .config
                    .accepts_token(tenant.credential_issued_at, generation, START / 1_000 - 1)
            );
        }
        // A second restore before the adoption must not lose the users.
        let storage_id = shard.stage_with("u", mixed_entries());
        returned(shard.run(commit(name("u", "acme"), storage_id, 100, existing("lost-uid", true))));

        let owner = "other/acme".to_owned();
        let other_owner = TenantConfig {
            owner,
            ..config("other-owner", TenantLimits::default())
        };
        let response = shard.run(put_config("acme", other_owner));
        assert!(
            matches!(response, Response::Refused(Refusal::TenantNameTaken { .. })),
            "{response:?}"
        );
        let adopted = shard.run(put_config("acme", config(uid, TenantLimits::default())));
        let status = adopted.tenant_report().unwrap();
        assert_eq!((status.state, status.id, status.usage.keys), (TenantState::Active, STAGED.0, 4));
        assert!(shard.view().user(STAGED, "ada").unwrap().is_some());

        shard.run(release_tenant("acme", uid));
        shard.run(put_config("acme", config("third-uid", TenantLimits::default())));
        assert_eq!(shard.view().users(STAGED, None, 1).unwrap(), []);
    }
}

#[test]
fn existing_tenant_keeps_its_weight_and_a_new_one_gets_the_copied_weight() {
    let mut shard = TestShard::with_transfers();
    shard.run(put_weight(Weight::new(7).unwrap()));
    shard.restore("t", []);
    let other = TenantId(returned(shard.run(stage("u", "other")))[0].storage_id);
    let Target::Missing(mut settings) = missing() else { panic!() };
    settings.weight = Weight::MAX;
    returned(shard.run(commit(name("u", "other"), other, 100, Target::Missing(settings))));
    let view = shard.view();
    let copied = |tenant: &str| view.tenant_settings(&view.tenant(tenant).unwrap()).unwrap().weight.get();
    assert_eq!((copied("acme"), copied("other")), (7, 100));
}
