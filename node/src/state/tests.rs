//! The state machine over a real fjall store, driven as raft drives it.

mod bounds;
mod changes;
mod crash;
mod elements;
mod evict;
mod full;
mod golden;
mod level;
mod lists;
mod many;
mod model;
mod put;
mod quota;
mod ranges;
mod requests;
mod savepoints;
mod scan;
mod snapshot;
mod tenants;
mod timestamps;
mod ttl;
mod values;

use std::{path::Path, sync::Arc};

use bytes::Bytes;
use kvfleet_api::tenant::{TenantConfig, TenantLimits};
use kvfleet_identity::ClusterId;
use tempfile::TempDir;

use super::{draft::Draft, snapshot::Origin, *};
use crate::storage::{self, Direction, FjallStore, KeyRange, Keyspace, Reader, Store, StoreError};

/// A moment to start from: late enough that nothing underflows.
const START: u64 = 1_700_000_000_000;

/// Where snapshots are from.
const OWN: Origin = Origin {
    cluster: ClusterId::from_bytes([7; 16]),
    shard: 3,
};

/// A machine in a directory of its own, and the log that feeds it.
struct Shard<S: Store = FjallStore> {
    directory: TempDir,
    machine: Machine<S>,
    views: Views,
    index: u64,
    now_ms: u64,
}

impl Shard {
    fn new() -> Self {
        Shard::open(tempfile::tempdir().unwrap())
    }

    /// A shard with the tenant `acme`, whose id is 1.
    fn with(limits: TenantLimits) -> Self {
        let mut shard = Shard::new();
        assert!(matches!(shard.run(put_tenant("acme", limits)), Response::Tenant(_)));
        shard
    }

    /// What is in the directory.
    fn open(directory: TempDir) -> Self {
        let store = FjallStore::open(directory.path()).unwrap();
        Shard::over(store, directory)
    }

    /// Closes the machine and opens it again from what is on disk.
    fn reopen(self) -> Self {
        let now_ms = self.now_ms;
        let shard = Shard::open(self.close());
        Shard { now_ms, ..shard }
    }

    /// The same after a row was changed, or removed, behind its back.
    fn damaged(self, keyspace: Keyspace, key: Vec<u8>, value: Option<Vec<u8>>) -> Self {
        let directory = self.close();
        let mut store = FjallStore::open(directory.path()).unwrap();
        let value = value.map(Bytes::from);
        store.write(vec![storage::Write { keyspace, key, value }]).unwrap();
        drop(store);
        Shard::open(directory)
    }

    /// Closes the machine and lists every row.
    fn dump(self) -> Vec<(Keyspace, Vec<u8>, Vec<u8>)> {
        dump(self.close().path())
    }
}

impl<S: Store> Shard<S> {
    fn over(store: S, directory: TempDir) -> Self {
        let (machine, views) = Machine::open(store).unwrap();
        Shard {
            index: machine.applied().map_or(0, |applied| applied.index),
            directory,
            machine,
            views,
            now_ms: START,
        }
    }

    /// Closes the machine; its rows stay as long as the directory.
    fn close(self) -> TempDir {
        self.directory
    }

    /// The next entry.
    fn entry(&mut self, command: Command) -> Input {
        self.index += 1;
        entry(self.index, self.now_ms, command)
    }

    /// Each an entry of its own, all of them given at once.
    fn run_all(&mut self, commands: impl IntoIterator<Item = Command>) -> Vec<Response> {
        let inputs = commands.into_iter().map(|command| self.entry(command)).collect();
        self.machine.apply(inputs).unwrap().into_iter().map(alone).collect()
    }

    fn run(&mut self, command: Command) -> Response {
        self.run_all([command]).remove(0)
    }

    fn put(&mut self, key: &str, value: &str) -> Response {
        self.run(put(key, value))
    }

    fn sweep(&mut self, rows: u32) -> Response {
        let limit = Bound::rows(rows);
        self.run(Command::Sweep { limit })
    }

    fn reap(&mut self, rows: u32) -> Response {
        let limit = Bound::rows(rows);
        self.run(Command::Reap { limit })
    }

    fn pass(&mut self, milliseconds: u64) {
        self.now_ms += milliseconds;
    }

    fn view(&self) -> Arc<View> {
        self.views.latest()
    }

    /// A batch that begins here.
    fn draft(&self) -> Draft {
        let view = self.view();
        Draft::new(view.tables.clone(), Arc::clone(&view.reader))
    }

