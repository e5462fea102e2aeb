//! The problems of account requests.

use kvfleet_api::{Code, access::bounds, error::Outcome};

use crate::{
    app::principal::revoked,
    auth::HasherBusy,
    limits::accounts::{ACCOUNT_RATE, ATTEMPT_INTERVAL},
    protocol::problem::Failure,
    state::accounts::AccountRefusal,
};

pub(super) fn refused(refusal: &AccountRefusal) -> Failure {
    let too_many = |kind: &str, limit: usize| {
        let detail = format!("the tenant has reached its limit of {limit} {kind}; delete some first");
        Failure::new(Code::TooManyCredentials, detail).limit(limit as u64)
    };
    match refusal {
        AccountRefusal::CredentialRevoked => revoked(),
        AccountRefusal::ConfigurationChanged => {
            Failure::new(Code::Overloaded, "the tenant's configuration keeps changing; try again").outcome(Outcome::NotApplied)
        }
        AccountRefusal::PasswordChanged => login_failed(),
        AccountRefusal::UserExists => {
            let detail = "the tenant already has a user with this name; choose another, or change that user with PATCH";
            Failure::new(Code::UserExists, detail).pointer("/username")
        }
        AccountRefusal::UserNotFound => Failure::new(
            Code::UserNotFound,
            "the tenant has no user with this name; GET its /users for the names",
        ),
        AccountRefusal::TooManyTokens => too_many("tokens", bounds::TOKENS),
        AccountRefusal::TooManyUsers => too_many("users", bounds::USERS),
    }
}

/// The one response to a wrong tenant, user or password.
pub(super) fn login_failed() -> Failure {
    Failure::new(Code::LoginFailed, "the tenant, the user name or the password is wrong")
}

pub(super) fn rate_limited() -> Failure {
    let detail = format!("this member takes {ACCOUNT_RATE} such account requests per second; send fewer, then try again");
    Failure::new(Code::RateLimited, detail).limit(ACCOUNT_RATE.into())
}

pub(super) fn too_many_attempts() -> Failure {
    let seconds = ATTEMPT_INTERVAL.as_secs();
    let detail = format!("after several wrong passwords, this user gets one attempt every {seconds} s; wait, then try again");
    Failure::new(Code::RateLimited, detail)
}

pub(super) fn no_token_key() -> Failure {
    let detail = "this member has no token.key yet. The operator adds it; without Kubernetes, run `kvnode certs` on the TLS directory \
                  and give every member the same token.key";
    Failure::new(Code::NotYetSupported, detail).outcome(Outcome::NotApplied)
}

pub(super) fn no_randomness() -> Failure {
    Failure::new(Code::Internal, "the operating system provided no randomness; try another member").outcome(Outcome::NotApplied)
}

impl From<HasherBusy> for Failure {
    fn from(_: HasherBusy) -> Self {
        Failure::new(Code::Overloaded, "this member has too many passwords to check; try again").outcome(Outcome::NotApplied)
    }
}
