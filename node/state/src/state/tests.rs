//! Tests of the state machine on a real fjall store, driven the way the Raft layer drives it.

mod accounts;
mod bounds;
mod crash;
mod disk_full;
mod elements;
mod evict;
mod golden;
mod idempotency;
mod level;
mod model;
mod multi_op;
mod notifications;
mod options;
mod pages;
mod prefetch;
mod put;
mod quota;
mod ranges;
mod savepoints;
mod scan;
mod snapshot;
mod tenants;
mod timestamps;
mod transfers;
mod ttl;
mod updates;
mod values;
mod weight;

use std::{path::Path, sync::Arc};

use bytes::Bytes;
use kvfleet_api::tenant::{TenantConfig, TenantLimits, Weight};
use kvfleet_identity::ClusterId;
use tempfile::TempDir;

use super::{batch::Batch, rows::keys, snapshot::Origin, *};
use crate::{
    fixtures::{config, limits, new_put},
    storage::{self, CommitStage, Direction, FjallStore, KeyRange, Keyspace, Reader, Store, StoreError},
};

/// Initial clock value in Unix milliseconds, large enough that no subtraction underflows.
const START: u64 = 1_700_000_000_000;

/// The cluster and shard that test snapshots belong to.
const ORIGIN: Origin = Origin {
    cluster: ClusterId::from_bytes([7; 16]),
    shard: 3,
};

/// A state machine in a temporary directory, with the log index and clock for its next entry.
struct TestShard<S: Store = FjallStore> {
    directory: TempDir,
    machine: Machine<S>,
    views: Views,
    index: u64,
    now_ms: u64,
}

impl TestShard {
    fn new() -> Self {
        TestShard::open(tempfile::tempdir().unwrap())
    }

    /// Creates a shard with the tenant `acme`, whose id is 1.
    fn with_tenant(limits: TenantLimits) -> Self {
        let mut shard = TestShard::new();
        assert!(matches!(shard.run(put_tenant("acme", limits)), Response::Tenant(_)));
        shard
    }

    fn open(directory: TempDir) -> Self {
        let store = FjallStore::open(directory.path()).unwrap();
        TestShard::from_store(store, directory)
    }

    /// Closes the state machine and reopens it from disk.
    fn reopen(self) -> Self {
        let now_ms = self.now_ms;
        let shard = TestShard::open(self.close());
        TestShard { now_ms, ..shard }
    }

    /// Reopens the state machine without its uncommitted batches, as after a kill.
    fn crash(mut self) -> Self {
        self.machine.store_mut().control().fill_disk_at(CommitStage::BeforeWrite);
        self.reopen()
    }

    /// Reopens the state machine after overwriting or removing a row directly in the store.
    fn with_damaged_row(self, keyspace: Keyspace, key: Vec<u8>, value: Option<Vec<u8>>) -> Self {
        let directory = self.close();
        let mut store = FjallStore::open(directory.path()).unwrap();
        let value = value.map(Bytes::from);
        store.write(vec![storage::RowWrite { keyspace, key, value }]);
        drop(store);
        TestShard::open(directory)
    }

    /// Closes the state machine and returns every row.
    fn dump(self) -> Vec<(Keyspace, Vec<u8>, Vec<u8>)> {
        dump(self.close().path())
    }
}

impl<S: Store> TestShard<S> {
    fn from_store(store: S, directory: TempDir) -> Self {
        let (machine, views) = Machine::open(store).unwrap();
        TestShard {
            index: machine.applied().map_or(0, |applied| applied.index),
            directory,
            machine,
            views,
            now_ms: START,
        }
    }

    /// Closes the state machine. Its rows last as long as the returned directory.
    fn close(self) -> TempDir {
        self.directory
    }

    /// Wraps `command` in the next log entry.
    fn entry(&mut self, command: Command) -> CommittedEntry {
        self.index += 1;
        entry(self.index, self.now_ms, command)
    }

    /// Applies the commands in one call, one entry per command.
    fn run_all(&mut self, commands: impl IntoIterator<Item = Command>) -> Vec<Response> {
        let entries = commands.into_iter().map(|command| self.entry(command)).collect();
        self.machine.apply(entries).unwrap().into_iter().map(flatten).collect()
    }

