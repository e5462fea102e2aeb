//! Golden tests for the commands, responses and rows of feature level 6.

use kvfleet_api::backup::Transfer;

use super::*;
use crate::state::{
    accounts::{AccountChange, samples::create_user},
    transfers::{NewTenant, Target, TransferCommand, TransferRefusal, samples::*},
};

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let AccountChange::CreateUser(user) = create_user("ada", 2) else {
        panic!()
    };
    let missing = Target::Missing(Box::new(NewTenant {
        config: full_config(),
        access: Default::default(),
        users: vec![user],
        weight: Weight::DEFAULT,
    }));
    let entries = [
        record("a", "v", 5),
        record("b", &"v".repeat(MAX_INLINE_BYTES + 1), 6),
        list("c", vec!["x".to_owned(), String::new()], 7),
        tombstone("d", TIME, 8),
    ];
    vec![
        ("stage", stage("t", "acme")),
        ("load", load(TenantId(1), entries)),
        ("commit missing", commit(name("t", "acme"), TenantId(1), 9, missing)),
        ("stage", stage("u", "acme")),
        ("commit existing", commit(name("u", "acme"), TenantId(2), 9, existing("u", true))),
        ("stage", stage("v", "acme")),
        ("load", load(TenantId(3), [record("a", "v", 5)])),
        ("drop transfers", drop_transfers("w", Some("acme"))),
        ("drop idle transfers", Command::Transfer(TransferCommand::DropIdle)),
    ]
}

pub(super) fn responses() -> Vec<(&'static str, Response)> {
    let transfer = |committed| Transfer {
        id: "t".to_owned(),
        tenant: "acme".to_owned(),
        storage_id: 4,
        committed,
    };
    let transfers = vec![transfer(Some(SUMMARY)), transfer(Some(Default::default())), transfer(None)];
    let refusals = [
        TransferRefusal::NotStaged,
        TransferRefusal::NotEmpty,
        TransferRefusal::TargetChanged,
        TransferRefusal::TooManyStaged { limit: 8 },
        TransferRefusal::RevisionTooHigh,
    ];
    let mut responses = vec![
        ("transfers", Response::Transfers { transfers }),
        ("refused", refused(Refusal::TenantRestored)),
    ];
    responses.extend(refusals.map(|refusal| ("transfer refused", refused(Refusal::Transfer(refusal)))));
    responses
}

/// Pins the keys and values that apply writes, because the digest covers both.
#[test]
fn transfer_rows_are_stable() {
    let mut shard = TestShard::new();
    shard.run_all((2..=6).map(|level| Command::RaiseLevel { level: Level(level) }));
    for (name, command) in commands() {
        assert!(matches!(shard.run(command), Response::Transfers { .. }), "{name}");
    }
    let view = shard.view();
    let keyspaces = [Keyspace::Tenants, Keyspace::Records, Keyspace::Tombstones, Keyspace::Accounts];
    let rows = keyspaces.into_iter().flat_map(|keyspace| view.rows(keyspace)).map(Result::unwrap);
    assert_golden("transfers.txt", rows.flat_map(|(key, value)| [("key", key), ("value", value)]));
}
