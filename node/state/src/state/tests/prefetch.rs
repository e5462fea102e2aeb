//! Tests that a prefetch caches the rows of a command, and never changes its result.

use super::*;
use crate::prefetch::Prefetcher;

/// Returns a shard whose 100 expiring records are not cached.
fn cold_shard() -> (TestShard, Arc<Prefetcher>) {
    let mut shard = TestShard::with_tenant(TenantLimits::default());
    shard.run_all(expiring(100));
    let shard = shard.reopen();
    let prefetcher = Prefetcher::new(shard.views.clone());
    (shard, Arc::new(prefetcher))
}

/// Waits until the key is cached, and returns whether it has a record.
fn cached(shard: &TestShard, key: &str) -> bool {
    let record = || shard.view().get_cached(ACME, key, START).unwrap();
    crate::fixtures::wait_until(&format!("the prefetch of {key}"), || record().is_some());
    record().flatten().is_some()
}

#[test]
fn rows_are_cached_before_the_proposal_in_the_log_and_before_a_replay() {
    let (shard, prefetcher) = cold_shard();
    let encoded = |command| {
        Proposal {
            time_ms: START + 9_000,
            command,
        }
        .encode()
    };
    assert!(prefetcher.before_proposal(&put("k090", "v"), || false, || START).is_none());
    let _contended = prefetcher.before_proposal(&put("k090", "v"), || true, || START);
    let logged = encoded(delete("absent"));
    let sweep = encoded(Command::Sweep {
        limit: WorkLimit::rows(10),
    });
    prefetcher.on_append(shard.index + 1, &logged);
    prefetcher.on_append(shard.index + 1_000, &sweep);
    assert!(prefetcher.during_apply([(shard.index + 1, &logged)].into_iter()).is_none());
    let mut replayed = prefetcher.during_apply([(shard.index + 1_000, &sweep)].into_iter()).unwrap();
    assert!(futures::FutureExt::now_or_never(&mut replayed).is_none());
    assert_eq!(
        ["k090", "absent", "k000", "k009"].map(|key| cached(&shard, key)),
        [true, false, true, true]
    );
    assert_eq!(shard.view().get_cached(ACME, "k010", START).unwrap(), None);
}

#[test]
fn prefetches_from_old_views_change_no_result() {
    let (mut shard, _) = cold_shard();
    let (mut control, _) = cold_shard();
    let mut rng = fastrand::Rng::with_seed(1);
    let mut views = vec![shard.view()];
    for round in 0..500 {
        let key = format!("k{:03}", rng.usize(97..103));
        views[rng.usize(views.len().saturating_sub(20)..views.len())].prefetch(&crate::state::rows::keys::record(ACME, &key));
        let command = if rng.bool() { put(&key, &round.to_string()) } else { delete(&key) };
        assert_eq!(shard.run(command.clone()), control.run(command), "round {round}");
        views.push(shard.view());
    }
    assert_eq!(shard.view().digest(), control.view().digest());
}
