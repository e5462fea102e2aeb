//! Redis clients that join a REST load. They use its keys, and record their operations in its history.

mod connection;

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use kvfleet_harness::wait;
use kvfleet_sync::locked::Locked;

pub use self::connection::{Connection, Reply};
use super::{
    load::{KeyMode, Load, Shared},
    record::{OpRecord, OpResult},
};
use crate::{
    fault_cluster::{FaultCluster, Port, TENANT},
    linearizability::{Condition, Request, Value},
    rng::SeededRng,
};

/// Longer than any injected fault, so that the history has the replies of a leader that was replaced meanwhile.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Number of REST operations that must complete before a wait for the Redis clients can time out.
const MIN_REST_OPERATIONS: u64 = 10_000;
/// Sets the key to the second argument if it holds the first. An empty string matches an absent key.
const COMPARE_AND_SET: &str = "if (redis.call('GET', KEYS[1]) or '') == ARGV[1] then return redis.call('SET', KEYS[1], ARGV[2]) end";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Action {
    Get,
    Mget,
    Set,
    SetNx,
    Del,
    /// Compare-and-set with `WATCH`, `GET`, `MULTI`, `SET` and `EXEC`.
    Transaction,
    /// Compare-and-set with `GET` and a script.
    Script,
}

const READS: &[Action] = &[Action::Get, Action::Mget];
const ALL: &[Action] = &[
    Action::Get,
    Action::Mget,
    Action::Set,
    Action::SetNx,
    Action::Del,
    Action::Transaction,
    Action::Script,
];
/// The actions of each member's clients. One only reads, because the others soon block on a write if their leader is partitioned.
const CLIENTS: [&[Action]; 4] = [READS, ALL, ALL, ALL];

/// Number of actions that read a value or changed a key, by member and action.
type Successes = BTreeMap<(usize, Action), u64>;

/// The progress of the Redis clients of a [`Load`].
#[derive(Clone, Debug)]
pub struct RedisClients {
    successes: Arc<Locked<Successes>>,
}

impl RedisClients {
    /// Adds clients of every member to a load on shared keys. They stop with it.
    pub fn join(load: &mut Load, cluster: &FaultCluster, rng: &SeededRng) -> Result<Self> {
        let addresses: Vec<_> = (0..cluster.size()).map(|member| cluster.address(member, Port::Redis)).collect();
        Self::join_at(load, &addresses, &cluster.group.token(TENANT)?, rng)
    }

    /// Like `join`, with the address of each member's Redis port.
    pub fn join_at(load: &mut Load, addresses: &[SocketAddr], token: &str, rng: &SeededRng) -> Result<Self> {
        let pairs = (0..addresses.len()).flat_map(|member| ALL.iter().map(move |action| ((member, *action), 0)));
        let clients = RedisClients {
            successes: Arc::new(Locked::new(pairs.collect())),
        };
        let members = addresses.iter().copied().enumerate();
        for ((member, address), actions) in members.flat_map(|member| CLIENTS.map(|actions| (member, actions))) {
            let id = load.shared.recorder.allocate_client_ids(1);
            let worker = Worker {
                shared: Arc::clone(&load.shared),
                id: id.try_into()?,
                member,
                connection: Connection::new(address, token.to_owned(), TIMEOUT),
                rng: rng.fork(id),
                last_value: id * 1_000_000,
            };
            load.clients.push(tokio::spawn(worker.run(actions, clients.clone())));
        }
        Ok(clients)
    }

    /// Waits until one more `GET` and `SET` have succeeded through every member. Fails if a client of `load` fails.
    pub async fn wait_for_each_member(&self, load: &mut Load) -> Result<()> {
        for (pair @ (member, action), before) in self.snapshot() {
            if matches!(action, Action::Get | Action::Set) {
                let result = self.wait_until(load, |successes| successes.get(&pair) != Some(&before)).await;
                result.with_context(|| format!("no {action:?} succeeds through member {member}"))?;
            }
        }
        Ok(())
    }

    /// Waits until every action has succeeded at least once. Fails if a client of `load` fails.
    pub async fn wait_for_each_action(&self, load: &mut Load) -> Result<()> {
        for action in ALL {
            let has_succeeded = |successes: &Successes| successes.iter().any(|((_, other), count)| other == action && *count > 0);
            self.wait_until(load, has_succeeded)
                .await
                .with_context(|| format!("no {action:?} succeeds"))?;
        }
        Ok(())
    }

    /// The timeout also requires progress of the REST clients, so that it is longer on a busy machine.
    async fn wait_until(&self, load: &mut Load, condition: impl Fn(&Successes) -> bool) -> Result<()> {
        let started = Instant::now();
        let limit = load.completed() + MIN_REST_OPERATIONS;
        while !condition(&self.snapshot()) {
            ensure!(
                started.elapsed() < wait::TIMEOUT || load.completed() < limit,
                "timed out with {}",
                self.summary()
            );
            load.wait_for(1).await?;
        }
        Ok(())
    }

    /// Returns the number of successes of each action, as text.
    pub fn summary(&self) -> String {
        let mut totals = BTreeMap::<Action, u64>::new();
        for ((_, action), count) in self.snapshot() {
            *totals.entry(action).or_default() += count;
        }
        format!("{totals:?}")
    }

