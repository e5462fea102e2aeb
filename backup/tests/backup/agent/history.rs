//! Members that lose their history, hang, or go back to an earlier state.

use std::{fs, process::Command};

use kvfleet_api::admin;
use kvfleet_harness::cluster::Port;

use super::*;
use crate::harness::eventually;

/// With this argument, a member loses its history when it restarts.
const NO_HISTORY_FILES: &str = "--history-bytes=0";

async fn restart(cluster: &mut Cluster, index: usize) {
    cluster.member(index).terminate().unwrap();
    cluster.resume(index).await;
}

async fn followers(cluster: &Cluster) -> Vec<usize> {
    let mut followers = Vec::new();
    for (index, member) in cluster.members.iter().enumerate() {
        let report = eventually(async || Ok(cluster.admin.members(member.address(Port::Admin)).await?)).await;
        followers.extend((report.role != Some(admin::Role::Primary)).then_some(index));
    }
    followers.truncate(2);
    followers
}

#[tokio::test]
async fn tenant_gets_a_new_full_copy_if_no_member_has_its_history() {
    let mut cluster = Cluster::start_with(1, 1, &[NO_HISTORY_FILES]).await;
    let acme = cluster.create_tenant(0, "acme").await;
    run_once(&cluster).await;
    put(&acme, "a", "1").await;
    restart(&mut cluster, 0).await;

    let agent = start(&cluster);
    let backup = wait_for_records(&cluster, "acme", &[("a", "1")]).await;
    assert_eq!((backup.catalog.timelines.len(), backup.count_fulls("acme")), (1, 2));
    let restarts = wait_for_confirmation(&agent).await.restarts;
    assert!(restarts.len() == 1 && restarts[0].message.contains("history"), "{restarts:?}");
}

#[tokio::test]
async fn history_is_read_from_the_member_that_still_has_it() {
    let mut cluster = Cluster::start_with(1, 3, &[NO_HISTORY_FILES]).await;
    let followers = followers(&cluster).await;
    let mut created = 0;
    // A few tenants get their own increments. For many, the shard's increment is repeated.
    for tenants in [2, 10] {
        for number in created..tenants {
            cluster.create_tenant(0, &format!("t{number}")).await;
        }
        created = tenants;
        run_once(&cluster).await;
        put(&cluster.client(0, "t0").await, "a", &tenants.to_string()).await;
        for follower in &followers {
            restart(&mut cluster, *follower).await;
        }
        let backup = run_once(&cluster).await;
        assert_eq!(backup.records("t0", None).await.unwrap()["a"], tenants.to_string());
        assert!((0..tenants).all(|number| backup.count_fulls(&format!("t{number}")) == 1));
        assert_eq!(backup.count_own_increments("t9"), 0);
    }
}

#[tokio::test]
async fn restarted_agent_resumes_a_tenant_whose_own_increments_are_behind() {
    let mut cluster = Cluster::start_with(1, 3, &[NO_HISTORY_FILES]).await;
    let acme = cluster.create_tenant(0, "acme").await;
    run_once(&cluster).await;
    put(&acme, "a", "1").await;
    for follower in followers(&cluster).await {
        restart(&mut cluster, follower).await;
    }
    // Leaves the repository as if the agent had stopped just after the increment that omitted the tenant.
    let index = run_once(&cluster).await.catalog.timelines.remove(0);
    let (key, tenant) = index.tenants.first_key_value().unwrap();
    assert!(!tenant.increments.is_empty());
    for part in tenant.increments.iter().flat_map(|own| own.parts(&index.timeline, key)) {
        fs::remove_file(repository(&cluster).join(part.name)).unwrap();
    }

    let backup = run_once(&cluster).await;
    assert_eq!(backup.records("acme", None).await.unwrap()["a"], "1");
    assert_eq!(backup.count_fulls("acme"), 1);
}

#[tokio::test]
async fn agent_leaves_a_member_that_hangs() {
    let cluster = Cluster::start(1, 3).await;
    cluster.create_tenant(0, "acme").await;
    let agent = start(&cluster);
    wait_until_current(&agent, 1).await;
    let follower = cluster.members[followers(&cluster).await[0]].process.as_ref().unwrap();
    follower.signal("STOP").unwrap();
    assert_eq!(wait_for_confirmation(&agent).await.restarts, []);
}

#[tokio::test]
async fn full_copy_continues_on_another_member_and_includes_concurrent_writes() {
    let mut cluster = Cluster::start(1, 3).await;
    let acme = cluster.create_tenant(0, "acme").await;
    let value = "x".repeat(1_000_000);
    for number in 0..9 {
        put(&acme, &format!("k{number}"), &value).await;
    }
    let follower = followers(&cluster).await[0];
    let agent = run(&cluster).args(["--interval=1s", "--bytes-per-second=2Mi"]).spawn();
    wait_for_shard_increments(&cluster, 1).await;
    put(&acme, "a", "1").await;
    // The first page is paid for after about a second.
    wait_for_shard_increments(&cluster, 2).await;
    cluster.member(follower).kill().unwrap();
    let acme = cluster.client(0, "acme").await;
    put(&acme, "k0", "changed").await;
    acme.delete("k8").await.unwrap();

    wait_until_current(&agent, 1).await;
    wait_for_confirmation(&agent).await;
    let backup = Backup::load(&repository(&cluster)).await.unwrap();
    let records = backup.records("acme", None).await.unwrap();
    assert!(records.len() == 9 && records["k0"] == "changed" && records["k7"] == value && records.contains_key("a"));
    assert!(!agent.log().contains("the full copy of the tenant acme failed") && backup.count_fulls("acme") == 1);
}

