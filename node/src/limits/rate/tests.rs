//! The buckets alone, on a clock that only the test moves.

use tokio::time::advance;

use super::*;

const ACME: TenantId = TenantId(1);

fn limit(requests_per_second: u64, burst: u64) -> RateLimit {
    RateLimit {
        requests_per_second,
        burst,
        bytes_per_second: None,
    }
}

/// So many requests are let in at this moment.
fn served(rates: &Rates, limit: &RateLimit) -> u64 {
    (0..).take_while(|_| rates.take(ACME, limit, Way::Leader).is_ok()).count() as u64
}

#[tokio::test(start_paused = true)]
async fn a_burst_comes_at_once_and_then_the_rate() {
    let rates = Rates::new();
    for (rate, burst) in [(1_000, 2_000), (3, 7), (1, 1), (1_000_000, 10)] {
        let limit = limit(rate, burst);
        advance(Duration::from_secs(3_600)).await;
        assert_eq!(served(&rates, &limit), burst, "{limit:?}");
        // The clock stands still, so nothing comes back.
        assert_eq!(served(&rates, &limit), 0);
        let Err(over) = rates.take(ACME, &limit, Way::Leader) else {
            panic!("full")
        };
        advance(over.wait - Duration::from_nanos(1)).await;
        assert!(rates.take(ACME, &limit, Way::Leader).is_err(), "{limit:?}: too early");
        advance(Duration::from_nanos(1)).await;
        assert_eq!(served(&rates, &limit), 1, "{limit:?}: as soon as was said");
        let mut later = 0;
        for _ in 0..100 {
            advance(Duration::from_millis(100)).await;
            later += served(&rates, &limit);
        }
        let most = if burst < rate / 10 { 100 * burst } else { 10 * rate };
        assert!((most - 1..=most + 1).contains(&later), "{limit:?}: {later} in ten seconds");
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_limit_holds_at_once() {
    let rates = Rates::new();
    let slow = limit(1, 10);
    assert_eq!(served(&rates, &slow), 10);
    // What is owed is ten requests, not ten seconds.
    let fast = limit(1_000, 2_000);
    assert_eq!(served(&rates, &fast), 1_990);
    // And no tenant owes more than the new burst.
    assert_eq!(served(&rates, &slow), 0);
    advance(Duration::from_secs(10)).await;
    assert_eq!(served(&rates, &slow), 10);
}

#[tokio::test(start_paused = true)]
async fn tenants_and_ways_have_buckets_of_their_own() {
    let (rates, limit) = (Rates::new(), limit(10, 10));
    assert_eq!(served(&rates, &limit), 10);
    assert_eq!(rates.take(ACME, &limit, Way::Local), Ok(()));
    assert_eq!(rates.take(TenantId(2), &limit, Way::Leader), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn bytes_are_paid_for_afterwards() {
    let rates = Rates::new();
    let limit = RateLimit {
        bytes_per_second: Some(1_000),
        ..limit(1_000_000, 1_000_000)
    };
    let take = || rates.take(ACME, &limit, Way::Leader);
    assert_eq!(take(), Ok(()));
    rates.spend(ACME, Way::Leader, 999);
    assert_eq!(take(), Ok(()), "there is one left");
    rates.spend(ACME, Way::Leader, 5_001);
    let wait = Duration::from_secs(5);
    assert_eq!(take(), Err(Over { wait }));
    let standing = rates.standing(ACME, &limit, Way::Leader);
    assert_eq!((standing.bytes.unwrap().now, standing.wait()), (0, wait));
    advance(wait + Duration::from_nanos(1)).await;
    assert_eq!(take(), Ok(()));
    // Without a limit nothing is owed any more.
    rates.spend(ACME, Way::Leader, u64::MAX);
    let free = RateLimit {
        bytes_per_second: None,
        ..limit
    };
    assert_eq!(rates.take(ACME, &free, Way::Leader), Ok(()));
    rates.spend(ACME, Way::Leader, u64::MAX);
    assert_eq!(take(), Ok(()));
}

/// No number, however large, wraps around, panics, or opens the bucket.
#[tokio::test(start_paused = true)]
async fn huge_numbers_are_only_large() {
    let rates = Rates::new();
    let numbers = [0, 1, 1 << 20, u64::MAX - 1, u64::MAX];
    for (tenant, (rate, burst)) in (1..).zip(numbers.iter().flat_map(|rate| numbers.map(|burst| (*rate, burst)))) {
        let limit = RateLimit {
            bytes_per_second: Some(rate.max(1)),
            ..limit(rate, burst)
        };
        let tenant = TenantId(tenant);
        assert_eq!(rates.take(tenant, &limit, Way::Leader), Ok(()), "{limit:?}");
        let rest = rates.take_some(tenant, &limit, Way::Leader, u64::MAX);
        assert!(rest.is_err_and(|short| short.served <= burst), "{limit:?}");
        rates.spend(tenant, Way::Leader, u64::MAX);
        rates.spend(tenant, Way::Leader, u64::MAX);
        assert!(rates.take(tenant, &limit, Way::Leader).is_err(), "{limit:?}");
        rates.learn(tenant, &limit, Over { wait: Duration::MAX });
        assert_eq!(rates.standing(tenant, &limit, Way::Leader).requests.now, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_refusal_by_the_leader_empties_the_bucket_here() {
    let (rates, limit) = (Rates::new(), limit(10, 100));
    assert_eq!(rates.take(ACME, &limit, Way::Leader), Ok(()));
    let over = Over {
        wait: Duration::from_millis(70),
    };
    rates.learn(ACME, &limit, over);
    assert_eq!(rates.take(ACME, &limit, Way::Leader), Err(over));
    advance(over.wait).await;
    assert_eq!(served(&rates, &limit), 1);
}

/// Then the bucket of requests stays as it was: another limit of bytes must let them through.
#[tokio::test(start_paused = true)]
async fn a_refusal_for_bytes_ends_with_their_limit() {
    let rates = Rates::new();
    let few = RateLimit {
        bytes_per_second: Some(1_000),
        ..limit(10, 100)
    };
    assert_eq!(rates.take(ACME, &few, Way::Leader), Ok(()));
    let over = Over {
        wait: Duration::from_secs(900),
    };
    rates.learn(ACME, &few, over);
    assert_eq!(rates.take(ACME, &few, Way::Leader), Err(over));
    assert_eq!(served(&rates, &limit(10, 100)), 99);
}

/// However many ask at once, the burst is sold once.
#[test]
fn threads_share_one_bucket() {
    let (rates, limit) = (Rates::new(), limit(1, 10_000));
    let total: u64 = std::thread::scope(|scope| {
        let askers: Vec<_> = (0..4).map(|_| scope.spawn(|| served(&rates, &limit))).collect();
        askers.into_iter().map(|asker| asker.join().unwrap()).sum()
    });
    assert!((10_000..10_030).contains(&total), "{total}");
}
