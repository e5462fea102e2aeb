//! Tests of logins, refreshes and the end of sessions.

use super::*;

fn refreshed(revision: u64, now_ms: u64, salt: u128) -> Response {
    let issued_at = now_ms / 1_000;
    Response::Account(AccountOutcome::Refreshed { revision, issued_at, salt })
}

const ENDED: Response = Response::Account(AccountOutcome::SessionEnded);

#[test]
fn only_the_access_token_has_the_users_permissions() {
    let shard = TestShard::with_session();
    let credential = |session, hash| shard.view().credential(ACME, &session_id("ada", session), &hash).unwrap();
    assert_eq!(credential(10, pair(10, START).access), Some(reader("u/")));
    assert_eq!(credential(10, pair(10, START).refresh), None);
    assert_eq!(credential(11, pair(10, START).access), None);
}

#[test]
fn eleventh_login_ends_the_oldest_session() {
    let mut shard = TestShard::with_session();
    shard.change_all((1..10).map(|session| login("ada", session, START, LATER)));
    assert_eq!((shard.accepts_access(10, 10), shard.revocations()), (true, 0));
    assert_eq!(shard.change(login("ada", 11, START, LATER)), done(13));
    assert_eq!((shard.accepts_access(10, 10), shard.revocations()), (false, 13));
    assert!(shard.accepts_access(1, 1) && shard.accepts_access(11, 11));
}

#[test]
fn previous_refresh_token_is_a_retry_for_30_seconds_and_then_ends_the_session() {
    let mut shard = TestShard::with_session();
    assert_eq!(shard.change(refresh("ada", 10, 10, 11, START)), refreshed(4, START, 11));
    shard.advance(30_000);
    assert_eq!(shard.change(refresh("ada", 10, 10, 12, shard.now_ms)), refreshed(4, START, 11));
    assert_eq!([10, 11, 12].map(|number| shard.accepts_access(10, number)), [true, true, false]);
    shard.advance(1);
    assert_eq!(shard.change(refresh("ada", 10, 10, 12, shard.now_ms)), ENDED);
    assert_eq!((shard.accepts_access(10, 11), shard.revocations()), (false, 5));
    assert_eq!(shard.trail()[..2], ["session.reuse user:ada", "session.login user:ada"]);
    assert_eq!(
        shard.change(refresh("ada", 10, 11, 12, START)),
        denied(AccountRefusal::CredentialRevoked)
    );
}

#[test]
fn older_refresh_token_ends_the_session_at_once() {
    let mut shard = TestShard::with_session();
    shard.change_all([refresh("ada", 10, 10, 11, START), refresh("ada", 10, 11, 12, START)]);
    assert_eq!(shard.change(refresh("ada", 10, 10, 13, START)), ENDED);
    assert!(!shard.view().has_session(ACME, "ada", 10).unwrap());
}

#[test]
fn last_four_access_tokens_stay_valid() {
    let mut shard = TestShard::with_session();
    shard.change_all((10..14).map(|number| refresh("ada", 10, number, number + 1, START)));
    assert_eq!([10, 11, 14].map(|number| shard.accepts_access(10, number)), [false, true, true]);
    assert_eq!(shard.revocations(), 7, "the dropped token had not expired");
    shard.advance(20 * MINUTE);
    shard.change_all([refresh("ada", 10, 14, 15, shard.now_ms)]);
    assert_eq!((shard.accepts_access(10, 11), shard.revocations()), (false, 7));
}

#[test]
fn logout_ends_only_its_session() {
    let mut shard = TestShard::with_session();
    shard.change_all([login("ada", 20, START, LATER)]);
    assert_eq!(
        [shard.change(logout("ada", 10)), shard.change(logout("ada", 10))],
        [done(5), done(5)]
    );
    assert_eq!((shard.accepts_access(10, 10), shard.accepts_access(20, 20)), (false, true));
    assert_eq!(shard.revocations(), 5);
}

#[test]
fn expired_session_cannot_be_refreshed_and_is_swept() {
    let mut shard = TestShard::with_session();
    shard.change_all([login("ada", 20, START, LATER + DAY)]);
    shard.now_ms = LATER;
    assert_eq!(
        shard.change(refresh("ada", 10, 10, 11, LATER)),
        denied(AccountRefusal::CredentialRevoked)
    );
    assert_eq!(shard.view().sweep_accounts_due(LATER + MINUTE), Some(ACME));
    assert_eq!((shard.sweep_accounts(), shard.revocations()), (swept(1, false), 0));
    assert_eq!(shard.view().sweep_accounts_due(LATER + MINUTE), None);

    shard.now_ms = LATER + DAY - 1;
    shard.change_all([refresh("ada", 20, 20, 21, shard.now_ms)]);
    shard.advance(1);
    assert_eq!(shard.sweep_accounts(), swept(1, false));
    assert_eq!(shard.revocations(), 6, "the last access token had not expired");
    assert_eq!(shard.view().sweep_accounts_due(u64::MAX), None);
}
