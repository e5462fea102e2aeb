//! Tests of the audit trail.

use kvfleet_api::{
    access::{self as api, Grant, Holder},
    tenant::TenantRequest,
};

use super::*;
use crate::state::accounts::AuditEntry;

fn put_access(config: TenantConfig, own_token: bool, grants: &[(&str, &str)]) -> Command {
    let grant = |(name, prefix): &(&str, &str)| Grant::new(*name, Holder::Token, api::Permissions::rules([api::Rule::read(*prefix)]));
    let mut access = api::TenantAccess::new(grants.iter().map(grant).collect());
    access.own_token = own_token;
    Command::put_tenant("acme".to_owned(), TenantRequest { access, ..config.into() })
}

#[test]
fn entries_name_the_change_and_are_paged_newest_first() {
    let mut shard = TestShard::with_session();
    let id = 0x0123_4567_089a_4cde_8f01_0345_6789_abcd;
    shard.change_all([
        create_token(id, LATER),
        logout("ada", 10),
        AccountChange::DeleteToken { id },
        create_token(1, LATER),
        AccountChange::DeleteAllTokens,
        update_user("ada", None, Some("second"), None),
        delete_user("ada"),
    ]);
    let expected = [
        "user.delete user:ada",
        "user.update user:ada",
        "token.revoke-all tokens",
        "token.create token:00000000-0000-0000-0000-000000000001",
        "token.revoke token:01234567-089a-4cde-8f01-03456789abcd",
        "session.logout user:ada",
        "token.create token:01234567-089a-4cde-8f01-03456789abcd",
        "session.login user:ada",
        "user.create user:ada",
    ];
    assert_eq!(shard.trail(), expected);
    let page = |before, limit| shard.view().audit(ACME, Some(before), limit).unwrap();
    assert_eq!(page(6, 3).iter().map(|entry| entry.revision).collect::<Vec<_>>(), [5, 4, 3]);
    let first = AuditEntry {
        revision: 2,
        time_ms: START,
        actor: "grant:ops".to_owned(),
        action: "user.create".to_owned(),
        target: "user:ada".to_owned(),
        trace_id: "trace".to_owned(),
    };
    assert_eq!((page(3, 9), page(2, 9)), (vec![first], Vec::new()));
}

#[test]
fn logins_and_changes_are_limited_separately() {
    let mut shard = TestShard::with_session();
    shard.change_all((100..1_200).map(|session| login("ada", session, START, LATER)));
    let trail = shard.trail();
    assert_eq!((trail.len(), trail[1_000].as_str()), (1_001, "user.create user:ada"));
    shard.change_all((0..1_000).map(|_| update_user("ada", None, None, None)));
    let revisions = shard
        .view()
        .audit(ACME, None, usize::MAX)
        .unwrap()
        .into_iter()
        .map(|entry| entry.revision);
    assert!(revisions.eq((104..=2_103).rev()));
    assert_eq!(shard.account_rows(), 2_002, "the entries, the user and the summary");
}

#[test]
fn changes_of_grants_and_limits_are_audited_with_one_revision_each() {
    let mut shard = TestShard::with_accounts();
    let mut config = config("uid-1", TenantLimits::default());
    shard.run(put_access(config.clone(), true, &[("a", ""), ("b", ""), ("c", "")]));
    config.generation = 2;
    config.credential_generation = 2;
    shard.run(put_access(config.clone(), true, &[("c", ""), ("b", ""), ("a", "")]));
    assert_eq!(shard.trail().len(), 3, "generations and the order of grants are not audited");
    config.limits.quota_keys = 7;
    shard.run(put_access(config.clone(), false, &[("a", ""), ("b", "x/"), ("d", "")]));
    let expected = [
        "grant.create grant:d",
        "grant.update grant:b",
        "grant.delete grant:c",
        "token.revoke tenant",
        "limits.update limits",
    ];
    assert_eq!(shard.trail()[..5], expected);
    let entries = shard.view().audit(ACME, None, 5).unwrap();
    assert!(entries.iter().map(|entry| entry.revision).eq((6..=10).rev()));
    assert!(entries.iter().all(|entry| entry.actor == "operator"));
    shard.run(put_access(config, false, &[("a", ""), ("b", "x/"), ("d", "")]));
    assert_eq!(shard.view().revision(), 10, "an identical configuration changes nothing");
}

/// A log of level 4 must replay to the same rows.
#[test]
fn no_account_row_is_written_below_the_access_level() {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    raise_to(&mut shard, Level(4));
    shard.run(put_tenant("acme", limits(|limits| limits.quota_keys = 7)));
    shard.run(release_tenant("acme", "uid-1"));
    shard.run(put_config("acme", config("uid-2", TenantLimits::default())));
    assert_eq!((shard.account_rows(), shard.view().revision()), (0, 4));
}
