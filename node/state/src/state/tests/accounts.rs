//! Tests of tokens, users, sessions and the audit trail.

mod audit;
mod lifecycle;
mod model;
mod tokens;
mod users;

use super::*;
use crate::state::accounts::{AccountChange, AccountOutcome, AccountRefusal, CredentialId, Proof, samples::*};

const MINUTE: u64 = 60_000;
const DAY: u64 = 24 * 60 * MINUTE;
const LATER: u64 = START + 30 * DAY;

fn raise_to(shard: &mut TestShard, level: Level) {
    shard.run_all((2..=level.0).map(|level| Command::RaiseLevel { level: Level(level) }));
}

fn denied(refusal: AccountRefusal) -> Response {
    refused(Refusal::Account(refusal))
}

fn done(revision: u64) -> Response {
    Response::Account(AccountOutcome::Done { revision })
}

impl TestShard {
    /// Creates a shard that supports accounts, with the tenant `acme` at revision 1.
    fn with_accounts() -> Self {
        let mut shard = TestShard::new();
        raise_to(&mut shard, Level(5));
        shard.run(put_tenant("acme", TenantLimits::default()));
        shard
    }

    /// Adds the user `ada` and her session 10 to [`TestShard::with_accounts`], at revision 3.
    fn with_session() -> Self {
        let mut shard = TestShard::with_accounts();
        shard.change_all([create_user("ada", 1), login("ada", 10, START, LATER)]);
        shard
    }

    fn change(&mut self, change: AccountChange) -> Response {
        self.run(command(ACME, Proof::None, change))
    }

    /// Applies changes that must all be accepted.
    fn change_all(&mut self, changes: impl IntoIterator<Item = AccountChange>) {
        for response in self.run_all(changes.into_iter().map(|change| command(ACME, Proof::None, change))) {
            assert!(matches!(response, Response::Account(_)), "{response:?}");
        }
    }

    fn accepts_token(&self, id: u128) -> bool {
        self.view().credential(ACME, &CredentialId::Token(id), &hash(id)).unwrap().is_some()
    }

    /// Whether the access token of the pair `number` is valid for a session of `ada`.
    fn accepts_access(&self, session: u128, number: u128) -> bool {
        let found = self.view().credential(ACME, &session_id("ada", session), &hash(number));
        found.unwrap().is_some()
    }

    fn revocations(&self) -> u64 {
        self.view().revocations(ACME)
    }

    /// Returns the action and target of each audit entry, newest first.
    fn trail(&self) -> Vec<String> {
        let entries = self.view().audit(ACME, None, usize::MAX).unwrap();
        entries.iter().map(|entry| format!("{} {}", entry.action, entry.target)).collect()
    }

    fn account_rows(&self) -> usize {
        self.view().rows(Keyspace::Accounts).count()
    }

    fn sweep_accounts(&mut self) -> Response {
        self.run(Command::SweepAccounts { tenant: ACME })
    }
}
