//! Concurrent clients that read and write during a fault test, and record their operations.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, Result};
use kvfleet_client::data::{Client, Error, PutOptions, Written};
use kvfleet_harness::wait;
use tokio::task::JoinHandle;

use super::{
    record::{OpRecord, OpResult, failed_write},
    recorder::Recorder,
};
use crate::{
    fault_cluster::{Consistency, FaultCluster},
    linearizability::{Condition, Request, Value},
    rng::SeededRng,
};

/// Number of keys in use at a time.
const ACTIVE_KEYS: u64 = 8;
/// Operations before the load moves on to new keys: few enough per key for the checker, and enough to cause contention.
const OPS_PER_KEY_SET: u64 = 2_400;

const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

/// Shares of the operations, in percent. The remainder are conditional puts.
#[derive(Clone, Copy, Debug)]
pub struct OpMix {
    pub gets: u64,
    /// Unconditional puts.
    pub puts: u64,
    pub deletes: u64,
}

impl OpMix {
    /// All kinds of operations.
    pub const MIXED: OpMix = OpMix {
        gets: 45,
        puts: 33,
        deletes: 5,
    };
    pub const WRITES: OpMix = OpMix {
        gets: 0,
        puts: 100,
        deletes: 0,
    };
    pub const READS: OpMix = OpMix {
        gets: 100,
        puts: 0,
        deletes: 0,
    };
}

/// Key selection of the clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyMode {
    /// All clients contend for the same few keys.
    Shared,
    /// A new key for each operation. An acknowledged write is never overwritten, so it must stay readable.
    Unique,
}

#[derive(Clone, Copy, Debug)]
pub struct Workload<'a> {
    /// Indices of the members that receive requests.
    pub members: &'a [usize],
    /// Number of clients per member.
    pub clients: u32,
    pub mix: OpMix,
    pub keys: KeyMode,
    /// Request timeout.
    pub timeout: Duration,
    pub prefix: &'a str,
}

impl<'a> Workload<'a> {
    /// Returns the default workload: four clients for each of three members, mixed operations on shared keys, and a short timeout.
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
    pub(super) shared: Arc<Shared>,
    pub(super) clients: Vec<JoinHandle<Result<()>>>,
}

#[derive(Debug)]
pub(super) struct Shared {
    pub recorder: Recorder,
    pub stop: AtomicBool,
    started: AtomicU64,
    completed: AtomicU64,
    delay_ms: AtomicU64,
    prefix: String,
}

impl Shared {
    pub(super) async fn delay(&self) {
        if let delay_ms @ 1.. = self.delay_ms.load(Ordering::Relaxed) {
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        }
    }

    /// Picks the key of a client's next operation.
    pub(super) fn key(&self, mode: KeyMode, client: u32, rng: &mut SeededRng) -> String {
        let prefix = &self.prefix;
        let started = self.started.fetch_add(1, Ordering::Relaxed);
        match mode {
            KeyMode::Shared => format!("{prefix}/{}/{}", started / OPS_PER_KEY_SET, rng.below(ACTIVE_KEYS)),
            KeyMode::Unique => format!("{prefix}/once/{client}-{started}"),
        }
    }
}

/// One client, with its own connection to one member.
struct Worker {
    shared: Arc<Shared>,
    id: u32,
    member: usize,
    client: Client,
    mix: OpMix,
    keys: KeyMode,
    rng: SeededRng,
    next_value: u64,
    /// Last observed value and revision of each key in use. `None` if the key was absent.
    last_seen: HashMap<String, Option<(Value, u64)>>,
}

impl Load {
    /// Starts the clients against a cluster. All loads of one history must share its recorder.
    pub fn start(cluster: &FaultCluster, workload: &Workload<'_>, rng: &SeededRng, recorder: &Recorder) -> Result<Self> {
        Load::start_with(|member| cluster.client(member, workload.timeout), workload, rng, recorder)
    }

