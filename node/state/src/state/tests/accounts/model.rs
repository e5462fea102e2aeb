//! Runs random account commands against the state machine and a model, and replays them in one call on a second machine. The seed is
//! printed, and `KVFLEET_SEED` replays it.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;

use super::*;

const USERS: [&str; 2] = ["ada", "bob"];
const SESSION_MS: u64 = 30 * MINUTE;

struct Session {
    id: u128,
    expires_ms: u64,
    /// The numbers of all pairs, oldest first.
    pairs: Vec<u128>,
    refreshed_ms: u64,
}

#[derive(Default)]
struct Model {
    /// The expiry of each token.
    tokens: BTreeMap<u128, u64>,
    users: BTreeMap<&'static str, Vec<Session>>,
    audited: usize,
    /// Every credential that was offered to the state machine: its row, its number and its own expiry.
    offered: Vec<(CredentialId, u128, u64)>,
    adoptions: u32,
}

impl Model {
    fn valid(&self) -> BTreeSet<u128> {
        let access = self.users.values().flatten().flat_map(|session| session.pairs.iter().rev().take(4));
        self.tokens.keys().chain(access).copied().collect()
    }

    /// Applies a random step to the model, and returns its commands. `number` is unique.
    fn step(&mut self, rng: &mut Rng, number: u128, now_ms: u64) -> Vec<Command> {
        let user = USERS[rng.usize(..USERS.len())];
        let change = match rng.u32(..100) {
            0..15 => {
                let expires_ms = now_ms + rng.u64(1..SESSION_MS);
                self.tokens.insert(number, expires_ms);
                self.offered.push((CredentialId::Token(number), number, expires_ms));
                self.audited += 1;
                create_token(number, expires_ms)
            }
            15..20 => {
                let id = rng.choice(self.tokens.keys().copied().collect::<Vec<_>>()).unwrap_or(number);
                self.audited += usize::from(self.tokens.remove(&id).is_some());
                AccountChange::DeleteToken { id }
            }
            20 => {
                self.audited += usize::from(!std::mem::take(&mut self.tokens).is_empty());
                AccountChange::DeleteAllTokens
            }
            21..28 => {
                self.audited += usize::from(!self.users.contains_key(user));
                self.users.entry(user).or_default();
                create_user(user, number)
            }
            28 => {
                self.audited += usize::from(self.users.remove(user).is_some());
                delete_user(user)
            }
            29 => {
                self.audited += usize::from(self.users.get_mut(user).map(Vec::clear).is_some());
                update_user(user, None, None, Some(reader("")))
            }
            30..35 => {
                self.tokens.retain(|_, expires_ms| *expires_ms > now_ms);
                for sessions in self.users.values_mut() {
                    sessions.retain(|session| session.expires_ms > now_ms);
                }
                return vec![Command::SweepAccounts { tenant: ACME }];
            }
            35 if rng.bool() => {
                (self.tokens, self.users, self.audited) = Default::default();
                self.adoptions += 1;
                let old = format!("uid-{}", self.adoptions);
                let new = format!("uid-{}", self.adoptions + 1);
                return vec![
                    release_tenant("acme", &old),
                    put_config("acme", config(&new, TenantLimits::default())),
                ];
            }
            _ => self.session_step(rng, user, number, now_ms),
        };
        vec![command(ACME, Proof::None, change)]
    }

    fn session_step(&mut self, rng: &mut Rng, user: &'static str, number: u128, now_ms: u64) -> AccountChange {
        let mut offer = |session| self.offered.push((session_id(user, session), number, now_ms + 15 * MINUTE));
        let new_login = login(user, number, now_ms, now_ms + SESSION_MS);
        let Some(sessions) = self.users.get_mut(user) else {
            offer(number);
            return new_login;
        };
        if sessions.is_empty() || rng.u32(..3) == 0 {
            offer(number);
            sessions.push(Session {
                id: number,
                expires_ms: now_ms + SESSION_MS,
                pairs: vec![number],
                refreshed_ms: 0,
            });
            sessions.drain(..sessions.len().saturating_sub(10));
            self.audited += 1;
            return new_login;
        }
        let index = if rng.bool() { 0 } else { rng.usize(..sessions.len()) };
        let session = &mut sessions[index];
        let id = session.id;
        if rng.u32(..12) == 0 {
            sessions.remove(index);
            self.audited += 1;
            return logout(user, id);
        }
        offer(id);
        let age = if rng.u32(..5) == 0 {
            rng.usize(..session.pairs.len().min(3))
        } else {
            0
        };
        let presented = session.pairs[session.pairs.len() - 1 - age];
        let is_retry = age == 1 && now_ms - session.refreshed_ms <= 30_000;
        if session.expires_ms > now_ms && age == 0 {
            session.pairs.push(number);
            session.refreshed_ms = now_ms;
        } else if session.expires_ms > now_ms && !is_retry {
            sessions.remove(index);
            self.audited += 1;
        }
        refresh(user, id, presented, number, now_ms)
    }
}

fn run_model(rng: &mut Rng) {
    let mut shard = TestShard::with_accounts();
    let mut model = Model::default();
    let mut log = Vec::new();
    for number in 1..=300 {
        shard.advance(if rng.u32(..30) == 0 { 10 * MINUTE } else { rng.u64(..10_000) });
        let valid_before = model.valid();
        let revocations_before = shard.revocations();
        for command in model.step(rng, number, shard.now_ms) {
            log.push(shard.entry(command));
            shard.machine.apply(log[log.len() - 1..].to_vec()).unwrap();
        }
        if number % 100 == 50 {
            shard = shard.reopen();
        }
        let view = shard.view();
        let valid = model.valid();
        assert!(shard.revocations() >= revocations_before);
        for (id, offered, expires_ms) in &model.offered {
            let is_valid = view.credential(ACME, id, &hash(*offered)).unwrap().is_some();
            assert_eq!(is_valid, valid.contains(offered), "step {number}: {id:?}, hash {offered}");
            if valid_before.contains(offered) && !is_valid && *expires_ms > shard.now_ms {
                assert!(shard.revocations() > revocations_before, "step {number}: {id:?} would stay cached");
            }
        }
        assert_eq!(shard.trail().len(), model.audited, "step {number}");
    }
    shard.view().scrub().unwrap();
    let mut replica = TestShard::with_accounts();
    replica.machine.apply(log).unwrap();
    assert_eq!(replica.revocations(), shard.revocations());
    assert_eq!(replica.dump(), shard.dump());
}

#[test]
fn credentials_and_audit_trail_match_the_model() {
    let fixed_seed = kvfleet_harness::cases::seed();
    for seed in fixed_seed.map_or(1..=kvfleet_harness::cases::count(1, 4), |seed| seed..=seed) {
        println!("KVFLEET_SEED={seed}");
        run_model(&mut Rng::with_seed(seed));
    }
}