    fn run(&mut self, command: Command) -> Response {
        self.run_all([command]).remove(0)
    }

    fn put(&mut self, key: &str, value: &str) -> Response {
        self.run(put(key, value))
    }

    fn sweep(&mut self, rows: u32) -> Response {
        let limit = WorkLimit::rows(rows);
        self.run(Command::Sweep { limit })
    }

    fn reap(&mut self, rows: u32) -> Response {
        let limit = WorkLimit::rows(rows);
        self.run(Command::Reap { limit })
    }

    fn advance(&mut self, ms: u64) {
        self.now_ms += ms;
    }

    fn view(&self) -> Arc<View> {
        self.views.latest()
    }

    /// Starts a batch on the latest view.
    fn new_batch(&self) -> Batch {
        let view = self.view();
        Batch::new(view.tables.clone(), Arc::clone(&view.reader))
    }

    fn value(&self, key: &str) -> Option<String> {
        let record = self.view().get(ACME, key, self.now_ms).unwrap();
        record.map(|record| String::from_utf8(record.value.to_vec()).unwrap())
    }

    /// Returns the time of the next sweep, if it is due within an hour.
    fn sweep_due(&self) -> Option<u64> {
        self.view().sweep_due(0, self.now_ms + 3_600_000).unwrap()
    }

    fn usage(&self) -> (u64, u64) {
        let used = self.view().used(ACME, self.now_ms).unwrap();
        (used.storage, used.keys)
    }
}

/// Returns the output of `future` and the number of times it was polled.
pub(super) async fn count_polls<T>(future: impl Future<Output = T>) -> (T, u32) {
    let mut future = std::pin::pin!(future);
    let mut polls = 0;
    let output = std::future::poll_fn(|context| {
        polls += 1;
        future.as_mut().poll(context)
    });
    (output.await, polls)
}

/// A store with hooks that intercept writes and wrap readers.
struct HookedStore<W, R> {
    store: FjallStore,
    write: W,
    read: R,
}

