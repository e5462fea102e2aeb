//! Clients that read and write while something happens to the fleet.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use kvfleet_client::data::{Client, Error, PutOptions, Written};
use kvfleet_local_cluster::wait;
use tokio::task::JoinHandle;

use super::record::{OpRecord, OpResult, Recorder, failed_write};
use crate::{
    fleet::{Consistency, Fleet},
    linearizability::{Condition, Request, Value},
    rng::SeededRng,
};

/// Keys that are in use at one time.
const ACTIVE_KEYS: u64 = 8;
/// Operations after which the load goes on to new keys: few enough per key for the checker, enough to meet each other.
const OPS_PER_KEY_SET: u64 = 2_400;

/// How long a load may be without enough answers.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// What clients do, in percent; the rest are conditional writes.
#[derive(Clone, Copy, Debug)]
pub struct OpMix {
    /// Reads.
    pub gets: u64,
    /// Writes whatever is there.
    pub puts: u64,
    /// Deletes.
    pub deletes: u64,
}

impl OpMix {
    /// A bit of everything.
    pub const MIXED: OpMix = OpMix {
        gets: 45,
        puts: 33,
        deletes: 5,
    };
    /// Writes alone.
    pub const WRITES: OpMix = OpMix {
        gets: 0,
        puts: 100,
        deletes: 0,
    };
    /// Reads alone.
    pub const READS: OpMix = OpMix {
        gets: 100,
        puts: 0,
        deletes: 0,
    };
}

/// Which keys clients use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyMode {
    /// A few at a time, all clients the same ones.
    Shared,
    /// A new one for each operation: what is acknowledged is never written over, so it must be there for good.
    Unique,
}

/// Who is to do what.
#[derive(Clone, Copy, Debug)]
pub struct Workload<'a> {
    /// The members that are asked.
    pub members: &'a [usize],
    /// How many clients each of them has.
    pub clients: u32,
    /// What they do.
    pub mix: OpMix,
    /// On which keys.
    pub keys: KeyMode,
    /// When a client gives up on a request.
    pub timeout: Duration,
    /// What the keys begin with.
    pub prefix: &'a str,
}

impl<'a> Workload<'a> {
    /// Four clients of each of three members, which do a bit of everything on the same keys and give up soon.
    pub fn mixed(prefix: &'a str) -> Self {
        Workload {
            members: &[0, 1, 2],
            clients: 4,
            mix: OpMix::MIXED,
            keys: KeyMode::Shared,
            timeout: Duration::from_millis(1_500),
            prefix,
        }
    }
}

/// A set of running clients.
#[derive(Debug)]
pub struct Load {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<Result<()>>>,
}

#[derive(Debug)]
struct Shared {
    recorder: Recorder,
    stop: AtomicBool,
    started: AtomicU64,
    completed: AtomicU64,
    prefix: String,
}

/// One client: it speaks to one member on a connection of its own.
struct Worker {
    shared: Arc<Shared>,
    id: u32,
    member: usize,
    client: Client,
    mix: OpMix,
    keys: KeyMode,
    rng: SeededRng,
    next_value: u64,
    /// What it last learned of each key in use: value and revision, or that it was absent.
    last_seen: HashMap<String, Option<(Value, u64)>>,
}

impl Load {
    /// Starts clients of a fleet. All loads of one history share its recorder.
    ///
    /// # Errors
    /// When a client cannot be made.
    pub fn start(fleet: &Fleet, workload: &Workload<'_>, rng: &SeededRng, recorder: &Recorder) -> Result<Self> {
        Load::start_with(|member| fleet.client(member, workload.timeout), workload, rng, recorder)
    }

