//! Tests of the scheduler. They charge tenants directly, so that no result depends on the machine's speed.

use std::{
    future::poll_fn,
    pin::pin,
    sync::{Mutex, mpsc},
    task::Poll,
};

use futures::{FutureExt, future::join_all, poll};
use tokio::time::{advance, sleep};

use super::{account::LIGHT_BURST, gate::MAX_RESERVATION, *};

const HEAVY: TenantId = TenantId(1);
const LIGHT: TenantId = TenantId(2);

/// A scheduler on which `HEAVY` has used far more than its share, and `LIGHT` is active.
fn contended(cpus: u32) -> Scheduler {
    let scheduler = Scheduler::new(cpus);
    scheduler.mark_active(LIGHT);
    make_heavy(&scheduler, HEAVY);
    scheduler
}

fn make_heavy(scheduler: &Scheduler, tenant: TenantId) {
    scheduler.active_account(tenant).charge_step(3 * LIGHT_BURST);
}

async fn step(work: &mut Work) {
    poll_fn(|context| work.poll_step(context, |_| Poll::Ready(()))).await;
}

async fn request(scheduler: &Scheduler, tenant: TenantId) {
    step(&mut scheduler.begin(tenant, 1)).await;
}

#[tokio::test(start_paused = true)]
async fn only_a_heavy_tenant_beside_another_is_queued() {
    let scheduler = Scheduler::new(1);
    make_heavy(&scheduler, HEAVY);
    assert!(request(&scheduler, HEAVY).now_or_never().is_some(), "alone");
    assert!(request(&scheduler, LIGHT).now_or_never().is_some(), "light");
    assert_eq!(scheduler.stats().queued_steps, 0);
    request(&scheduler, HEAVY).await;
    let expected = SchedulerStats {
        heavy_tenants: 1,
        queued_steps: 1,
        throttle_level: 0,
    };
    assert_eq!(scheduler.stats(), expected);
    advance(Duration::from_millis(300)).await;
    assert!(request(&scheduler, HEAVY).now_or_never().is_some(), "its load has ended");
}

/// Like [`contended`] with one CPU, but four steps of `HEAVY` fit into a slice.
fn contended_with_short_steps() -> (Scheduler, Arc<Account>) {
    let scheduler = contended(1);
    let account = scheduler.active_account(HEAVY);
    (0..1_000).for_each(|_| account.charge_step(Duration::from_micros(60)));
    (scheduler, account)
}

#[tokio::test(start_paused = true)]
async fn short_steps_are_queued_only_beyond_a_slice() {
    let (scheduler, account) = contended_with_short_steps();
    for (burst, queued_steps) in [(4, 0), (4, 0), (10, 6), (4, 6)] {
        join_all((0..burst).filter_map(|_| account.pass_or_enqueue())).await;
        assert_eq!(scheduler.stats().queued_steps, queued_steps);
        sleep(Duration::from_millis(1)).await;
    }
    assert!(account.is_heavy() && request(&scheduler, HEAVY).now_or_never().is_some());
}

#[tokio::test(start_paused = true)]
async fn short_step_passes_neither_a_light_request_nor_a_queued_step() {
    let (scheduler, account) = contended_with_short_steps();
    let _light = scheduler.begin(LIGHT, 1);
    assert!(account.pass_or_enqueue().is_some(), "the CPU is reserved");

    let (_scheduler, account) = contended_with_short_steps();
    let _queued = account.enqueue_slice();
    assert!(account.pass_or_enqueue().is_some(), "a step is queued");
}

