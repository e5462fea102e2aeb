//! Tests of the tokens that admins create.

use super::*;

#[test]
fn token_is_valid_only_with_its_hash_and_in_its_tenant() {
    let mut shard = TestShard::with_accounts();
    assert_eq!(shard.change(create_token(7, LATER)), done(2));
    shard.run(put_tenant("other", TenantLimits::default()));
    let view = shard.view();
    let id = CredentialId::Token(7);
    assert_eq!(view.credential(ACME, &id, &hash(7)).unwrap(), Some(reader("t/")));
    assert_eq!(view.credential(ACME, &id, &hash(8)).unwrap(), None);
    assert_eq!(view.credential(TenantId(2), &id, &hash(7)).unwrap(), None);
    assert!(view.has_token(ACME, 7).unwrap() && !view.has_token(ACME, 8).unwrap());
    assert_eq!((shard.revocations(), shard.usage()), (0, (0, 0)));
}

#[test]
fn revocation_invalidates_the_token_and_cached_credentials() {
    let mut shard = TestShard::with_session();
    shard.change_all([1, 2, 3].map(|id| create_token(id, LATER)));
    assert_eq!(shard.change(AccountChange::DeleteToken { id: 1 }), done(7));
    assert_eq!(
        (shard.accepts_token(1), shard.accepts_token(2), shard.revocations()),
        (false, true, 7)
    );
    assert_eq!(shard.change(AccountChange::DeleteToken { id: 1 }), done(7), "it is absent");
    assert_eq!(shard.change(AccountChange::DeleteAllTokens), done(8));
    assert_eq!(
        (shard.accepts_token(2), shard.accepts_token(3), shard.revocations()),
        (false, false, 8)
    );
    assert_eq!(shard.change(AccountChange::DeleteAllTokens), done(8), "there are none");
    assert!(shard.accepts_access(10, 10), "sessions stay");
    assert_eq!(shard.reopen().revocations(), 8);
}

#[test]
fn listing_is_ordered_by_id_and_omits_expired_tokens() {
    let mut shard = TestShard::with_accounts();
    shard.change_all([u128::MAX, 0, 5].map(|id| create_token(id, LATER)));
    shard.change(create_token(3, START + MINUTE));
    let ids = |after, limit, now_ms| -> Vec<_> {
        let tokens = shard.view().tokens(ACME, after, limit, now_ms).unwrap();
        tokens.iter().map(|token| token.id).collect()
    };
    assert_eq!(ids(None, 9, START), [0, 3, 5, u128::MAX]);
    assert_eq!(ids(None, 2, START + MINUTE), [0, 5]);
    assert_eq!(ids(Some(5), 9, START), [u128::MAX]);
    assert!(ids(Some(u128::MAX), 9, START).is_empty());
}

#[test]
fn limit_counts_only_unexpired_tokens() {
    let mut shard = TestShard::with_accounts();
    shard.change_all((0..1_000).map(|id| create_token(id, if id == 500 { START + MINUTE } else { LATER })));
    let digest = shard.view().digest();
    assert_eq!(shard.change(create_token(2_000, LATER)), denied(AccountRefusal::TooManyTokens));
    assert_eq!(shard.view().digest(), digest);
    shard.advance(MINUTE);
    assert_eq!(shard.change(create_token(2_000, LATER)), done(1_002));
    assert_eq!(shard.change(create_token(2_001, LATER)), denied(AccountRefusal::TooManyTokens));
    shard.change(AccountChange::DeleteToken { id: 0 });
    assert_eq!(shard.change(create_token(2_001, LATER)), done(1_004));
}

#[test]
fn expired_tokens_are_swept_in_steps_without_a_revision() {
    let mut shard = TestShard::with_accounts();
    shard.change_all((0..300).map(|id| create_token(id, START + MINUTE)));
    shard.change(create_token(300, LATER));
    assert_eq!(shard.sweep_accounts(), swept(0, false));
    let mut shard = shard.reopen();
    assert_eq!(shard.view().sweep_accounts_due(START + 2 * MINUTE - 1), None);
    assert_eq!(shard.view().sweep_accounts_due(START + 2 * MINUTE), Some(ACME));
    shard.advance(2 * MINUTE);
    assert_eq!(
        [shard.sweep_accounts(), shard.sweep_accounts()],
        [swept(250, true), swept(50, false)]
    );
    assert_eq!((shard.accepts_token(299), shard.accepts_token(300)), (false, true));
    assert_eq!((shard.view().revision(), shard.revocations()), (302, 0));
    assert_eq!(shard.view().sweep_accounts_due(LATER), None);
}

#[test]
fn actor_revoked_before_apply_changes_nothing() {
    let mut shard = TestShard::with_session();
    shard.change_all([create_token(1, LATER), create_token(2, START + MINUTE)]);
    let issued = [CredentialId::Token(1), CredentialId::Token(2), session_id("ada", 10)].map(Proof::Issued);
    let declared = Proof::Declared { revision: 1 };
    for (id, proof) in (100..).zip(issued.iter().chain([&declared])) {
        shard.run(command(ACME, proof.clone(), create_token(id, LATER)));
        assert!(shard.accepts_token(id), "{proof:?}");
    }
    shard.advance(MINUTE);
    shard.change_all([AccountChange::DeleteToken { id: 1 }, logout("ada", 10)]);
    shard.run(put_tenant("acme", limits(|limits| limits.quota_keys = 7)));
    let digest = shard.view().digest();
    for proof in issued {
        let response = shard.run(command(ACME, proof, create_token(200, LATER)));
        assert_eq!(response, denied(AccountRefusal::CredentialRevoked));
    }
    let response = shard.run(command(ACME, declared, create_token(200, LATER)));
    assert_eq!(response, denied(AccountRefusal::ConfigurationChanged));
    assert_eq!(shard.view().digest(), digest);
}
