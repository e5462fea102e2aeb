//! Tenants that come and go, and tenants of different sizes.

use futures::{FutureExt, StreamExt, stream};
use kvfleet_api::tenant::TenantLimits;
use kvfleet_backup::{clock, repository::names::EndCause};
use kvfleet_client::data::PutOptions;

use super::*;

fn ends(backup: &Backup, tenant: &str) -> Vec<Option<EndCause>> {
    let histories = backup.catalog.histories(tenant);
    histories.map(|history| history.tenant().end.map(|(cause, _)| cause)).collect()
}

#[tokio::test]
async fn deleted_tenant_keeps_its_last_point_and_a_recreated_one_starts_a_new_chain() {
    let cluster = Cluster::start(1, 1).await;
    for name in ["again", "gone"] {
        put(&cluster.create_tenant(0, name).await, "old", "1").await;
    }
    let before = run_once(&cluster).await.catalog.select("gone", None).unwrap().point_ms();
    for name in ["again", "gone"] {
        cluster.delete_tenant(0, name).await;
    }
    put(&cluster.create_tenant(0, "again").await, "new", "2").await;

    let agent = start(&cluster);
    let backup = wait_for_records(&cluster, "again", &[("new", "2")]).await;
    assert_eq!(ends(&backup, "again"), [Some(EndCause::Replaced), None]);
    assert_eq!(ends(&backup, "gone"), [Some(EndCause::Deleted)]);
    assert_eq!(backup.catalog.select("gone", None).unwrap().point_ms(), before);
    assert!(backup.records("again", Some(before)).await.unwrap().into_keys().eq(["old"]));
    let restarts = wait_until_current(&agent, 1).await.restarts;
    assert!(restarts.len() == 1 && restarts[0].message.contains("tenant again"), "{restarts:?}");

    cluster.delete_tenant(0, "again").await;
    wait_until_current(&agent, 0).await;
    let backup = wait_for_records(&cluster, "again", &[("new", "2")]).await;
    assert!(backup.catalog.names_at(None).is_empty());
}

#[tokio::test]
async fn many_busy_tenants_cost_one_object_per_interval() {
    const TENANTS: usize = 40;
    let cluster = Cluster::start(1, 1).await;
    let create = async |number| cluster.create_tenant(0, &format!("t{number}")).await;
    let clients: Vec<Client> = stream::iter(0..TENANTS).map(create).buffered(8).collect().await;
    let before = run_once(&cluster).await;
    let count_objects = async |backup: &Backup| backup.repository.list(&cluster.id).count().await;
    let objects = count_objects(&before).await;
    let started = std::time::Instant::now();
    let agent = start(&cluster);
    for round in ["1", "2", "3"] {
        stream::iter(&clients)
            .for_each_concurrent(8, |client| put(client, "a", round).map(drop))
            .await;
        wait_for_confirmation(&agent).await;
    }
    drop(agent);
    // An agent also stores the fingerprints of all tenants once, in one object.
    let intervals = usize::try_from(started.elapsed().as_secs()).unwrap() + 1;
    assert!(count_objects(&before).await - objects <= intervals + 1);
    let backup = Backup::load(&repository(&cluster)).await.unwrap();
    for name in (0..TENANTS).map(|number| format!("t{number}")) {
        assert_eq!(backup.records(&name, None).await.unwrap()["a"], "3");
        assert_eq!((backup.count_fulls(&name), backup.count_own_increments(&name)), (1, 0));
    }
}

#[tokio::test]
async fn new_small_tenant_does_not_wait_for_the_throttled_copies_of_larger_ones() {
    let cluster = Cluster::start(1, 1).await;
    for name in ["large-1", "large-2", "large-3"] {
        let large = cluster.create_tenant(0, name).await;
        for key in ["a", "b"] {
            put(&large, key, &"x".repeat(600_000)).await;
        }
    }
    let agent = run(&cluster).args(["--interval=1s", "--bytes-per-second=4Ki"]).spawn();
    agent.wait_for(|status: &AgentStatus| status.bytes_written > 0).await;
    put(&cluster.create_tenant(0, "small").await, "a", "1").await;
    wait_for_records(&cluster, "small", &[("a", "1")]).await;
    let status = agent
        .wait_for(|status: &AgentStatus| (status.tenants, status.tenants_without_point) == (4, 3))
        .await;
    assert!(status.slowest_tenant.unwrap().starts_with("large"));
}

#[tokio::test]
#[ignore = "slow"]
async fn tenant_that_is_too_large_for_an_increment_gets_its_own_and_joins_again() {
    let cluster = Cluster::start(1, 1).await;
    let limits = TenantLimits {
        max_value_size: 8 << 20,
        ..TenantLimits::default()
    };
    let large = cluster.create_tenant_with(0, "large", limits).await;
    let small = cluster.create_tenant(0, "small").await;
    run_once(&cluster).await;
    // Not text: a debug build needs over 10 s of CPU to escape that much, and on a busy machine exceeds the member's timeout.
    let value = vec![0xff; (15 << 20) / 2];
    let options = PutOptions::default();
    for number in 0..9 {
        large.put(&format!("k{number}"), value.clone(), &options).await.unwrap();
    }
    put(&small, "a", "1").await;

    let agent = start(&cluster);
    let backup = wait_for_records(&cluster, "small", &[("a", "1")]).await;
    assert!(
        backup.catalog.timelines[0]
            .increments
            .iter()
            .any(|increment| increment.omitted.len() == 1)
    );
    assert_eq!(wait_for_confirmation(&agent).await.restarts, []);
    put(&large, "later", "2").await;
    wait_for_confirmation(&agent).await;
    drop(agent);
    let backup = Backup::load(&repository(&cluster)).await.unwrap();
    let chain = backup.catalog.select("large", None).unwrap();
    assert!(!chain.point.is_own && chain.increments.iter().any(|increment| increment.is_own));
    let records = backup.binary_records("large", None).await.unwrap();
    assert!(records.len() == 10 && records["k8"] == value && backup.count_fulls("large") == 1);
}

#[tokio::test]
async fn restored_tenant_gets_a_new_full_copy_and_its_neighbour_does_not() {
    let cluster = Cluster::start(1, 1).await;
    let acme = cluster.create_tenant(0, "acme").await;
    let other = cluster.create_tenant(0, "other").await;
    put(&acme, "a", "1").await;
    let time = clock::format(run_once(&cluster).await.catalog.select("acme", None).unwrap().point_ms());
    let agent = start(&cluster);
    put(&acme, "a", "wrong").await;
    wait_for_records(&cluster, "acme", &[("a", "wrong")]).await;

    let restore = Kvbackup::new("restore")
        .repository(repository(&cluster))
        .args(cluster.flags(Role::Transfer));
    restore
        .args(["--tenant=acme", "--time", &time, "--overwrite", &cluster.id])
        .succeed()
        .await;
    put(&acme, "b", "2").await;
    put(&other, "c", "3").await;
    wait_for_records(&cluster, "other", &[("c", "3")]).await;
    let backup = wait_for_records(&cluster, "acme", &[("a", "1"), ("b", "2")]).await;
    assert_eq!(ends(&backup, "acme"), [Some(EndCause::Replaced), None]);
    assert_eq!((backup.catalog.timelines.len(), backup.count_fulls("other")), (1, 1));
    let restarts = wait_until_current(&agent, 2).await.restarts;
    assert!(restarts.len() == 1 && restarts[0].message.contains("tenant acme"), "{restarts:?}");
}