    /// Like `start`, with clients that `connect` creates from a member's index.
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
            delay_ms: AtomicU64::new(0),
            prefix: workload.prefix.to_owned(),
        });
        let count = workload.clients as usize * workload.members.len();
        // Client ids, and the values derived from them, must be unique across all loads of one history.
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

    /// Makes each client wait between its operations.
    #[must_use]
    pub fn with_delay_ms(self, delay_ms: u64) -> Self {
        self.shared.delay_ms.store(delay_ms, Ordering::Relaxed);
        self
    }

    /// Returns the number of REST operations with a definite result. Failures such as "no leader" do not count.
    pub fn completed(&self) -> u64 {
        self.shared.completed.load(Ordering::Relaxed)
    }

    /// Waits until `count` more operations have completed.
    ///
    /// # Errors
    /// Fails if none completes for a minute (in a benchmark run: if not all complete within a minute), or if a client gets a response that
    /// no fault can explain.
    pub async fn wait_for(&mut self, count: u64) -> Result<()> {
        let target = self.completed() + count;
        let mut since = Instant::now();
        let mut last = self.completed();
        while self.completed() < target {
            if let Some(ended) = self.clients.iter().position(JoinHandle::is_finished) {
                self.clients.swap_remove(ended).await??;
            }
            let completed = self.completed();
            if completed > last && !crate::time_limit::is_enforced() {
                since = Instant::now();
                last = completed;
            }
            anyhow::ensure!(
                since.elapsed() < PROGRESS_TIMEOUT,
                "{completed} operations completed, then too few within {PROGRESS_TIMEOUT:?}"
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    /// Stops the clients after their current operation. Fails if one got a response that no fault can explain.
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
            self.shared.delay().await;
            let key = self.shared.key(self.keys, self.id, &mut self.rng);
            let (request, if_revision) = self.choose(&key);
            let invoked = self.shared.recorder.now();
            let result = self.execute(&key, request, if_revision).await?;
            let completed = self.shared.recorder.now();
            match result {
                OpResult::NotApplied | OpResult::Unknown => {
                    // Back off, so that refused connections do not cause a busy loop.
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
                request,
                result,
                invoked,
                completed,
            });
        }
        Ok(())
    }

    /// Picks the next request, and the revision for its precondition.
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

    async fn execute(&self, key: &str, request: Request, if_revision: Option<u64>) -> Result<OpResult> {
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
                    Ok(Written { revision, .. }) => OpResult::Written { revision: Some(revision) },
                    Err(error) => check_error(&error, failed_write(&error))?,
                }
            }
            Request::Delete => match self.client.delete(key).await {
                Ok(existed) => OpResult::Deleted { existed },
                Err(error) => check_error(&error, failed_write(&error))?,
            },
        })
    }

    fn remember(&mut self, key: &str, request: Request, result: OpResult) {
        let state = match (request, result) {
            (_, OpResult::Found { value, revision }) | (Request::Put(value, _), OpResult::Written { revision }) => {
                Some(value).zip(revision)
            }
            (_, OpResult::Absent | OpResult::Deleted { .. }) => None,
            _ => return,
        };
        if self.last_seen.len() as u64 > ACTIVE_KEYS {
            self.last_seen.clear();
        }
        self.last_seen.insert(key.to_owned(), state);
    }
}

/// Reads every key of the history from one member with a linearizable scan, and records the reads. Retries for up to 20 seconds. There must
/// be no concurrent writes.
pub async fn read_all(cluster: &FaultCluster, member: usize, prefix: &str, recorder: &Recorder) -> Result<()> {
    let (invoked, values) = wait::until(Duration::from_secs(20), async || {
        Ok((recorder.now(), cluster.values(member, prefix, Consistency::Linearizable).await?))
    })
    .await?;
    record_reads(recorder, member, invoked, &values)
}

/// Records a scan that has just ended as a read of every key of the history. `values` has the value and the revision of each record.
pub fn record_reads(recorder: &Recorder, member: usize, invoked: u64, values: &BTreeMap<String, (String, u64)>) -> Result<()> {
    let completed = recorder.now();
    let id = u32::try_from(recorder.allocate_client_ids(1)).context("too many clients")?;
    let mut keys: Vec<String> = recorder.history().records.into_iter().map(|record| record.key).collect();
    keys.sort_unstable();
    keys.dedup();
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

/// Returns `result`, unless `error` is one that no injected fault can explain.
fn check_error(error: &Error, result: OpResult) -> Result<OpResult> {
    match error {
        Error::Refused(problem) if matches!(problem.status, 401 | 403) => {
            anyhow::bail!("the cluster lost an acknowledged tenant or token: {}", problem.detail)
        }
        _ => Ok(result),
    }
}

/// Converts a value that was read into a result. Fails if no client could have written it.
pub fn parse_read(value: &[u8], revision: u64) -> Result<OpResult> {
    let text = String::from_utf8_lossy(value);
    let value = text
        .parse()
        .with_context(|| format!("read a value that no client wrote: `{text}`"))?;
    Ok(OpResult::Found {
        value,
        revision: Some(revision),
    })
}
