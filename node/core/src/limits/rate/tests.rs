//! Tests of the rate limiter on a paused clock.

use tokio::time::advance;

use super::*;
use crate::fixtures::request_rate;

const ACME: TenantId = TenantId(1);

/// Sends requests until one is rejected, and returns how many were allowed.
fn drain(limiter: &RateLimiter, limit: &RateLimit) -> u64 {
    (0..)
        .take_while(|_| limiter.try_acquire(ACME, limit, RateScope::Leader).is_ok())
        .count() as u64
}

#[tokio::test(start_paused = true)]
async fn burst_is_immediate_and_refills_at_the_rate() {
    let limiter = RateLimiter::new();
    for (rate, burst) in [(1_000, 2_000), (3, 7), (1, 1), (1_000_000, 10)] {
        let limit = request_rate(rate, burst);
        advance(Duration::from_secs(3_600)).await;
        assert_eq!(drain(&limiter, &limit), burst, "{limit:?}");
        // The clock is paused, so the bucket does not refill.
        assert_eq!(drain(&limiter, &limit), 0);
        let Err(exceeded) = limiter.try_acquire(ACME, &limit, RateScope::Leader) else {
            panic!("the bucket must be empty")
        };
        advance(exceeded.retry_after - Duration::from_nanos(1)).await;
        assert!(
            limiter.try_acquire(ACME, &limit, RateScope::Leader).is_err(),
            "{limit:?}: too early"
        );
        advance(Duration::from_nanos(1)).await;
        assert_eq!(drain(&limiter, &limit), 1, "{limit:?}: allowed exactly at retry_after");
        let mut later = 0;
        for _ in 0..100 {
            advance(Duration::from_millis(100)).await;
            later += drain(&limiter, &limit);
        }
        let expected = if burst < rate / 10 { 100 * burst } else { 10 * rate };
        assert!((expected - 1..=expected + 1).contains(&later), "{limit:?}: {later} in ten seconds");
    }
}

#[tokio::test(start_paused = true)]
async fn new_limit_applies_immediately() {
    let limiter = RateLimiter::new();
    let slow = request_rate(1, 10);
    assert_eq!(drain(&limiter, &slow), 10);
    // The debt is ten requests, not ten seconds.
    let fast = request_rate(1_000, 2_000);
    assert_eq!(drain(&limiter, &fast), 1_990);
    // The debt is capped at the new burst.
    assert_eq!(drain(&limiter, &slow), 0);
    advance(Duration::from_secs(10)).await;
    assert_eq!(drain(&limiter, &slow), 10);
}

#[tokio::test(start_paused = true)]
async fn tenants_and_scopes_have_separate_buckets() {
    let limiter = RateLimiter::new();
    let limit = request_rate(10, 10);
    assert_eq!(drain(&limiter, &limit), 10);
    assert_eq!(limiter.try_acquire(ACME, &limit, RateScope::Local), Ok(()));
    assert_eq!(limiter.try_acquire(TenantId(2), &limit, RateScope::Leader), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn bytes_are_charged_after_the_request() {
    let limiter = RateLimiter::new();
    let limit = RateLimit {
        bytes_per_second: Some(1_000),
        ..request_rate(1_000_000, 1_000_000)
    };
    let take = || limiter.try_acquire(ACME, &limit, RateScope::Leader);
    assert_eq!(take(), Ok(()));
    limiter.charge_bytes(ACME, RateScope::Leader, 999);
    assert_eq!(take(), Ok(()), "one byte is left");
    limiter.charge_bytes(ACME, RateScope::Leader, 5_001);
    let retry_after = Duration::from_secs(5);
    assert_eq!(take(), Err(RateExceeded { retry_after }));
    let status = limiter.status(ACME, &limit, RateScope::Leader);
    assert_eq!((status.bytes.unwrap().remaining, status.retry_after()), (0, retry_after));
    advance(retry_after + Duration::from_nanos(1)).await;
    assert_eq!(take(), Ok(()));
    // Removing the limit clears the debt.
    limiter.charge_bytes(ACME, RateScope::Leader, u64::MAX);
    let unlimited = RateLimit {
        bytes_per_second: None,
        ..limit
    };
    assert_eq!(limiter.try_acquire(ACME, &unlimited, RateScope::Leader), Ok(()));
    limiter.charge_bytes(ACME, RateScope::Leader, u64::MAX);
    assert_eq!(take(), Ok(()));
}

/// No value causes an overflow or a panic, or bypasses the limit.
#[tokio::test(start_paused = true)]
async fn extreme_values_saturate() {
    let limiter = RateLimiter::new();
    let numbers = [0, 1, 1 << 20, u64::MAX - 1, u64::MAX];
    for (tenant, (rate, burst)) in (1..).zip(numbers.iter().flat_map(|rate| numbers.map(|burst| (*rate, burst)))) {
        let limit = RateLimit {
            bytes_per_second: Some(rate.max(1)),
            ..request_rate(rate, burst)
        };
        let tenant = TenantId(tenant);
        assert_eq!(limiter.try_acquire(tenant, &limit, RateScope::Leader), Ok(()), "{limit:?}");
        let rest = limiter.try_acquire_many(tenant, &limit, RateScope::Leader, u64::MAX);
        assert!(rest.is_err_and(|partial| partial.granted <= burst), "{limit:?}");
        limiter.charge_bytes(tenant, RateScope::Leader, u64::MAX);
        limiter.charge_bytes(tenant, RateScope::Leader, u64::MAX);
        assert!(limiter.try_acquire(tenant, &limit, RateScope::Leader).is_err(), "{limit:?}");
        limiter.apply_rejection(
            tenant,
            &limit,
            RateExceeded {
                retry_after: Duration::MAX,
            },
        );
        assert_eq!(limiter.status(tenant, &limit, RateScope::Leader).requests.remaining, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn leader_rejection_empties_the_local_bucket() {
    let limiter = RateLimiter::new();
    let limit = request_rate(10, 100);
    assert_eq!(limiter.try_acquire(ACME, &limit, RateScope::Leader), Ok(()));
    let exceeded = RateExceeded {
        retry_after: Duration::from_millis(70),
    };
    limiter.apply_rejection(ACME, &limit, exceeded);
    assert_eq!(limiter.try_acquire(ACME, &limit, RateScope::Leader), Err(exceeded));
    advance(exceeded.retry_after).await;
    assert_eq!(drain(&limiter, &limit), 1);
}

/// A rejection for bytes leaves the request bucket unchanged, so requests pass once the byte limit changes.
#[tokio::test(start_paused = true)]
async fn byte_rejection_ends_when_the_byte_limit_is_removed() {
    let limiter = RateLimiter::new();
    let byte_limit = RateLimit {
        bytes_per_second: Some(1_000),
        ..request_rate(10, 100)
    };
    assert_eq!(limiter.try_acquire(ACME, &byte_limit, RateScope::Leader), Ok(()));
    let exceeded = RateExceeded {
        retry_after: Duration::from_secs(900),
    };
    limiter.apply_rejection(ACME, &byte_limit, exceeded);
    assert_eq!(limiter.try_acquire(ACME, &byte_limit, RateScope::Leader), Err(exceeded));
    assert_eq!(drain(&limiter, &request_rate(10, 100)), 99);
}

/// Concurrent callers share a single burst.
#[test]
fn threads_share_one_bucket() {
    let limiter = RateLimiter::new();
    let limit = request_rate(1, 10_000);
    let total: u64 = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..4).map(|_| scope.spawn(|| drain(&limiter, &limit))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).sum()
    });
    assert!((10_000..10_030).contains(&total), "{total}");
}