impl<W, R> Store for HookedStore<W, R>
where
    W: FnMut(&mut FjallStore, Vec<storage::RowWrite>) + Send + 'static,
    R: Fn(Arc<dyn Reader>) -> Arc<dyn Reader> + Send + 'static,
{
    fn write(&mut self, batch: Vec<storage::RowWrite>) {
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

/// A page sink that collects every record.
#[derive(Default)]
struct RecordSink(Records);

impl PageSink for RecordSink {
    fn add(&mut self, key: &str, record: &Record) -> bool {
        self.0.push((key.to_owned(), record.clone()));
        true
    }
}

/// Returns scan limits in which only the item count can end a page.
fn max_items(items: usize) -> ScanLimits {
    ScanLimits {
        items,
        rows: 1_000_000,
        read_bytes: 1 << 30,
    }
}

/// Scans one page. Returns its records and the key after which the next page starts.
fn page(
    view: &View,
    tenant: TenantId,
    range: &ScanRange,
    limits: ScanLimits,
    now_ms: u64,
) -> Result<(Records, Option<String>), StoreError> {
    let mut sink = RecordSink::default();
    let next = match view.scan(tenant, range, limits, now_ms, &|| true, &mut sink)? {
        PageEnd::Complete => None,
        PageEnd::After(ScanPosition::Key(last)) => Some(last),
        end => panic!("{end:?}"),
    };
    Ok((sink.0, next))
}

fn dump(directory: &Path) -> Vec<(Keyspace, Vec<u8>, Vec<u8>)> {
    dump_store(&FjallStore::open(directory).unwrap())
}

fn dump_store(store: &FjallStore) -> Vec<(Keyspace, Vec<u8>, Vec<u8>)> {
    let reader = store.reader();
    let rows = |keyspace| {
        reader
            .range(keyspace, KeyRange::ALL, Direction::Ascending)
            .map(Result::unwrap)
            .map(move |(k, v)| (keyspace, k.to_vec(), v.to_vec()))
    };
    Keyspace::ALL.into_iter().flat_map(rows).collect()
}

fn entry(index: u64, time_ms: u64, command: Command) -> CommittedEntry {
    CommittedEntry {
        id: EntryId { term: 1, index },
        body: EntryBody::Proposal(Proposal { time_ms, command }),
    }
}

/// Builds a multi-write entry from `(time_ms, command)` pairs.
fn multi_write(index: u64, commands: impl IntoIterator<Item = (u64, Command)>) -> CommittedEntry {
    let writes = commands.into_iter().map(|(time_ms, command)| Proposal { time_ms, command });
    CommittedEntry {
        id: EntryId { term: 1, index },
        body: EntryBody::Writes(writes.collect()),
    }
}

fn put_tenant(name: &str, limits: TenantLimits) -> Command {
    put_config(name, config("uid-1", limits))
}

fn put_config(name: &str, config: TenantConfig) -> Command {
    let name = name.to_owned();
    Command::PutTenant { name, config }
}

fn put_weight(weight: Weight) -> Command {
    let config = config("uid-1", TenantLimits::default());
    Command::put_tenant("acme".to_owned(), kvfleet_api::tenant::TenantRequest { weight, ..config.into() })
}

fn release_tenant(name: &str, uid: &str) -> Command {
    let name = name.to_owned();
    let uid = uid.to_owned();
    Command::ReleaseTenant { name, uid }
}

fn delete_tenant(name: &str, uid: &str) -> Command {
    let name = name.to_owned();
    let uid = uid.to_owned();
    Command::DeleteTenant { name, uid }
}

fn put(key: &str, value: &str) -> Command {
    put_to(ACME, new_put(key, value))
}

fn put_with(key: &str, value: &str, ttl: Ttl, condition: Condition) -> Command {
    let put = new_put(key, value);
    put_to(ACME, Put { ttl, condition, ..put })
}

fn put_to(tenant: TenantId, put: Put) -> Command {
    Command::single(tenant, Operation::Put(put))
}

/// Returns puts of `count` records that all expire five seconds after `START`.
fn expiring(count: u64) -> impl Iterator<Item = Command> {
    (0..count).map(|n| put_with(&format!("k{n:03}"), "v", Ttl::Until(START + 5_000), Condition::None))
}

pub(super) fn delete(key: &str) -> Command {
    delete_if(key, Condition::None)
}

fn delete_if(key: &str, condition: Condition) -> Command {
    let key = key.to_owned();
    Command::single(ACME, Operation::Delete(Delete { key, condition }))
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
    let written = PutResult {
        revision,
        created,
        expires_at_ms,
    };
    Response::Written {
        results: vec![Ok(OpResponse::Put(written))],
    }
}

fn deleted(revision: Option<u64>) -> Response {
    Response::Written {
        results: vec![Ok(OpResponse::Delete(DeleteResult { revision }))],
    }
}

/// Returns the result of a single put. Panics if the put was refused.
fn accepted(response: &Response) -> PutResult {
    match response.single_result() {
        Some(OpResponse::Put(written)) => written,
        _ => panic!("{response:?}"),
    }
}

/// Reports the refusal of a write's only operation as a refusal of the whole write.
fn flatten(response: Response) -> Response {
    match response.into_single() {
        Ok(result) => Response::Written { results: vec![Ok(result)] },
        Err(other) => other,
    }
}

fn refused(refusal: Refusal) -> Response {
    Response::Refused(refusal)
}

/// The response to a failed precondition on a record at revision `current`.
fn unmet(current: u64) -> Response {
    refused(Refusal::PreconditionFailed { current })
}

fn not_written(part: WritePart, refusal: Refusal) -> Response {
    Response::NotWritten { part, refusal }
}

fn over_storage_quota(limit: u64, used: u64, required: u64, sweep_pending: bool) -> Response {
    refused(Refusal::StorageQuotaExceeded {
        limit,
        used,
        required,
        sweep_pending,
    })
}

fn over_key_quota(limit: u64, sweep_pending: bool) -> Response {
    refused(Refusal::KeyCountExceeded { limit, sweep_pending })
}

fn range_deleted(revision: u64, deleted: u64, more: bool) -> Response {
    Response::RangeDeleted(RangeProgress { revision, deleted, more })
}

fn swept(removed: u32, more: bool) -> Response {
    Response::Swept { removed, more }
}
