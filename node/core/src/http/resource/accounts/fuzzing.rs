//! Fuzz target for the bodies of account requests (`crate::fuzzing`).

use kvfleet_api::access::Permissions;

use super::bodies;

pub(crate) const PARSERS: &[(&str, fn(&[u8]))] = &[("account-body", account_body)];

/// Checks that every accepted body has valid permissions, and that a rejected one is a client error.
fn account_body(bytes: &[u8]) {
    for parsed in [
        bodies::token(bytes).map(|request| Some(request.permissions)),
        bodies::registration(bytes).map(|(_, _, permissions)| Some(permissions)),
        bodies::user_change(bytes).map(|change| change.permissions),
        bodies::login(bytes).map(|_| None),
    ] {
        match parsed {
            Ok(permissions) => assert!(permissions.is_none_or(|permissions| Permissions::from(&permissions).validate().is_ok())),
            Err(failure) => assert_eq!(failure.0.status, 400),
        }
    }
}
