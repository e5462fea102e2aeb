//! Tests of accounts across repeated commands, snapshots, and the release, adoption and deletion of their tenant.

use kvfleet_api::tenant::Access;

use super::*;
use crate::state::tests::snapshot::{empty_target, frames, receive_into};

/// Creates a shard in which `acme` and a second tenant each have a token and a session.
fn two_tenants() -> TestShard {
    let mut shard = TestShard::with_accounts();
    shard.run(put_tenant("other", TenantLimits::default()));
    for tenant in [ACME, TenantId(2)] {
        let changes = [create_user("ada", 1), login("ada", 10, START, LATER), create_token(1, LATER)];
        shard.run_all(changes.map(|change| command(tenant, Proof::None, change)));
    }
    shard
}

#[test]
fn repeated_command_has_no_further_effect() {
    let mut shard = TestShard::with_accounts();
    let changes = [
        create_token(1, LATER),
        create_user("ada", 2),
        login("ada", 10, START, LATER),
        refresh("ada", 10, 10, 11, START),
    ];
    for change in changes {
        let first = (shard.change(change.clone()), shard.view().digest());
        assert_eq!((shard.change(change), shard.view().digest()), first);
    }
}

#[test]
fn read_only_tenant_accepts_changes_and_a_released_one_does_not() {
    let mut shard = two_tenants();
    shard.run(put_tenant("acme", limits(|limits| limits.access = Access::ReadOnly)));
    shard.change_all([create_token(2, LATER)]);
    shard.run(release_tenant("acme", "uid-1"));
    for tenant in [ACME, TenantId(9)] {
        let response = shard.run(command(tenant, Proof::None, create_token(3, LATER)));
        assert_eq!(response, denied(AccountRefusal::CredentialRevoked));
    }
    shard.run(put_tenant("acme", TenantLimits::default()));
    assert!(shard.accepts_token(2), "the same Tenant object keeps its accounts");
}

#[test]
fn adoption_removes_all_accounts_and_keeps_the_records() {
    let mut shard = two_tenants();
    shard.put("k", "v");
    shard.run(release_tenant("acme", "uid-1"));
    shard.run(put_config("acme", config("uid-2", TenantLimits::default())));
    assert!(!shard.accepts_token(1) && !shard.accepts_access(10, 10));
    assert_eq!(shard.view().user(ACME, "ada").unwrap(), None);
    assert_eq!((shard.trail().len(), shard.revocations()), (0, shard.view().revision()));
    assert_eq!(shard.value("k").as_deref(), Some("v"));
    assert!(shard.view().has_token(TenantId(2), 1).unwrap());
    shard.change_all([create_user("ada", 2)]);
    shard.view().scrub().unwrap();
}

#[test]
fn deletion_removes_all_account_rows_of_that_tenant() {
    let mut shard = two_tenants();
    let rows = shard.account_rows();
    shard.run(delete_tenant("acme", "uid-1"));
    assert_eq!((shard.account_rows(), shard.revocations()), (rows / 2, u64::MAX));
    assert!(!shard.accepts_token(1) && shard.view().has_session(TenantId(2), "ada", 10).unwrap());
    shard.run(delete_tenant("other", "uid-1"));
    assert_eq!((shard.account_rows(), shard.view().sweep_accounts_due(u64::MAX)), (0, None));
    shard.view().scrub().unwrap();
}

#[test]
fn snapshot_carries_accounts_and_revocations() {
    let mut shard = two_tenants();
    shard.change_all([create_token(2, LATER), AccountChange::DeleteToken { id: 2 }]);
    let (mut target, stores) = empty_target();
    let received = receive_into(&frames(&shard.view()), ORIGIN, || stores.create_next()).unwrap();
    target.machine.replace(received.set(), received.header.applied).unwrap();
    received.mark_installed();
    assert!(target.accepts_token(1) && target.accepts_access(10, 10) && !target.accepts_token(2));
    assert_eq!((target.revocations(), target.trail()), (10, shard.trail()));
    assert_eq!(target.view().sweep_accounts_due(LATER + MINUTE), Some(ACME));
}

#[test]
fn scrub_detects_a_missing_account_row() {
    let key = crate::state::accounts::keys::token(ACME, 1);
    let shard = two_tenants().with_damaged_row(Keyspace::Accounts, key, None);
    assert!(matches!(shard.view().scrub(), Err(StoreError::DigestMismatch { .. })));
}

/// Records the tenants whose subscribers are woken.
struct WakeSink(std::sync::mpsc::Sender<TenantId>);

impl ChangeSink for WakeSink {
    fn wake_subscribers(&mut self, tenant: TenantId) {
        self.0.send(tenant).unwrap();
    }
    fn prepare(&mut self, _: ChangeBatch) {}
    fn publish(&mut self) {}
    fn reset(&mut self, _: u64, _: u64) {}
    fn flusher(&self) -> Box<dyn FnOnce() + Send> {
        Box::new(|| ())
    }
}

#[test]
fn feeds_are_woken_when_their_access_may_have_ended() {
    let mut shard = two_tenants();
    let (sender, woken) = std::sync::mpsc::channel();
    shard.machine.set_change_sink(Box::new(WakeSink(sender)));
    for (command, expected) in [
        (command(ACME, Proof::None, create_token(2, LATER)), None),
        (command(ACME, Proof::None, logout("ada", 10)), Some(ACME)),
        (put_tenant("acme", limits(|limits| limits.access = Access::Suspended)), Some(ACME)),
        (delete_tenant("other", "uid-1"), Some(TenantId(2))),
    ] {
        shard.run(command);
        assert_eq!(Vec::from_iter(woken.try_iter()), Vec::from_iter(expected));
    }
}