    /// The same with clients that `connect` makes, of the member of that number.
    ///
    /// # Errors
    /// When it makes none.
    pub fn start_with(
        connect: impl Fn(usize) -> Result<Client>,
        workload: &Workload<'_>,
        rng: &SeededRng,
        recorder: &Recorder,
    ) -> Result<Self> {
        let shared = Arc::new(Shared {
            recorder: recorder.clone(),
            stop: AtomicBool::new(false),
            started: AtomicU64::new(0),
            completed: AtomicU64::new(0),
            prefix: workload.prefix.to_owned(),
        });
        let count = workload.clients as usize * workload.members.len();
        // Clients of several loads of one history must differ, and so must their values.
        let first = u32::try_from(recorder.allocate_client_ids(count as u64)).context("too many clients")?;
        let mut clients = Vec::new();
        for (id, member) in (first..).zip(workload.members.iter().copied().cycle().take(count)) {
            let worker = Worker {
                shared: Arc::clone(&shared),
                id,
                member,
                client: connect(member)?,
                mix: workload.mix,
                keys: workload.keys,
                rng: rng.fork(u64::from(id)),
                next_value: 0,
                last_seen: HashMap::new(),
            };
            clients.push(tokio::spawn(worker.run()));
        }
        Ok(Load { shared, clients })
    }

    /// Operations that had an answer (a refusal for want of a leader is none).
    pub fn completed(&self) -> u64 {
        self.shared.completed.load(Ordering::Relaxed)
    }