    fn value(&self, key: &str) -> Option<String> {
        let record = self.view().get(ACME, key, self.now_ms).unwrap();
        record.map(|record| String::from_utf8(record.value.to_vec()).unwrap())
    }

    /// When a sweep is due, if that is within the hour.
    fn due(&self) -> Option<u64> {
        self.view().sweep_due(0, self.now_ms + 3_600_000).unwrap()
    }

    fn used(&self) -> (u64, u64) {
        let used = self.view().used(ACME, self.now_ms).unwrap();
        (used.storage, used.keys)
    }
}

/// A future's outcome, and how often it was polled.
pub(super) async fn polled<T>(future: impl Future<Output = T>) -> (T, u32) {
    let mut future = std::pin::pin!(future);
    let mut polls = 0;
    let outcome = std::future::poll_fn(|context| {
        polls += 1;
        future.as_mut().poll(context)
    });
    (outcome.await, polls)
}

/// A store that writes and reads in ways of its own.
struct Altered<W, R> {
    store: FjallStore,
    write: W,
    read: R,
}

impl<W, R> Store for Altered<W, R>
where
    W: FnMut(&mut FjallStore, Vec<storage::Write>) -> Result<(), StoreError> + Send + 'static,
    R: Fn(Arc<dyn Reader>) -> Arc<dyn Reader> + Send + 'static,
{
    fn write(&mut self, batch: Vec<storage::Write>) -> Result<(), StoreError> {
        (self.write)(&mut self.store, batch)
    }
    fn reader(&self) -> Arc<dyn Reader> {
        (self.read)(self.store.reader())
    }
    fn persist(&mut self) -> Result<(), StoreError> {
        self.store.persist()
    }
    fn disk_bytes(&self) -> Result<u64, StoreError> {
        self.store.disk_bytes()
    }
    fn reopen(&mut self) -> Result<(), StoreError> {
        self.store.reopen()
    }
}

const ACME: TenantId = TenantId(1);

type Records = Vec<(String, Record)>;

/// Takes whatever comes.
#[derive(Default)]
struct Items(Records);

impl Collect for Items {
    fn add(&mut self, key: &str, record: &Record) -> bool {
        self.0.push((key.to_owned(), record.clone()));
        true
    }
}

/// Limits of a page that only its records reach.
fn items(items: usize) -> ScanLimits {
    ScanLimits {
        items,
        rows: 1_000_000,
        read_bytes: 1 << 30,
    }
}

/// A page, and where the next one goes on.
fn page(
    view: &View,
    tenant: TenantId,
    range: &ScanRange,
    limits: ScanLimits,
    now_ms: u64,
) -> Result<(Records, Option<String>), StoreError> {
    let mut items = Items::default();
    let next = match view.scan(tenant, range, limits, now_ms, &|| true, &mut items)? {
        Ended::AtTheEnd => None,
        Ended::After(Reached::Key(last)) => Some(last),
        ended => panic!("{ended:?}"),
    };
    Ok((items.0, next))
}

fn dump(directory: &Path) -> Vec<(Keyspace, Vec<u8>, Vec<u8>)> {
    dump_of(&FjallStore::open(directory).unwrap())
}

fn dump_of(store: &FjallStore) -> Vec<(Keyspace, Vec<u8>, Vec<u8>)> {
    let reader = store.reader();
    let rows = |keyspace| {
        reader
            .range(keyspace, KeyRange::ALL, Direction::Ascending)
            .map(Result::unwrap)
            .map(move |(k, v)| (keyspace, k.to_vec(), v.to_vec()))
    };
    Keyspace::ALL.into_iter().flat_map(rows).collect()
}

fn entry(index: u64, stamp_ms: u64, command: Command) -> Input {
    Input {
        id: Applied { term: 1, index },
        body: Body::Proposal(Proposal { stamp_ms, command }),
    }
}

/// An entry of many writes, each with its stamp.
fn writes(index: u64, stamped: impl IntoIterator<Item = (u64, Command)>) -> Input {
    let writes = stamped.into_iter().map(|(stamp_ms, command)| Proposal { stamp_ms, command });
    Input {
        id: Applied { term: 1, index },
        body: Body::Writes(writes.collect()),
    }
}

/// The default limits, but for what is changed.
fn limits(change: impl FnOnce(&mut TenantLimits)) -> TenantLimits {
    let mut limits = TenantLimits::default();
    change(&mut limits);
    limits
}

