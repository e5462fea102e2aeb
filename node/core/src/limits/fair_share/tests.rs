//! Tests of fair sharing between tenants.

use std::{sync::Mutex, time::Duration};

use futures::FutureExt;

use super::*;

const A: TenantId = TenantId(1);
const B: TenantId = TenantId(2);
const C: TenantId = TenantId(3);

fn deadline() -> Instant {
    Instant::now() + Duration::from_secs(10)
}

/// Acquires shares of size 1 until the tenant reaches its threshold.
fn fill(pool: &Arc<SharePool>, tenant: TenantId) -> Vec<Share> {
    std::iter::from_fn(|| pool.try_acquire(tenant, 1)).collect()
}

#[tokio::test]
async fn greedy_tenant_leaves_as_much_free_as_it_holds() {
    let pool = SharePool::new(120);
    let first = fill(&pool, A);
    assert_eq!(first.len(), 60, "a single tenant gets half");
    let second = fill(&pool, B);
    assert_eq!(second.len(), 30, "half of what is left");
    assert!(pool.try_acquire(C, 15).is_some(), "a new tenant is served immediately");
    assert!(pool.try_acquire(A, 1).is_none());
    drop(first);
    // B holds 30 of 120 and 90 are free, so B may grow to half of the capacity.
    assert_eq!(fill(&pool, B).len(), 30);
    drop(second);
    assert_eq!(pool.held(), 0);
    assert!(pool.state.lock().accounts.is_empty(), "idle tenants are removed");
    assert!(pool.try_acquire(A, 120).is_some(), "one request may take the whole capacity");
    assert!(pool.try_acquire(A, 121).is_none());
}

#[tokio::test]
async fn no_tenant_waits_behind_another() {
    let pool = SharePool::new(100);
    let mut held_by_a = fill(&pool, A);
    let waiting_a: Vec<_> = (0..3).map(|_| pool.acquire(A, 10, deadline())).collect();
    let mut waiting_a = futures::future::join_all(waiting_a).boxed();
    assert!(waiting_a.as_mut().now_or_never().is_none(), "A is at its threshold");
    assert!(pool.acquire(B, 20, deadline()).now_or_never().is_some(), "B is not");

    // Both tenants wait, and released capacity is granted round-robin.
    let large = pool.try_acquire(B, 25).unwrap();
    let mut waiting_b = pool.acquire(B, 30, deadline()).boxed();
    assert!(waiting_b.as_mut().now_or_never().is_none());
    held_by_a.truncate(20);
    assert!(waiting_b.as_mut().now_or_never().is_none());
    drop(large);
    assert!(waiting_b.as_mut().now_or_never().is_some_and(|share| share.is_ok()));
    held_by_a.clear();
    let granted = waiting_a.now_or_never().unwrap();
    assert!(granted.iter().all(Result::is_ok));
}

#[tokio::test(start_paused = true)]
async fn timed_out_or_canceled_waiter_leaks_nothing() {
    let pool = SharePool::new(10);
    let five = pool.try_acquire(A, 5).unwrap();
    let started = Instant::now();
    let wait = Duration::from_millis(500);
    assert!(pool.acquire(A, 6, started + wait).await.is_err());
    assert_eq!(started.elapsed(), wait);
    let mut large = pool.acquire(A, 6, deadline()).boxed();
    assert!(large.as_mut().now_or_never().is_none());
    let mut small = pool.acquire(A, 1, deadline()).boxed();
    assert!(
        small.as_mut().now_or_never().is_none(),
        "it queues behind the same tenant's larger request"
    );
    drop(five);
    assert!(large.now_or_never().unwrap().is_ok());
    // Canceled after it was granted, but before it was polled again.
    drop(small);
    assert_eq!(pool.held(), 0);
    let state = pool.state.lock();
    assert!(state.accounts.is_empty() && state.round_robin.is_empty());
}

#[tokio::test]
async fn partly_grown_shares_do_not_deadlock() {
    let pool = SharePool::new(100);
    // One tenant has ten bodies that need 20 each. They hold 5 each, which reaches the threshold.
    let mut bodies: Vec<Share> = (0..10).map(|_| pool.try_acquire(A, 5).unwrap()).collect();
    assert!(pool.acquire(A, 1, deadline()).now_or_never().is_none(), "no new share is granted");
    let order = Arc::new(Mutex::new(Vec::new()));
    let growing = bodies.drain(..).enumerate().map(|(number, mut body)| {
        let order = Arc::clone(&order);
        async move {
            for size in 6..=20 {
                body.grow(size, deadline()).await.unwrap();
                tokio::task::yield_now().await;
            }
            order.lock().unwrap().push(number);
        }
    });
    futures::future::join_all(growing).await;
    assert_eq!(order.lock().unwrap().len(), 10);
    assert_eq!(order.lock().unwrap()[0], 0, "the oldest share finishes first");
    assert_eq!(pool.held(), 0);
}

#[tokio::test]
async fn shrinking_a_share_wakes_waiters() {
    let pool = SharePool::new(10);
    let mut page = pool.try_acquire(A, 5).unwrap();
    let mut waiting = pool.acquire(A, 2, deadline()).boxed();
    assert!(waiting.as_mut().now_or_never().is_none());
    page.shrink(1);
    let other = waiting.now_or_never().unwrap().unwrap();
    assert_eq!(pool.held(), 3);
    assert!(page.try_grow(3) && !page.try_grow(9));
    drop((page, other));
    assert_eq!(pool.held(), 0);
}