    /// Waits until this many more operations have had an answer.
    ///
    /// # Errors
    /// When none is answered for a minute (in a benchmark run: not all within a minute), or a client met something that no client should meet.
    pub async fn wait_for(&mut self, count: u64) -> Result<()> {
        let target = self.completed() + count;
        let (mut since, mut last) = (Instant::now(), self.completed());
        while self.completed() < target {
            if let Some(ended) = self.clients.iter().position(JoinHandle::is_finished) {
                self.clients.swap_remove(ended).await??;
            }
            let completed = self.completed();
            if completed > last && !crate::time_limit::is_enforced() {
                (since, last) = (Instant::now(), completed);
            }
            anyhow::ensure!(
                since.elapsed() < PROGRESS_TIMEOUT,
                "{completed} operations were answered, then too few within {PROGRESS_TIMEOUT:?}"
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    /// Lets every client finish what it is at.
    ///
    /// # Errors
    /// When one met something that no client should meet.
    pub async fn stop(self) -> Result<()> {
        self.shared.stop.store(true, Ordering::Relaxed);
        for client in self.clients {
            client.await??;
        }
        Ok(())
    }
}

impl Worker {
    async fn run(mut self) -> Result<()> {
        while !self.shared.stop.load(Ordering::Relaxed) {
            let key = self.key();
            let request = self.choose(&key);
            let invoked = self.shared.recorder.now();
            let result = self.execute(&key, request).await?;
            let completed = self.shared.recorder.now();
            match result {
                OpResult::NotApplied | OpResult::Unknown => {
                    // A refused connection must not become a busy loop.
                    tokio::time::sleep(Duration::from_millis(5 + self.rng.below(15))).await;
                }
                _ => {
                    self.shared.completed.fetch_add(1, Ordering::Relaxed);
                }
            }
            self.remember(&key, request, result);
            self.shared.recorder.add(OpRecord {
                client: self.id,
                member: self.member,
                key,
                request: request.0,
                result,
                invoked,
                completed,
            });
        }
        Ok(())
    }

    fn key(&mut self) -> String {
        let prefix = &self.shared.prefix;
        let started = self.shared.started.fetch_add(1, Ordering::Relaxed);
        match self.keys {
            KeyMode::Shared => format!("{prefix}/{}/{}", started / OPS_PER_KEY_SET, self.rng.below(ACTIVE_KEYS)),
            KeyMode::Unique => format!("{prefix}/once/{}-{started}", self.id),
        }
    }

    /// What to do next, with the revision that a condition names.
    fn choose(&mut self, key: &str) -> (Request, Option<u64>) {
        let roll = self.rng.below(100);
        let OpMix { gets, puts, deletes } = self.mix;
        if roll < gets {
            return (Request::Get, None);
        }
        if roll < gets + deletes {
            return (Request::Delete, None);
        }
        self.next_value += 1;
        let value = u64::from(self.id) * 1_000_000 + self.next_value;
        if roll < gets + deletes + puts {
            return (Request::Put(value, Condition::None), None);
        }
        match self.last_seen.get(key) {
            Some(Some((current, revision))) => (Request::Put(value, Condition::Equals(*current)), Some(*revision)),
            Some(None) | None => (Request::Put(value, Condition::Absent), Some(0)),
        }
    }

    async fn execute(&self, key: &str, (request, if_revision): (Request, Option<u64>)) -> Result<OpResult> {
        Ok(match request {
            Request::Get => match self.client.get(key).await {
                Ok(Some(item)) => parse_read(&item.value, item.revision)?,
                Ok(None) => OpResult::Absent,
                Err(error) => check_error(&error, OpResult::NotApplied)?,
            },
            Request::Put(value, _) => {
                let options = PutOptions {
                    if_revision,
                    ..PutOptions::default()
                };
                match self.client.put(key, value.to_string(), &options).await {
                    Ok(Written { revision, .. }) => OpResult::Written { revision },
                    Err(error) => check_error(&error, failed_write(&error))?,
                }
            }
            Request::Delete => match self.client.delete(key).await {
                Ok(existed) => OpResult::Deleted { existed },
                Err(error) => check_error(&error, failed_write(&error))?,
            },
        })
    }

    fn remember(&mut self, key: &str, (request, _): (Request, Option<u64>), result: OpResult) {
        let state = match (request, result) {
            (_, OpResult::Found { value, revision }) | (Request::Put(value, _), OpResult::Written { revision }) => Some((value, revision)),
            (_, OpResult::Absent | OpResult::Deleted { .. }) => None,
            _ => return,
        };
        if self.last_seen.len() as u64 > ACTIVE_KEYS {
            self.last_seen.clear();
        }
        self.last_seen.insert(key.to_owned(), state);
    }
}

/// Reads every key of the history once through a member, linearizably and a page at a time, and records it. No one may write meanwhile. A member that
/// refuses is asked again.
///
/// # Errors
/// When it goes on refusing.
pub async fn read_all(fleet: &Fleet, member: usize, prefix: &str, recorder: &Recorder) -> Result<()> {
    let id = u32::try_from(recorder.allocate_client_ids(1)).context("too many clients")?;
    let mut keys: Vec<String> = recorder.history().records.into_iter().map(|record| record.key).collect();
    keys.sort_unstable();
    keys.dedup();
    let (invoked, values) = wait::until(Duration::from_secs(20), async || {
        Ok((recorder.now(), fleet.values(member, prefix, Consistency::Linearizable).await?))
    })
    .await?;
    let completed = recorder.now();
    for key in keys {
        let result = match values.get(&key) {
            Some((value, revision)) => parse_read(value.as_bytes(), *revision)?,
            None => OpResult::Absent,
        };
        recorder.add(OpRecord {
            client: id,
            member,
            key,
            request: Request::Get,
            result,
            invoked,
            completed,
        });
    }
    Ok(())
}

/// Passes on what a failure amounts to, unless it is one that no fault explains.
fn check_error(error: &Error, result: OpResult) -> Result<OpResult> {
    match error {
        Error::Refused(problem) if matches!(problem.status, 401 | 403) => {
            anyhow::bail!("the tenant and its token were acknowledged, and are forgotten: {}", problem.detail)
        }
        _ => Ok(result),
    }
}

/// What a client has read, where it has read something.
///
/// # Errors
/// When no client wrote that.
pub fn parse_read(value: &[u8], revision: u64) -> Result<OpResult> {
    let text = String::from_utf8_lossy(value);
    let value = text.parse().with_context(|| format!("a value that no one wrote: `{text}`"))?;
    Ok(OpResult::Found { value, revision })
}
