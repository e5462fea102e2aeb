//! Tests of the proposal queue, batching and the in-flight limits.

use std::time::Duration;

use futures::FutureExt;
use kvfleet_api::error::Outcome;
use tokio::{sync::oneshot, time::Instant};

use super::{
    in_flight::InFlight,
    prepared::PreparedCommand,
    queue::{EntryLimit, MAX_ENTRY_BYTES, MAX_ENTRY_RECORDS, Priority::Bulk, ProposalQueue, QueuedCommand},
};
use crate::{
    raft::{
        core::leader::Leadership,
        engine::encoding::ProposeAttempt,
        error::ProposeError,
        pipeline_depth::MAX_SMALL_IN_FLIGHT,
        tests::commands::{self, delete_op},
    },
    state::{Command, TenantId, WorkLimit, Write},
};

fn put(key: &str, bytes: usize) -> PreparedCommand {
    PreparedCommand::new(commands::put(key, &"v".repeat(bytes))).0
}

fn sweep() -> PreparedCommand {
    PreparedCommand::new(Command::Sweep { limit: WorkLimit::STEP }).0
}

fn deadline() -> Instant {
    Instant::now() + Duration::from_secs(10)
}

async fn push(queue: &ProposalQueue, prepared: PreparedCommand) -> oneshot::Receiver<ProposeAttempt> {
    queue.push(prepared, Bulk, 1, deadline()).await.unwrap()
}

/// Takes the next batch, with batching enabled.
fn take(queue: &ProposalQueue) -> Vec<QueuedCommand> {
    queue.take(Bulk, Instant::now(), EntryLimit::Full)
}

/// Pushes commands until the queue is full.
async fn push_all(queue: &ProposalQueue, all: impl IntoIterator<Item = PreparedCommand>) -> Vec<oneshot::Receiver<ProposeAttempt>> {
    let mut receivers = Vec::new();
    for prepared in all {
        match tokio::time::timeout(Duration::ZERO, queue.push(prepared, Bulk, 1, deadline())).await {
            Ok(receiver) => receivers.push(receiver.unwrap()),
            Err(_) => break,
        }
    }
    receivers
}

/// The encoded lengths of a batch's commands.
fn lengths(batch: &[QueuedCommand]) -> Vec<usize> {
    batch.iter().map(|queued| queued.prepared.bytes().len()).collect()
}

fn is_timed_out(attempt: &ProposeAttempt) -> bool {
    let outcome = Outcome::NotApplied;
    matches!(attempt, ProposeAttempt::Done(Err(error)) if *error == ProposeError::Deadline { outcome })
}

#[tokio::test(start_paused = true)]
async fn writes_are_batched_in_order_within_the_entry_limits() {
    let queue = ProposalQueue::new();
    let _small = push_all(&queue, (0..MAX_ENTRY_RECORDS + 10).map(|number| put("k", number / 8))).await;
    let first = take(&queue);
    assert!(lengths(&first).is_sorted());
    assert_eq!(first.len(), MAX_ENTRY_RECORDS);
    assert_eq!(take(&queue).len(), 10);
    assert!(take(&queue).is_empty());

    let _larger = push_all(&queue, vec![put("k", 60 << 10); 40]).await;
    let batch = take(&queue);
    let bytes: usize = lengths(&batch).iter().sum();
    assert!(
        batch.len() > 10 && bytes <= MAX_ENTRY_BYTES,
        "{} writes of {bytes} bytes",
        batch.len()
    );
}

#[tokio::test(start_paused = true)]
async fn background_command_gets_its_own_entry() {
    let queue = ProposalQueue::new();
    let _receivers = push_all(&queue, [put("a", 100 << 10), sweep(), sweep(), put("b", 100 << 10)]).await;
    for expected in [vec![true, true], vec![false], vec![false]] {
        let writes: Vec<_> = take(&queue).iter().map(|queued| queued.prepared.is_write()).collect();
        assert_eq!(writes, expected);
    }
}

fn deletions(count: usize) -> PreparedCommand {
    deletions_of(1, count)
}

fn deletions_of(tenant: u32, count: usize) -> PreparedCommand {
    let operations = (0..count).map(|number| delete_op(&number.to_string())).collect();
    PreparedCommand::new(Command::Write(Write {
        all_or_nothing: true,
        ..Write::new(TenantId(tenant), operations)
    }))
    .0
}

