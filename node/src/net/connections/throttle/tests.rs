//! Tests of the refusal throttle, with simulated time.

use std::collections::HashSet;

use tokio::time::sleep;

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn connect(port: &Arc<PortRefusals>, host: u8) -> RefusalThrottle {
    port.throttle(IpAddr::from([127, 0, 0, host]), Allowance::SEQUENTIAL)
}

fn flooded() -> RefusalThrottle {
    let throttle = RefusalThrottle::isolated(Allowance::SEQUENTIAL);
    for _ in 0..1_000 {
        throttle.on_refused(0);
    }
    throttle
}

#[tokio::test(start_paused = true)]
async fn delay_starts_after_the_allowance_and_doubles_up_to_a_cap() {
    let port = PortRefusals::new();
    let throttle = connect(&port, 1);
    for _ in 0..16 {
        assert_eq!(throttle.on_refused(0), None);
    }
    for longest in [1, 2, 4, 8, 16, 32, 64, 128, 256, 256, 256].map(Duration::from_millis) {
        let delay = throttle.on_refused(0).unwrap();
        assert!((longest / 2..=longest).contains(&delay), "{delay:?} of {longest:?}");
    }
    assert_eq!(port.delays(), 11);
    let jittered: HashSet<_> = (0..100).map(|_| throttle.on_refused(0)).collect();
    assert!(jittered.len() > 10, "{jittered:?}");
    for body_bytes in [1 << 20, u64::MAX] {
        assert!((SECOND / 2..=SECOND).contains(&throttle.on_refused(body_bytes).unwrap()));
    }
}

#[tokio::test(start_paused = true)]
async fn client_that_honours_retry_after_is_never_delayed() {
    let port = PortRefusals::new();
    let pool: Vec<_> = (0..64).map(|_| connect(&port, 1)).collect();
    for _ in 0..600 {
        assert!(pool.iter().all(|throttle| throttle.on_refused(1 << 20).is_none()));
        assert_eq!(connect(&port, 1).on_refused(0), None);
        sleep(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn time_and_served_requests_end_the_delay() {
    let throttle = flooded();
    sleep(3 * SECOND).await;
    assert_eq!(throttle.on_refused(0), None);

    let throttle = flooded();
    (0..10).for_each(|_| throttle.on_served());
    for _ in 0..1_000 {
        assert_eq!(throttle.on_refused(0), None, "half of the requests are served");
        throttle.on_served();
    }
}

#[tokio::test(start_paused = true)]
async fn served_requests_build_up_no_credit() {
    let throttle = flooded();
    sleep(3_600 * SECOND).await;
    (0..1_000).for_each(|_| throttle.on_served());
    assert_eq!((0..100).take_while(|_| throttle.on_refused(0).is_none()).count(), 16);
}

#[tokio::test(start_paused = true)]
async fn reconnecting_does_not_avoid_the_delay() {
    let port = PortRefusals::new();
    let established = connect(&port, 1);
    (0..16).for_each(|_| established.on_served());
    let undelayed = (0..1_000).filter(|_| connect(&port, 1).on_refused(0).is_none()).count();
    assert_eq!(undelayed, 256);
    assert!(connect(&port, 1).on_refused(0).unwrap() >= Duration::from_millis(128));

    assert_eq!(established.on_refused(0), None, "it has its own allowance");
    let mut others = (2..=255).map(|host| connect(&port, host));
    let other = others.find(|other| other.address_slot != established.address_slot).unwrap();
    assert_eq!(other.on_refused(0), None);
}

/// One connection sends as fast as it can against a token bucket.
#[tokio::test(start_paused = true)]
async fn client_above_its_rate_limit_gets_the_allowed_rate() {
    for (rate, burst) in [(5.0, 10.0), (100.0, 200.0), (100.0, 5.0), (500.0, 1_000.0)] {
        let throttle = RefusalThrottle::isolated(Allowance::SEQUENTIAL);
        let (start, mut tokens, mut served, mut refused) = (Instant::now(), 0.0_f64, 0.0, 0.0);
        while start.elapsed() < 20 * SECOND {
            let (sent, mut delay) = (Instant::now(), None);
            if tokens >= 1.0 {
                (tokens, served) = (tokens - 1.0, served + 1.0);
                throttle.on_served();
            } else {
                refused += 1.0;
                delay = throttle.on_refused(0);
            }
            tokio::time::advance(delay.unwrap_or_default() + Duration::from_micros(100)).await;
            tokens = (tokens + sent.elapsed().as_secs_f64() * rate).min(burst);
        }
        assert!(served >= 0.95 * 20.0 * rate, "{served} at {rate}/s");
        assert!(refused <= served + 200.0, "{refused} refused, {served} served");
    }
}