fn config(uid: &str, limits: TenantLimits) -> TenantConfig {
    TenantConfig {
        uid: uid.to_owned(),
        owner: "team/acme".to_owned(),
        generation: 1,
        cluster_generation: 1,
        credential_generation: 1,
        previous_credential_issued_at: None,
        limits,
    }
}

fn put_tenant(name: &str, limits: TenantLimits) -> Command {
    put_config(name, config("uid-1", limits))
}

fn put_config(name: &str, config: TenantConfig) -> Command {
    let name = name.to_owned();
    Command::PutTenant { name, config }
}

fn release(name: &str, uid: &str) -> Command {
    let (name, uid) = (name.to_owned(), uid.to_owned());
    Command::ReleaseTenant { name, uid }
}

fn remove(name: &str, uid: &str) -> Command {
    let (name, uid) = (name.to_owned(), uid.to_owned());
    Command::DeleteTenant { name, uid }
}

/// A record without anything that need not be: for `Put { …, ..plain(key, value) }`.
fn plain(key: &str, value: &str) -> Put {
    Put {
        key: key.to_owned(),
        value: Bytes::copy_from_slice(value.as_bytes()),
        kind: Kind::String,
        content_type: None,
        metadata: Vec::new(),
        ttl: Ttl::Default,
        condition: Condition::None,
    }
}

fn put(key: &str, value: &str) -> Command {
    put_to(ACME, plain(key, value))
}

fn put_with(key: &str, value: &str, ttl: Ttl, condition: Condition) -> Command {
    let put = plain(key, value);
    put_to(ACME, Put { ttl, condition, ..put })
}

fn put_to(tenant: TenantId, put: Put) -> Command {
    Command::one(tenant, Operation::Put(put))
}

/// Records that expire five seconds after the start, all at once.
fn expiring(count: u64) -> impl Iterator<Item = Command> {
    (0..count).map(|n| put_with(&format!("k{n:03}"), "v", Ttl::Until(START + 5_000), Condition::None))
}

pub(super) fn delete(key: &str) -> Command {
    delete_if(key, Condition::None)
}

fn delete_if(key: &str, condition: Condition) -> Command {
    let key = key.to_owned();
    Command::one(ACME, Operation::Delete(Delete { key, condition }))
}

fn check(key: &str, condition: Condition) -> Check {
    let key = key.to_owned();
    Check { key, condition }
}

fn sweep_tenant<K: Into<String>>(tenant: TenantId, keys: impl IntoIterator<Item = K>, bytes: u64) -> Command {
    let keys = keys.into_iter().map(Into::into).collect();
    Command::SweepTenant { tenant, keys, bytes }
}

fn written(revision: u64, created: bool, expires_at_ms: Option<u64>) -> Response {
    let written = Written {
        revision,
        created,
        expires_at_ms,
    };
    Response::Written {
        answers: vec![Ok(Done::Put(written))],
    }
}

fn deleted(revision: Option<u64>) -> Response {
    Response::Written {
        answers: vec![Ok(Done::Deleted(Deletion { revision }))],
    }
}

/// What a write of one record has done, which must not have been refused.
fn accepted(answer: &Response) -> Written {
    match answer.done() {
        Some(Done::Put(written)) => written,
        _ => panic!("{answer:?}"),
    }
}

/// The refusal of a write of one operation reads as that of the whole.
fn alone(response: Response) -> Response {
    match response.only() {
        Ok(done) => Response::Written { answers: vec![Ok(done)] },
        Err(other) => other,
    }
}

fn refused(refusal: Refusal) -> Response {
    Response::Refused(refusal)
}

/// A condition does not hold; the record has this revision.
fn unmet(current: u64) -> Response {
    refused(Refusal::PreconditionFailed { current })
}

fn not_written(part: Part, refusal: Refusal) -> Response {
    Response::NotWritten { part, refusal }
}

fn over_storage_quota(limit: u64, used: u64, wanted: u64, expired_waiting: bool) -> Response {
    refused(Refusal::StorageQuotaExceeded {
        limit,
        used,
        wanted,
        expired_waiting,
    })
}

fn over_key_quota(limit: u64, expired_waiting: bool) -> Response {
    refused(Refusal::KeyCountExceeded { limit, expired_waiting })
}

fn range_deleted(revision: u64, deleted: u64, more: bool) -> Response {
    Response::RangeDeleted(RangeDeleted { revision, deleted, more })
}

fn swept(removed: u32, more: bool) -> Response {
    Response::Swept { removed, more }
}