/// A multi-operation write counts with all the records that it may touch.
#[tokio::test(start_paused = true)]
async fn multi_operation_writes_share_an_entry_up_to_the_record_limit() {
    let queue = ProposalQueue::new();
    let batches = [
        deletions(100),
        put("a", 1),
        deletions(MAX_ENTRY_RECORDS - 101),
        put("b", 1),
        deletions(MAX_ENTRY_RECORDS + 1),
    ];
    let _receivers = push_all(&queue, batches).await;
    assert_eq!([(); 3].map(|()| take(&queue).len()), [3, 1, 1]);
}

#[test]
fn third_attempt_after_full_entries_shares_no_entry() {
    let mut write = put("k", 1);
    let attempts = [(); 2].map(|()| {
        write.widen();
        write.shared_records()
    });
    assert_eq!(attempts, [Some(32), None]);
}

#[tokio::test(start_paused = true)]
async fn full_queue_of_large_writes_does_not_block_other_classes() {
    let queue = ProposalQueue::new();
    let _large = push_all(&queue, std::iter::repeat(put("k", 8 << 20))).await;
    let mut more = Box::pin(queue.push(put("k", 8 << 20), Bulk, 1, deadline()));
    assert!(futures::poll!(&mut more).is_pending());
    let others = push_all(&queue, [put("small", 1), sweep()]).await;
    assert_eq!(others.len(), 2, "the other classes have capacity");
    let taken: Vec<_> = (0..3).flat_map(|_| lengths(&take(&queue))).collect();
    assert_eq!(taken.iter().filter(|length| **length < 100).count(), 2, "{taken:?}");
}

#[tokio::test(start_paused = true)]
async fn a_small_write_waits_for_one_large_entry_at_most() {
    let queue = ProposalQueue::new();
    let _large = push_all(&queue, vec![put("large", 2 << 20); 6]).await;
    drop(take(&queue));
    let _small = push(&queue, put("small", 1)).await;
    let taken = [(); 2].map(|()| lengths(&take(&queue)));
    assert!(taken.iter().any(|batch| batch.iter().all(|length| *length < 100)), "{taken:?}");
    // Large writes do not starve either.
    let _small = push_all(&queue, vec![put("small", 1); 10_000]).await;
    let taken = [(); 3].map(|()| lengths(&take(&queue)));
    assert!(taken.iter().flatten().any(|length| *length > 1 << 20));
}

const SLICE: EntryLimit = EntryLimit::Cost(Duration::from_millis(1));

fn tenants(batch: &[QueuedCommand]) -> Vec<u32> {
    batch.iter().map(|queued| queued.prepared.payer().unwrap().0).collect()
}

#[tokio::test(start_paused = true)]
async fn light_tenants_write_is_next_and_does_not_share_an_entry_with_a_batch() {
    let queue = ProposalQueue::new();
    let _batches = push_all(&queue, vec![deletions_of(1, 1_000); 20]).await;
    assert_eq!(tenants(&queue.take(Bulk, Instant::now(), SLICE)), [1]);
    let _light = push(&queue, deletions_of(2, 1)).await;
    assert_eq!([(); 2].map(|()| tenants(&queue.take(Bulk, Instant::now(), SLICE))), [[2], [1]]);
}

#[tokio::test(start_paused = true)]
async fn weights_divide_the_records_of_the_entries() {
    let queue = ProposalQueue::new();
    let mut receivers = Vec::new();
    for _ in 0..2_000 {
        receivers.push(queue.push(deletions_of(1, 10), Bulk, 1, deadline()).await.unwrap());
        receivers.push(queue.push(deletions_of(2, 2), Bulk, 3, deadline()).await.unwrap());
    }
    let taken: Vec<_> = (0..20).flat_map(|_| tenants(&queue.take(Bulk, Instant::now(), SLICE))).collect();
    let writes = |tenant| taken.iter().filter(|taken| **taken == tenant).count();
    let records = [10 * writes(1), 2 * writes(2)];
    assert!(records[0] + records[1] <= 2_000, "an entry has at most 100 records: {records:?}");
    assert!((2.7..3.3).contains(&(records[1] as f64 / records[0] as f64)), "{records:?}");
}

#[tokio::test(start_paused = true)]
async fn tenant_that_fills_the_queue_does_not_keep_another_out() {
    let queue = ProposalQueue::new();
    let full = push_all(&queue, std::iter::repeat(deletions_of(1, 1))).await;
    assert_eq!(push_all(&queue, std::iter::repeat(deletions_of(2, 1))).await.len(), 8);
    // Those writes held no capacity, so they free none.
    while !take(&queue).is_empty() {}
    assert_eq!(push_all(&queue, std::iter::repeat(deletions_of(1, 1))).await.len(), full.len());
}