#[tokio::test(start_paused = true)]
async fn light_means_the_same_on_any_machine() {
    for cpus in [1, 2, 64] {
        let scheduler = contended(cpus);
        for _ in 0..100 {
            advance(Duration::from_millis(10)).await;
            scheduler.active_account(HEAVY).charge_step(Duration::from_millis(3));
            scheduler.active_account(LIGHT).charge_step(Duration::from_millis(2));
        }
        assert_eq!(
            [HEAVY, LIGHT].map(|tenant| scheduler.active_account(tenant).is_light()),
            [false, true],
            "{cpus} CPUs"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_light_tenant_goes_ahead_and_throttles_others() {
    let scheduler = Scheduler::new(2);
    let batch = Duration::from_millis(10);
    scheduler.mark_active(HEAVY);
    scheduler.mark_active(LIGHT);
    for (waiting, rows, pause) in [(HEAVY, 1_024, Duration::ZERO), (LIGHT, 64, MAX_LEVEL * batch)] {
        for _ in 0..100 {
            let started = Instant::now();
            assert!(!scheduler.charge_write(Some(HEAVY), batch));
            assert!(scheduler.charge_write(Some(LIGHT), batch / 100));
            scheduler.record_wait([waiting], Wait::Commit, started);
            advance(batch).await;
            scheduler.record_wait([waiting], Wait::Commit, started);
        }
        assert_eq!((scheduler.slice().rows, scheduler.pause_after(batch)), (rows, pause));
    }
    advance(Duration::from_secs(1)).await;
    assert!(scheduler.charge_write(Some(HEAVY), batch / 10), "its load has ended");
}

#[tokio::test(start_paused = true)]
async fn idle_tenant_stops_competing_and_is_forgotten() {
    let scheduler = contended(1);
    let mut long_request = scheduler.begin(HEAVY, 1);
    for _ in 0..2 {
        assert!(scheduler.is_contended());
        advance(ACTIVITY_INTERVAL).await;
        step(&mut long_request).await;
        scheduler.expire_inactive();
    }
    assert!(!scheduler.is_contended());
    assert_eq!(scheduler.accounts.read().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn waiting_stream_is_queued_again_only_after_a_wakeup() {
    let scheduler = contended(1);
    let mut work = scheduler.begin(HEAVY, 1);
    let (event, mut events) = tokio::sync::oneshot::channel();
    let mut stream = poll_fn(|context| work.poll_step(context, |context| events.poll_unpin(context)));
    for _ in 0..5 {
        assert!(poll!(&mut stream).is_pending());
        sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(scheduler.stats().queued_steps, 1);
    event.send(()).unwrap();
    stream.await.unwrap();
    assert_eq!(scheduler.stats().queued_steps, 2);
}

#[tokio::test(start_paused = true)]
async fn heavy_tenants_run_in_proportion_to_their_weights() {
    let scheduler = contended(1);
    make_heavy(&scheduler, LIGHT);
    let order = Mutex::new(Vec::new());
    // The tenant with the lower weight comes first, with more requests.
    let requests = [(HEAVY, 1); 60].into_iter().chain([(LIGHT, 3); 30]).map(async |(tenant, weight)| {
        step(&mut scheduler.begin(tenant, weight)).await;
        order.lock().unwrap().push(tenant);
    });
    join_all(requests).await;
    let order = order.into_inner().unwrap();
    assert_eq!(order[..40].iter().filter(|tenant| **tenant == LIGHT).count(), 30);
}

#[tokio::test(start_paused = true)]
async fn light_request_reserves_one_cpu_until_it_ends() {
    for (cpus, is_paused) in [(1, true), (2, false)] {
        let scheduler = contended(cpus);
        let mut light = scheduler.begin(LIGHT, 1);
        let mut heavy = pin!(request(&scheduler, HEAVY));
        assert!(poll!(&mut heavy).is_pending());
        sleep(Duration::from_millis(1)).await;
        assert_eq!(poll!(&mut heavy).is_pending(), is_paused, "{cpus} CPUs");
        if is_paused {
            let ended = Instant::now();
            light.finish_handler(0);
            heavy.await;
            assert_eq!(ended.elapsed(), Duration::ZERO);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn light_request_that_waits_loses_its_reservation() {
    let scheduler = contended(1);
    let _waiting = scheduler.begin(LIGHT, 1);
    let started = Instant::now();
    for _ in 0..10 {
        request(&scheduler, HEAVY).await;
    }
    assert_eq!(started.elapsed(), MAX_RESERVATION);
}

#[tokio::test(start_paused = true)]
async fn light_requests_stop_a_heavy_tenant_for_half_of_the_time_at_most() {
    let scheduler = contended(1);
    let mut paused = Duration::ZERO;
    for _ in 0..500 {
        make_heavy(&scheduler, HEAVY);
        let _light = scheduler.begin(LIGHT, 1);
        let started = Instant::now();
        request(&scheduler, HEAVY).await;
        paused += started.elapsed();
        advance(Duration::from_millis(1)).await;
    }
    assert!(
        (400..=520).contains(&paused.as_millis()),
        "paused for {paused:?}, and ran for 500 ms"
    );
}

#[tokio::test(start_paused = true)]
async fn request_that_is_never_polled_again_does_not_block_the_gate() {
    let scheduler = contended(1);
    let mut stuck = pin!(request(&scheduler, HEAVY));
    assert!(poll!(&mut stuck).is_pending());
    let started = Instant::now();
    request(&scheduler, HEAVY).await;
    assert_eq!(started.elapsed(), Duration::ZERO);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn parsing_a_large_body_does_not_block_the_worker() {
    let mut work = contended(1).begin(LIGHT, 1);
    let parse = move |_: &mut std::task::Context<'_>| {
        before_processing(1 << 20);
        let (sender, receiver) = mpsc::channel();
        tokio::spawn(async move { sender.send(()) });
        Poll::Ready(receiver.recv_timeout(Duration::from_secs(30)))
    };
    let handler = tokio::spawn(poll_fn(move |context| work.poll_step(context, parse)));
    assert_eq!(handler.await.unwrap(), Ok(()), "the other task ran meanwhile");
}

/// Each handoff of a worker may start a thread, and the allocator keeps memory for each thread.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn short_polls_stay_on_their_worker() {
    let scheduler = contended(1);
    let requests = tokio::spawn(async move {
        let mut threads = std::collections::HashSet::new();
        for _ in 0..100 {
            make_heavy(&scheduler, HEAVY);
            let mut work = scheduler.begin(HEAVY, 1);
            let poll = |_: &mut std::task::Context<'_>| {
                before_processing(1 << 10);
                Poll::Ready(std::thread::current().id())
            };
            threads.insert(poll_fn(|context| work.poll_step(context, poll)).await);
        }
        threads.len()
    });
    assert_eq!(requests.await.unwrap(), 1);
}

#[tokio::test]
async fn blocking_work_is_charged_to_its_request_and_waits_at_checkpoints() {
    let scheduler = Arc::new(contended(1));
    let observed = Arc::clone(&scheduler);
    let mut scan = Some(move || {
        let started = std::time::Instant::now();
        while observed.stats().queued_steps < 3 && started.elapsed() < Duration::from_secs(30) {
            make_heavy(&observed, LIGHT);
            checkpoint();
        }
    });
    let mut work = scheduler.begin(LIGHT, 1);
    let scan = poll_fn(|context| work.poll_step(context, |_| Poll::Ready(charged(scan.take().unwrap())))).await;
    tokio::task::spawn_blocking(scan).await.unwrap();
    assert_eq!(scheduler.stats().queued_steps, 3);
}

#[tokio::test(start_paused = true)]
async fn long_work_continues_before_its_tenant_begins_more() {
    let scheduler = contended(1);
    let account = scheduler.active_account(HEAVY);
    let mut new_request = account.pass_or_enqueue().unwrap();
    let mut slice = account.enqueue_slice().await.unwrap();
    for _ in 0..3 {
        sleep(Duration::from_millis(1)).await;
        let next = account.enqueue_slice();
        drop(slice);
        slice = next.await.unwrap();
    }
    assert!(poll!(&mut new_request).is_pending());

    drop(slice);
    new_request.await.unwrap();
}

#[test]
fn queued_steps_are_released_when_the_runtime_shuts_down() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let scheduler = contended(1);
    let mut released = {
        let _context = runtime.enter();
        scheduler.active_account(HEAVY).pass_or_enqueue().unwrap()
    };
    drop(runtime);
    assert_eq!(released.try_recv(), Err(tokio::sync::oneshot::error::TryRecvError::Closed));
}
