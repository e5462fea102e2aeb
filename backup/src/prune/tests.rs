//! Prunes repositories of empty objects. Revisions are an hour apart.

use super::*;
use crate::{
    catalog::tests::{Names, load, select},
    clock,
    repository::{
        names::{EndCause, TenantKey},
        tests::{CLUSTER, in_memory, names, tenant},
    },
};

const HOUR_MS: u64 = 3_600_000;

/// The store dates objects by the real clock, so the timeline starts now, and the pruning happens in the future.
fn hourly() -> Names {
    Names::new(&in_memory(), clock::now_ms(), HOUR_MS)
}

async fn points(timeline: &Names, hours: std::ops::Range<u64>) {
    for hour in hours {
        timeline.point(hour, hour + 1).await;
    }
}

async fn prune_at(timeline: &Names, hour: u64, retention_hours: u64) -> Pruned {
    let retention = Duration::from_hours(retention_hours);
    let options = PruneOptions {
        now_ms: timeline.moment(hour).time_ms,
        dry_run: false,
        is_immediate: false,
    };
    prune(&timeline.repository, CLUSTER, |_| Some(retention), options).await.unwrap()
}

async fn restorable(timeline: &Names, name: &str, hour: u64) -> bool {
    select(&timeline.repository, name, Some(timeline.moment(hour).time_ms))
        .await
        .is_ok()
}

#[tokio::test]
async fn manifest_goes_first_and_its_data_a_day_later() {
    let timeline = hourly();
    let acme = tenant("acme", 1);
    let old_part = timeline.full(&acme, 0, 0).await;
    let old_increment = timeline.point(0, 1).await;
    timeline.full(&acme, 30, 30).await;
    points(&timeline, 1..60).await;
    let foreign = [format!("{}/changes/notes.txt", timeline.timeline), old_part.replacen('7', "8", 1)];
    for name in &foreign {
        timeline.repository.mark(name).await.unwrap();
    }

    let before = names(&timeline.repository).await;
    let options = PruneOptions {
        now_ms: timeline.moment(60).time_ms,
        dry_run: true,
        is_immediate: false,
    };
    let counted = prune(&timeline.repository, CLUSTER, |_| Some(Duration::ZERO), options).await;
    assert_eq!(counted.unwrap().retired, 1);
    assert_eq!(names(&timeline.repository).await, before);

    let pruned = prune_at(&timeline, 60, 10).await;
    assert_eq!((pruned.retired, pruned.objects), (1, 0));
    assert_eq!(pruned.earliest_point_ms, Some(timeline.moment(30).time_ms));
    assert!(!restorable(&timeline, "acme", 20).await);
    assert_eq!(prune_at(&timeline, 83, 10).await.objects, 0);
    assert!(prune_at(&timeline, 84, 10).await.objects > 0);
    let after = names(&timeline.repository).await;
    assert!(!after.contains(&old_part) && !after.contains(&old_increment));
    assert!(foreign.iter().all(|name| after.contains(name)));
    assert!(restorable(&timeline, "acme", 30).await && restorable(&timeline, "acme", 60).await);
}

#[tokio::test]
async fn failing_fulls_leave_the_newest_chain_and_the_verified_one() {
    let timeline = hourly();
    let acme = tenant("acme", 1);
    for hour in [0, 10, 20] {
        timeline.full(&acme, hour, hour).await;
    }
    timeline.full_file(&acme, 0, FullFile::Verified(timeline.moment(3))).await;
    let number = 0;
    let encrypted = false;
    let incomplete = timeline.full_file(&acme, 40, FullFile::Part { number, encrypted }).await;
    points(&timeline, 0..100).await;
    for hour in [500, 530, 560] {
        prune_at(&timeline, hour, 1).await;
    }
    assert_eq!(select(&timeline.repository, "acme", None).await.unwrap().len(), 81);
    assert!(restorable(&timeline, "acme", 3).await);
    assert!(!restorable(&timeline, "acme", 6).await && !restorable(&timeline, "acme", 12).await);
    assert!(!names(&timeline.repository).await.contains(&incomplete));
}

#[tokio::test]
async fn deleted_tenant_is_removed_after_the_retention_and_a_replaced_one_only_after_its_successor() {
    let timeline = hourly();
    let deleted = tenant("deleted", 1);
    let replaced = tenant("acme", 2);
    timeline.full(&deleted, 0, 0).await;
    timeline.full(&replaced, 0, 0).await;
    timeline.end(&deleted, EndCause::Deleted, 5).await;
    timeline.end(&replaced, EndCause::Replaced, 5).await;
    points(&timeline, 0..10).await;
    prune_at(&timeline, 50, 48).await;
    assert!(restorable(&timeline, "deleted", 5).await);
    for hour in [100, 130] {
        prune_at(&timeline, hour, 48).await;
    }
    assert!(names(&timeline.repository).await.iter().all(|name| !name.contains("deleted")));
    assert!(restorable(&timeline, "acme", 5).await);

    // The agent resumes from the last increment.
    assert_eq!(
        load(&timeline.repository).await.timelines[0].position(),
        Some(timeline.moment(10).position)
    );
    timeline.full(&tenant("acme", 3), 10, 10).await;
    timeline.point(10, 11).await;
    for hour in [160, 190] {
        prune_at(&timeline, hour, 48).await;
    }
    assert!(names(&timeline.repository).await.iter().all(|name| !name.contains("acme.2")));
    assert!(restorable(&timeline, "acme", 11).await);
}

#[tokio::test]
async fn random_backups_keep_every_point_within_the_retention() {
    for seed in 0..20 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let timeline = hourly();
        let tenants: Vec<TenantKey> = (1..3).map(|id| tenant(&format!("t{id}"), id)).collect();
        let retention = rng.u64(1..30);
        for hour in 0..80 {
            let key = &tenants[rng.usize(..tenants.len())];
            match rng.u8(..20) {
                0 => timeline.point_without(hour, hour + 1, key).await,
                1 => {
                    timeline.point_without(hour, hour + 1, key).await;
                    timeline.increment(Some(key), hour, hour + 1, hour + 1).await;
                }
                2 => drop(timeline.increment(None, hour, hour + 1, hour + 2).await),
                _ => drop(timeline.point(hour, hour + 1).await),
            }
            if rng.u8(..6) == 0 {
                timeline.full(key, hour, hour + rng.u64(..3)).await;
            }
            if hour % 13 != 12 {
                continue;
            }
            let window = (hour.saturating_sub(retention)..=hour + 1).map(|hour| Some(timeline.moment(hour).time_ms));
            let points = |catalog: &crate::catalog::Catalog| {
                let requests = window
                    .clone()
                    .chain([None])
                    .flat_map(|time_ms| tenants.iter().map(move |key| (key, time_ms)));
                let points = requests.map(|(key, time_ms)| catalog.select(&key.name, time_ms).ok().map(|chain| chain.point_ms()));
                points.collect::<Vec<_>>()
            };
            let before = points(&load(&timeline.repository).await);
            prune_at(&timeline, hour, retention).await;
            assert_eq!(points(&load(&timeline.repository).await), before, "seed {seed}, hour {hour}");
        }
    }
}
