//! Tests of creating, updating and deleting users.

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
