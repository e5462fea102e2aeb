//! Runs openraft's complete storage test suite against the write-ahead log and the state machine.

use std::{io, sync::Arc, time::Duration};

use futures::{TryStreamExt as _, stream};
use openraft::{
    StorageError,
    storage::{RaftLogReader as _, RaftLogStorageExt as _, RaftStateMachine as _},
    testing::log::{StoreBuilder, Suite},
};
use tempfile::TempDir;
use tokio::sync::watch;

use super::commands::{put, put_tenant};
use crate::{
    log::{Wal, WalOptions},
    raft::engine::{
        log_store::{DurableEnd, LogStore},
        snapshot::SnapshotContents,
        state_machine::{self, StateMachine},
        types::{Entry, EntryData, Payload, Types, log_id},
    },
    state::{Machine, Proposal},
    storage::FjallStoreManager,
};

fn open_log(directory: &TempDir) -> LogStore {
    LogStore::new(Wal::open(&directory.path().join("raft"), WalOptions::default()).unwrap())
}

struct Builder;

impl StoreBuilder<Types, LogStore, StateMachine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<Types>> {
        let directory = tempfile::tempdir().unwrap();
        let log = open_log(&directory);
        let (machine, _) = Machine::open(FjallStoreManager::open(&directory.path().join("sm")).unwrap()).unwrap();
        // The suite applies entries that it never appends.
        let durable = watch::Sender::new(DurableEnd::Below(u64::MAX)).subscribe();
        let (machine, _) = state_machine::start(machine, log.clone(), durable, Arc::default(), |_| {}).unwrap();
        Ok((directory, log, machine))
    }
}

/// A committed entry must wait until it is on this member's disk, or the log would lack it after a power loss.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entry_is_not_applied_before_it_is_locally_durable() {
    let directory = tempfile::tempdir().unwrap();
    let (machine, views) = Machine::open(FjallStoreManager::open(&directory.path().join("sm")).unwrap()).unwrap();
    let durable = watch::Sender::new(DurableEnd::Below(1));
    let (mut machine, _) = state_machine::start(machine, open_log(&directory), durable.subscribe(), Arc::default(), |_| {}).unwrap();
    let blank = |index| {
        Ok((
            Entry {
                log_id: log_id(1, index),
                payload: Payload::Blank,
            },
            None,
        ))
    };
    machine.apply(stream::iter([blank(0)])).await.unwrap();
    assert_eq!(views.latest().applied().map(|applied| applied.index), Some(0));

    let mut second = Box::pin(machine.apply(stream::iter([blank(1)])));
    // Entries are applied on another thread, so a single poll would prove nothing. Applying never takes this long.
    assert!(tokio::time::timeout(Duration::from_millis(300), &mut second).await.is_err());
    assert_eq!(views.latest().applied().map(|applied| applied.index), Some(0));
    durable.send_replace(DurableEnd::Below(2));
    second.await.unwrap();
    assert_eq!(views.latest().applied().map(|applied| applied.index), Some(1));

    durable.send_replace(DurableEnd::Failed);
    assert!(machine.apply(stream::iter([blank(2)])).await.is_err());
    assert_eq!(views.latest().applied().map(|applied| applied.index), Some(1));
}

/// openraft collects all entries of a backlog before it applies the first. This backlog takes several reads.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backlog_is_collected_without_its_proposals_and_applied_with_them() {
    let (_directory, mut log, mut machine) = Builder.build().await.unwrap();
    let proposal = |command| Payload::Normal(EntryData(Proposal { time_ms: 1, command }.encode()));
    let mut payloads = vec![proposal(put_tenant("t", 1))];
    for key in 0..10 {
        payloads.extend([proposal(put(&key.to_string(), &"v".repeat(600_000))), Payload::Blank]);
    }
    let entries = (0..).zip(payloads).map(|(index, payload)| Entry {
        log_id: log_id(1, index),
        payload,
    });
    let entries: Vec<_> = entries.collect();
    log.blocking_append(entries.clone()).await.unwrap();

    let collected: Vec<_> = log.entries_stream(..).await.try_collect().await.unwrap();
    let holds_data = |entry: &Entry| matches!(&entry.payload, Payload::Normal(data) if !data.0.is_empty());
    assert!(!collected.iter().any(holds_data), "the backlog is held in memory");

    let revision_after = async |machine: &mut StateMachine, entries: Vec<Entry>| {
        machine
            .apply(stream::iter(entries.into_iter().map(|entry| Ok((entry, None)))))
            .await?;
        match machine.get_current_snapshot().await?.unwrap().snapshot {
            SnapshotContents::View(view) => io::Result::Ok(view.revision()),
            SnapshotContents::Received(_) => panic!("a local snapshot is a view"),
        }
    };
    let (_other_directory, _, mut other) = Builder.build().await.unwrap();
    let error = revision_after(&mut other, collected.clone()).await.unwrap_err();
    assert_eq!(error.to_string(), "entry 0 is missing from the log");
    let expected = revision_after(&mut other, entries).await.unwrap();
    assert!(expected >= 10, "the puts were rejected");
    assert_eq!(revision_after(&mut machine, collected).await.unwrap(), expected);
}

type Storage = Suite<Types, LogStore, StateMachine, Builder, TempDir>;

macro_rules! suite {
    ($($test:ident)*) => {
        $(
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $test() -> io::Result<()> {
                let (_directory, log, machine) = Builder.build().await.map_err(io::Error::other)?;
                Storage::$test(log, machine).await
            }
        )*
    };
}

suite! {
    last_membership_in_log_initial
    last_membership_in_log
    last_membership_in_log_multi_step
    get_membership_initial
    get_membership_from_log_and_empty_sm
    get_membership_from_empty_log_and_sm
    get_membership_from_log_le_sm_last_applied
    get_membership_from_log_gt_sm_last_applied_1
    get_membership_from_log_gt_sm_last_applied_2
    get_initial_state_without_init
    get_initial_state_with_state
    get_initial_state_last_log_gt_sm
    get_initial_state_inverted_log_order
    get_initial_state_conflict_at_same_index
    save_vote
    get_log_entries
    limited_get_log_entries
    leader_bounded_stream
    entries_stream
    try_get_log_entry
    log_reader_reads_new_entries
    initial_logs
    get_log_state
    get_log_id
    last_id_in_log
    last_applied_state
    purge_logs_upto_0
    purge_logs_upto_5
    purge_logs_upto_20
    delete_logs_after_11
    delete_logs_after_5
    delete_logs_after_0
    delete_logs_after_none
    append_to_log
    apply_single
    apply_multiple
    get_initial_state_membership_from_empty_log_and_sm
    get_initial_state_membership_from_sm_inlog_is_smaller
    get_initial_state_membership_from_log_insm_is_smaller
    get_initial_state_last_log_lt_sm
    get_initial_state_last_log_lt_sm_past_snapshot
    get_initial_state_sm_lt_purged
    get_initial_state_log_ids
    get_initial_state_re_apply_committed
    snapshot_meta
    snapshot_meta_optional
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transfer_snapshot() -> io::Result<()> {
    Storage::transfer_snapshot(&Builder).await
}
