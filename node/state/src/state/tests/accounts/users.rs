//! Tests of users and their sessions.

use super::*;

#[test]
fn names_are_unique_and_users_are_limited() {
    let mut shard = TestShard::with_accounts();
    shard.change_all((0..500).map(|id| create_user(&format!("u{id:03}"), id)));
    assert_eq!(shard.change(create_user("u007", 900)), denied(AccountRefusal::UserExists));
    assert_eq!(shard.change(create_user("ada", 900)), denied(AccountRefusal::TooManyUsers));
    shard.change_all([delete_user("u001"), create_user("ada", 900)]);
    let names = |after, limit| -> Vec<_> {
        let users = shard.view().users(ACME, after, limit).unwrap();
        users.into_iter().map(|user| user.name).collect()
    };
    assert_eq!(names(None, 3), ["ada", "u000", "u002"]);
    assert_eq!(names(Some("u498"), 3), ["u499"]);
}

#[test]
fn update_ends_the_sessions_and_keeps_the_other_fields() {
    let mut shard = TestShard::with_session();
    let updated = AccountOutcome::UserUpdated {
        revision: 4,
        id: 1,
        permissions: reader("v/"),
        created_at_ms: 1,
    };
    assert_eq!(
        shard.change(update_user("ada", None, None, Some(reader("v/")))),
        Response::Account(updated)
    );
    assert_eq!((shard.accepts_access(10, 10), shard.revocations()), (false, 4));
    shard.change_all([
        login("ada", 11, START, LATER),
        update_user("ada", Some("first"), Some("second"), None),
    ]);
    let user = shard.view().user(ACME, "ada").unwrap().unwrap();
    assert_eq!((user.password, user.permissions), (password("second"), reader("v/")));
    assert!(!shard.accepts_access(11, 11));
    assert_eq!(
        shard.change(update_user("bob", None, None, None)),
        denied(AccountRefusal::UserNotFound)
    );
}

#[test]
fn password_replaced_before_apply_is_refused() {
    let mut shard = TestShard::with_session();
    shard.change_all([update_user("ada", None, Some("second"), None)]);
    let stale = [
        login("ada", 11, START, LATER),
        login("bob", 11, START, LATER),
        update_user("ada", Some("first"), Some("third"), None),
    ];
    for change in stale {
        assert_eq!(shard.change(change), denied(AccountRefusal::PasswordChanged));
    }
}

#[test]
fn sessions_of_a_deleted_user_do_not_return_with_the_name() {
    let mut shard = TestShard::with_session();
    assert_eq!(
        [shard.change(delete_user("ada")), shard.change(delete_user("ada"))],
        [done(4), done(4)]
    );
    shard.change_all([create_user("ada", 2)]);
    assert_eq!((shard.accepts_access(10, 10), shard.revocations()), (false, 4));
}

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