    fn snapshot(&self) -> Successes {
        self.successes.lock().clone()
    }
}

/// One client, with its own connection to one member.
struct Worker {
    shared: Arc<Shared>,
    id: u32,
    member: usize,
    connection: Connection,
    rng: SeededRng,
    last_value: Value,
}

impl Worker {
    async fn run(mut self, actions: &[Action], clients: RedisClients) -> Result<()> {
        while !self.shared.stop.load(Ordering::Relaxed) {
            self.shared.delay().await;
            let action = *actions.get(self.rng.index(actions.len())).context("a client has no actions")?;
            let result = if self.connection.open().await? {
                self.execute(action).await?
            } else {
                OpResult::NotApplied
            };
            match result {
                OpResult::Found { .. } | OpResult::Written { .. } | OpResult::Deleted { existed: true } => {
                    let mut successes = clients.successes.lock();
                    *successes.entry((self.member, action)).or_default() += 1;
                }
                // Back off, so that refused connections do not cause a busy loop.
                OpResult::NotApplied | OpResult::Unknown => tokio::time::sleep(Duration::from_millis(5 + self.rng.below(15))).await,
                _ => {}
            }
        }
        Ok(())
    }

    /// Records the operations of one action, and returns the result of the last.
    async fn execute(&mut self, action: Action) -> Result<OpResult> {
        let key = &self.shared.key(KeyMode::Shared, self.id, &mut self.rng);
        self.last_value += 1;
        let value = self.last_value;
        let text = &self.last_value.to_string();
        match action {
            Action::Get => self.call(key, Request::Get, &["GET", key]).await,
            Action::Mget => self.mget(key).await,
            Action::Set => self.call(key, Request::Put(value, Condition::None), &["SET", key, text]).await,
            Action::SetNx => {
                self.call(key, Request::Put(value, Condition::Absent), &["SET", key, text, "NX"])
                    .await
            }
            Action::Del => self.call(key, Request::Delete, &["DEL", key]).await,
            Action::Transaction | Action::Script => self.compare_and_set(action, key, value).await,
        }
    }

    /// Reads `key` and another key. The checker treats them as two independent reads.
    async fn mget(&mut self, key: &str) -> Result<OpResult> {
        let other = self.shared.key(KeyMode::Shared, self.id, &mut self.rng);
        let invoked = self.shared.recorder.now();
        let reply = self.connection.call(&["MGET", key, &other]).await?;
        let (first, second) = match &reply {
            Reply::Array(items) if let [first, second] = items.as_slice() => (first, second),
            Reply::NotApplied | Reply::Unknown => (&reply, &reply),
            _ => bail!("unexpected reply to MGET: {reply:?}"),
        };
        self.record(key, Request::Get, invoked, first)?;
        self.record(&other, Request::Get, invoked, second)
    }

    async fn compare_and_set(&mut self, action: Action, key: &str, value: Value) -> Result<OpResult> {
        if action == Action::Transaction && self.connection.call(&["WATCH", key]).await? != Reply::Ok {
            return Ok(OpResult::NotApplied);
        }
        let (condition, expected) = match self.call(key, Request::Get, &["GET", key]).await? {
            OpResult::Found { value, .. } => (Condition::Equals(value), value.to_string()),
            OpResult::Absent => (Condition::Absent, String::new()),
            _ => return Ok(OpResult::NotApplied),
        };
        let request = Request::Put(value, condition);
        let text = value.to_string();
        if action == Action::Script {
            return self
                .call(key, request, &["EVAL", COMPARE_AND_SET, "1", key, &expected, &text])
                .await;
        }
        let invoked = self.shared.recorder.now();
        let reply = match self.connection.transaction(&["SET", key, &text]).await? {
            Reply::Array(items) if items == [Reply::Ok] => Reply::Ok,
            // An abort reveals nothing about the value: the key may have changed between `WATCH` and `GET`.
            Reply::Nil => Reply::NotApplied,
            reply => reply,
        };
        self.record(key, request, invoked, &reply)
    }

    async fn call(&mut self, key: &str, request: Request, command: &[&str]) -> Result<OpResult> {
        let invoked = self.shared.recorder.now();
        let reply = self.connection.call(command).await?;
        self.record(key, request, invoked, &reply)
    }

    fn record(&self, key: &str, request: Request, invoked: u64, reply: &Reply) -> Result<OpResult> {
        let result = match (request, reply) {
            (_, Reply::NotApplied) | (Request::Get, Reply::Unknown) => OpResult::NotApplied,
            (_, Reply::Unknown) => OpResult::Unknown,
            (Request::Get, &Reply::Value(value)) => OpResult::Found { value, revision: None },
            (Request::Get, Reply::Nil) => OpResult::Absent,
            (Request::Put(..), Reply::Ok) => OpResult::Written { revision: None },
            (Request::Put(..), Reply::Nil) => OpResult::Rejected { current: None },
            (Request::Delete, &Reply::Integer(count @ 0..=1)) => OpResult::Deleted { existed: count == 1 },
            _ => bail!("unexpected reply to {request:?} of {key}: {reply:?}"),
        };
        self.shared.recorder.add(OpRecord {
            client: self.id,
            member: self.member,
            key: key.to_owned(),
            request,
            result,
            invoked,
            completed: self.shared.recorder.now(),
        });
        Ok(result)
    }
}