#[tokio::test(start_paused = true)]
async fn a_write_whose_deadline_has_passed_is_not_proposed() {
    let queue = ProposalQueue::new();
    let late = queue
        .push(put("late", 1), Bulk, 1, Instant::now() + Duration::from_secs(1))
        .await
        .unwrap();
    let _in_time = push(&queue, put("in time", 2)).await;
    tokio::time::advance(Duration::from_secs(1)).await;
    assert_eq!(lengths(&take(&queue)), [put("in time", 2).bytes().len()]);
    assert!(is_timed_out(&late.await.unwrap()));
}

#[tokio::test(start_paused = true)]
async fn deadlines_expire_while_nothing_is_taken() {
    let queue = ProposalQueue::new();
    let started = Instant::now();
    let mut queued = Vec::new();
    for seconds in [3, 1, 2] {
        let deadline = started + Duration::from_secs(seconds);
        queued.push(queue.push(put("k", 1), Bulk, 1, deadline).await.unwrap());
    }
    assert_eq!(queue.next_check(), Some(started + Duration::from_secs(1)));
    tokio::time::advance(Duration::from_secs(1)).await;
    queue.expire(Instant::now(), None);
    assert_eq!(queue.next_check(), Some(started + Duration::from_secs(2)));
    assert!(is_timed_out(&queued.remove(1).await.unwrap()));
    assert_eq!(take(&queue).len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_write_without_a_waiter_is_not_proposed() {
    let queue = ProposalQueue::new();
    drop(push(&queue, put("gone", 1)).await);
    assert!(take(&queue).is_empty());
}

#[tokio::test(start_paused = true)]
async fn push_to_a_full_queue_waits_for_capacity_or_the_deadline() {
    let queue = ProposalQueue::new();
    let receivers = push_all(&queue, std::iter::repeat(put("k", 1 << 20))).await;
    assert!((16..64).contains(&receivers.len()), "{} MiB wait", receivers.len());
    let refused = queue
        .push(put("k", 1 << 20), Bulk, 1, Instant::now() + Duration::from_secs(1))
        .await;
    assert!(is_timed_out(&refused.unwrap_err()));
    let (taken, pushed) = tokio::join!(async { take(&queue) }, queue.push(put("k", 1 << 20), Bulk, 1, deadline()));
    assert_eq!((taken.len(), pushed.is_ok()), (1, true));
}

#[tokio::test(start_paused = true)]
async fn closed_queue_reports_commands_as_not_proposed() {
    let queue = ProposalQueue::new();
    let receiver = push(&queue, put("a", 1)).await;
    queue.close();
    assert!(matches!(receiver.await.unwrap(), ProposeAttempt::NotProposed));
    let refused = queue.push(put("b", 1), Bulk, 1, deadline()).await;
    assert!(matches!(refused, Err(ProposeAttempt::NotProposed)));
}

#[tokio::test(start_paused = true)]
async fn dropped_responder_reports_an_unknown_outcome_once_proposed() {
    let queue = ProposalQueue::new();
    let receiver = push(&queue, put("a", 1)).await;
    let mut batch = take(&queue);
    batch[0].responder.mark_proposed();
    drop(batch);
    let outcome = Outcome::Unknown;
    let result = receiver.await.unwrap();
    assert!(
        matches!(&result, ProposeAttempt::Done(Err(error)) if *error == ProposeError::NoLeader { outcome }),
        "{result:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn light_entries_are_pipelined_only_behind_a_bulk_entry() {
    let add = |in_flight: &mut InFlight| in_flight.add(Vec::new(), 100, 1, oneshot::channel().1);
    let mut bulk = InFlight::default();
    for expected in [1, 4] {
        let mut light = InFlight::default();
        while light.active < 10 && light.has_capacity_behind(&bulk, EntryLimit::Cost(Duration::MAX)) {
            add(&mut light);
        }
        assert_eq!(light.active, expected);
        add(&mut bulk);
    }
}

/// Large entries are pipelined whatever they wait for. Without batching, many entries may be in flight.
#[tokio::test(start_paused = true)]
async fn large_or_unbatched_entries_are_always_pipelined() {
    let mut in_flight = InFlight::default();
    let mut senders = Vec::new();
    let mut add = |in_flight: &mut InFlight, bytes| {
        let (sender, receiver) = oneshot::channel();
        in_flight.add(Vec::new(), bytes, 1, receiver);
        senders.push(sender);
    };
    assert!(in_flight.has_capacity(EntryLimit::Full));
    add(&mut in_flight, 100);
    assert!(!in_flight.has_capacity(EntryLimit::Full));
    add(&mut in_flight, 1 << 20);
    assert!(in_flight.has_capacity(EntryLimit::Full));
    assert!(
        !in_flight.has_capacity(EntryLimit::Cost(Duration::ZERO)),
        "the work in flight is bounded"
    );
    add(&mut in_flight, 1 << 20);
    add(&mut in_flight, 1 << 20);
    assert!(!in_flight.has_capacity(EntryLimit::Full), "four entries are in flight");
    // Entries that may never be resolved do not count against the limit.
    let grace = Duration::from_secs(1);
    assert_eq!(in_flight.update_leadership(Leadership::NONE, grace), Some(Instant::now() + grace));
    assert!(in_flight.has_capacity(EntryLimit::Full));
}

/// Returns an empty pipeline whose entries have waited this long.
fn after_waits_of(wait: Duration) -> InFlight {
    let mut in_flight = InFlight::default();
    in_flight.depth.record(wait);
    in_flight
}

/// Adds an entry of `writes` small writes.
async fn add_entry(in_flight: &mut InFlight, writes: usize) {
    let queue = ProposalQueue::new();
    let _receivers = push_all(&queue, vec![put("k", 1); writes]).await;
    in_flight.add(take(&queue), 100 * writes, 1, oneshot::channel().1);
}

#[tokio::test(start_paused = true)]
async fn small_entry_is_pipelined_once_it_has_its_share_of_the_writes_in_flight() {
    for (wait_us, writes, expected) in [(700, 1, None), (1_500, 10, Some(10)), (3_800, 4, Some(1)), (3_800, 48, Some(12))] {
        let mut in_flight = after_waits_of(Duration::from_micros(wait_us));
        add_entry(&mut in_flight, writes).await;
        assert_eq!(
            in_flight.min_pipelined_batch(EntryLimit::Full),
            expected,
            "{wait_us} µs, {writes} writes"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn pipelined_small_entries_are_bounded_in_number_and_work() {
    let mut in_flight = after_waits_of(Duration::from_secs(1));
    add_entry(&mut in_flight, 24).await;
    assert!(in_flight.min_pipelined_batch(SLICE).is_some());
    add_entry(&mut in_flight, 1).await;
    assert_eq!(in_flight.min_pipelined_batch(SLICE), None, "half a slice is in flight");

    while in_flight.active < 100 && in_flight.min_pipelined_batch(EntryLimit::Full).is_some() {
        add_entry(&mut in_flight, 1).await;
    }
    assert_eq!(in_flight.active, MAX_SMALL_IN_FLIGHT);
}

#[tokio::test(start_paused = true)]
async fn proposer_is_woken_by_the_push_that_completes_its_batch() {
    let queue = ProposalQueue::new();
    let _first = push(&queue, put("a", 1)).await;
    // The first push has set the next deadline.
    queue.notified().await;
    assert!(!queue.has_at_least(Bulk, 3));

    let _second = push(&queue, sweep()).await;
    assert!(queue.notified().now_or_never().is_none());
    let _third = push(&queue, put("b", 1)).await;
    assert!(queue.notified().now_or_never().is_some());
    assert!(queue.has_at_least(Bulk, 3));

    assert_eq!(take(&queue).len(), 2);
    assert_eq!([1, 2].map(|count| queue.has_at_least(Bulk, count)), [true, false]);
    queue.reject_all();
    assert!(!queue.has_at_least(Bulk, 1));
}

#[tokio::test(start_paused = true)]
async fn log_is_shared_for_some_time_after_a_second_writer() {
    let queue = ProposalQueue::new();
    push_all(&queue, [deletions_of(1, 1), sweep(), deletions_of(1, 1)]).await;
    assert!(!queue.is_shared());
    push_all(&queue, [deletions_of(2, 1), deletions_of(1, 1)]).await;
    for expected in [true, false] {
        tokio::time::advance(Duration::from_secs(5)).await;
        push_all(&queue, [deletions_of(1, 1)]).await;
        assert_eq!(queue.is_shared(), expected);
    }
}
