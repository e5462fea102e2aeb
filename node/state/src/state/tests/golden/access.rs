//! Golden tests for the commands, responses and rows of feature level 5.

use super::*;
use crate::state::{
    access::{Grant, Holder, Permissions, Rule, Scope, TenantAccess},
    accounts::{AccountOutcome, AccountRefusal, CredentialId, Proof, samples::*},
};

fn full_access() -> Box<TenantAccess> {
    let text = str::to_owned;
    let scopes = vec![Scope::Read, Scope::Write];
    let prefix = text("p/");
    let grant = |name, holder, admin: bool, expires_at| Grant {
        name: text(name),
        holder,
        permissions: Permissions {
            admin,
            rules: Vec::from_iter((!admin).then(|| Rule {
                scopes: scopes.clone(),
                prefix: prefix.clone(),
            })),
        },
        expires_at,
        revision: 6,
    };
    let service_account = Holder::ServiceAccount {
        namespace: text("n"),
        name: text("s"),
    };
    let oidc = Holder::Oidc {
        issuer: text("i"),
        claim: text("c"),
        value: text("v"),
    };
    Box::new(TenantAccess {
        own_token_revoked: true,
        own_token_since: Some(7),
        grants: vec![
            grant("a", Holder::Token, true, Some(8)),
            grant("b", service_account, false, None),
            grant("c", oidc, false, None),
        ],
    })
}

fn put_access() -> Command {
    Command::PutTenantAccess {
        name: "acme".to_owned(),
        config: full_config(),
        access: full_access(),
        weight: Weight::DEFAULT,
        options: Default::default(),
    }
}

pub(super) fn commands() -> Vec<(&'static str, Command)> {
    let proofs = [
        Proof::None,
        Proof::Declared { revision: 5 },
        Proof::Issued(CredentialId::Token(6)),
        Proof::Issued(session_id("ada", 7)),
    ];
    let changes = every_change(TIME).into_iter().zip(proofs.into_iter().cycle());
    let accounts = changes.map(|((name, change), proof)| (name, command(ACME, proof, change)));
    let others = [
        ("put tenant access", put_access()),
        ("sweep accounts", Command::SweepAccounts { tenant: ACME }),
    ];
    others.into_iter().chain(accounts).collect()
}

pub(super) fn responses(status: Box<TenantStatus>) -> Vec<(&'static str, Response)> {
    let outcomes = [
        AccountOutcome::Done { revision: 1 },
        AccountOutcome::UserUpdated {
            revision: 2,
            id: 3,
            permissions: reader("p/"),
            created_at_ms: TIME,
        },
        AccountOutcome::Refreshed {
            revision: 4,
            issued_at: 5,
            salt: 6,
        },
        AccountOutcome::SessionEnded,
    ];
    let refusals = [
        AccountRefusal::CredentialRevoked,
        AccountRefusal::ConfigurationChanged,
        AccountRefusal::PasswordChanged,
        AccountRefusal::UserExists,
        AccountRefusal::UserNotFound,
        AccountRefusal::TooManyTokens,
        AccountRefusal::TooManyUsers,
    ];
    let access = full_access();
    let weight = Weight::DEFAULT;
    let mut responses = vec![(
        "tenant with access",
        Response::TenantWithAccess {
            status,
            access,
            weight,
            options: Default::default(),
            origin: None,
            departure: None,
        },
    )];
    responses.extend(outcomes.map(|outcome| ("account", Response::Account(outcome))));
    responses.extend(refusals.map(|refusal| ("account refused", refused(Refusal::Account(refusal)))));
    responses
}

/// Pins the keys and values that apply writes, because the digest covers both.
#[test]
fn account_rows_are_stable() {
    let mut shard = TestShard::new();
    shard.run_all((2..=5).map(|level| Command::RaiseLevel { level: Level(level) }));
    shard.run(put_access());
    let changes = [
        create_token(1, TIME),
        create_user("ada", 2),
        login("ada", 3, START, TIME),
        refresh("ada", 3, 3, 4, START),
        login("ada", 5, START, TIME),
        logout("ada", 5),
    ];
    shard.run_all(changes.map(|change| command(ACME, Proof::None, change)));
    let view = shard.view();
    let rows = view
        .rows(Keyspace::Tenants)
        .chain(view.rows(Keyspace::Accounts))
        .map(Result::unwrap);
    assert_golden("accounts.txt", rows.flat_map(|(key, value)| [("key", key), ("value", value)]));
}

#[test]
fn password_encoding_is_stable() {
    use kvfleet_api::{access as api, tenant::TenantRequest};
    let grant = api::Grant::new("a", api::Holder::Password(api::PasswordHmac([7; 32])), api::Permissions::admin());
    let access = api::TenantAccess::new(vec![grant]);
    let command = Command::put_tenant(
        "acme".to_owned(),
        TenantRequest {
            access,
            ..full_config().into()
        },
    );
    let proposal = Proposal { time_ms: TIME, command };
    assert_golden("passwords.txt", [("put tenant with a password", proposal.encode())].into_iter());
    assert_eq!(Proposal::decode(&proposal.encode()).unwrap(), proposal);
}