async fn wait_for_shard_increments(cluster: &Cluster, count: usize) {
    eventually(async || {
        let timelines = Backup::load(&repository(cluster)).await?.catalog.timelines;
        anyhow::ensure!(timelines.iter().any(|index| index.increments.len() >= count), "too few increments");
        Ok(())
    })
    .await;
}

/// Copies the data directory of the only member.
async fn save_volume(cluster: &mut Cluster) {
    cluster.member(0).terminate().unwrap();
    let mut copy = Command::new("cp");
    copy.arg("-a").arg(&cluster.members[0].data).arg(cluster.path("saved"));
    assert!(copy.status().unwrap().success());
    cluster.resume(0).await;
}

async fn restore_volume(cluster: &mut Cluster) {
    cluster.member(0).kill().unwrap();
    fs::remove_dir_all(&cluster.members[0].data).unwrap();
    fs::rename(cluster.path("saved"), &cluster.members[0].data).unwrap();
    cluster.resume(0).await;
}

#[tokio::test]
async fn reused_revisions_start_a_new_timeline() {
    let mut cluster = Cluster::start(1, 1).await;
    let acme = cluster.create_tenant(0, "acme").await;
    put(&acme, "kept", "1").await;
    save_volume(&mut cluster).await;
    put(&acme, "lost", "2").await;
    cluster.create_tenant(0, "late").await;
    let before = run_once(&cluster).await.catalog.select("acme", None).unwrap().point_ms();
    restore_volume(&mut cluster).await;
    for value in ["3", "4", "5", "6"] {
        put(&acme, "new", value).await;
    }

    let agent = start(&cluster);
    let backup = wait_for_records(&cluster, "acme", &[("kept", "1"), ("new", "6")]).await;
    assert_eq!(backup.catalog.timelines.len(), 2);
    assert!(backup.records("acme", Some(before)).await.unwrap().into_keys().eq(["kept", "lost"]));
    assert!(backup.catalog.names_at(None).into_iter().eq(["acme"]));
    let restarts = wait_until_current(&agent, 1).await.restarts;
    assert!(restarts.len() == 1 && restarts[0].message.contains("shard 0"), "{restarts:?}");
}

#[tokio::test]
async fn return_to_a_history_that_is_ahead_starts_a_new_timeline() {
    let mut cluster = Cluster::start(1, 1).await;
    let acme = cluster.create_tenant(0, "acme").await;
    save_volume(&mut cluster).await;
    for key in ["a", "b", "c", "d"] {
        put(&acme, key, "1").await;
    }
    fs::rename(cluster.path("saved"), cluster.path("lagging")).unwrap();
    save_volume(&mut cluster).await;
    fs::rename(cluster.path("saved"), cluster.path("ahead")).unwrap();
    fs::rename(cluster.path("lagging"), cluster.path("saved")).unwrap();
    restore_volume(&mut cluster).await;
    put(&acme, "rebuilt", "2").await;
    run_once(&cluster).await;
    fs::rename(cluster.path("ahead"), cluster.path("saved")).unwrap();
    restore_volume(&mut cluster).await;
    put(&acme, "e", "3").await;

    let backup = run_once(&cluster).await;
    assert_eq!(backup.catalog.timelines.len(), 2);
    assert!(
        backup
            .records("acme", None)
            .await
            .unwrap()
            .into_keys()
            .eq(["a", "b", "c", "d", "e"])
    );
}

#[tokio::test]
async fn lost_write_that_only_a_full_copy_has_read_starts_a_new_timeline() {
    let mut cluster = Cluster::start(1, 1).await;
    let acme = cluster.create_tenant(0, "acme").await;
    save_volume(&mut cluster).await;
    let agent = run(&cluster).args(["--interval=1m", "--full-every=1s"]).spawn();
    agent.wait_for(|status: &AgentStatus| status.bytes_written > 0).await;
    put(&acme, "lost", "1").await;
    eventually(async || {
        let index = Backup::load(&repository(&cluster)).await?.catalog.timelines.remove(0);
        anyhow::ensure!(Some(index.newest_revision()) > index.position().map(|position| position.revision));
        Ok(())
    })
    .await;
    drop(agent);
    restore_volume(&mut cluster).await;
    for value in ["2", "3"] {
        put(&acme, "new", value).await;
    }

    let backup = run_once(&cluster).await;
    assert_eq!(backup.catalog.timelines.len(), 2);
    assert!(backup.records("acme", None).await.unwrap().into_keys().eq(["new"]));
}
