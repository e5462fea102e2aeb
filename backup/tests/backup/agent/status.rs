//! The lag and the problem while the repository or the members fail.

use std::{fs, time::Instant};

use kvfleet_api::backup::FailureReason;

use super::*;

/// Waits for a problem, and asserts that the lag has not been reset since `since`.
async fn wait_for_problem(agent: &Running, reason: FailureReason, since: Instant, min_lag_ms: u64) -> AgentStatus {
    let has_problem = |status: &AgentStatus| status.problem.as_ref().is_some_and(|problem| problem.reason == reason);
    agent
        .wait_for(|status| has_problem(status) && status.lag_ms >= Some(min_lag_ms))
        .await;
    let elapsed = since.elapsed();
    let status = agent.status::<AgentStatus>().unwrap();
    assert!(
        u128::from(status.lag_ms.unwrap()) + 1 >= elapsed.as_millis(),
        "{elapsed:?} {status:?}"
    );
    status
}

#[tokio::test]
async fn lag_grows_while_the_repository_is_down_and_the_chain_continues_afterwards() {
    let cluster = Cluster::start(1, 1).await;
    let acme = cluster.create_tenant(0, "acme").await;
    let directory = repository(&cluster);
    let aside = cluster.path("aside");
    // A link can be replaced atomically, so that the agent cannot create the directory again.
    let link_to = |target: &str| {
        std::os::unix::fs::symlink(target, &aside).unwrap();
        fs::rename(&aside, &directory).unwrap();
    };
    fs::create_dir(cluster.path("volume")).unwrap();
    fs::write(cluster.path("file"), "").unwrap();
    link_to("file");
    let agent = start(&cluster);
    assert_eq!(agent.wait_for(|status: &AgentStatus| status.problem.is_some()).await.lag_ms, None);
    link_to("volume");
    wait_until_current(&agent, 1).await;

    let cluster_directory = cluster.path("volume").join(&cluster.id);
    let moved = cluster.path("moved");
    agent.process.signal("STOP").unwrap();
    fs::rename(&cluster_directory, &moved).unwrap();
    fs::write(&cluster_directory, "").unwrap();
    put(&acme, "a", "1").await;
    let written = Instant::now();
    agent.process.signal("CONT").unwrap();
    let status = wait_for_problem(&agent, FailureReason::RepositoryUnreachable, written, 4_000).await;
    assert_eq!(status.slowest_tenant.as_deref(), Some("acme"));
    assert_eq!(agent.log().matches("the backup of shard 0 failed").count(), 1);

    agent.process.signal("STOP").unwrap();
    fs::remove_file(&cluster_directory).unwrap();
    fs::rename(&moved, &cluster_directory).unwrap();
    agent.process.signal("CONT").unwrap();
    wait_for_confirmation(&agent).await;
    assert_eq!(wait_until_current(&agent, 1).await.restarts, []);
    assert_eq!(wait_for_records(&cluster, "acme", &[("a", "1")]).await.count_fulls("acme"), 1);
}

#[tokio::test]
async fn lag_grows_while_a_shard_is_down_and_the_other_shard_is_still_copied() {
    let mut cluster = Cluster::start(2, 1).await;
    let up = cluster.create_tenant(0, "up").await;
    let _down = cluster.create_tenant(1, "down").await;
    let agent = start(&cluster);
    wait_until_current(&agent, 2).await;
    cluster.member(1).kill().unwrap();
    let killed = Instant::now();
    put(&up, "a", "1").await;
    wait_for_records(&cluster, "up", &[("a", "1")]).await;
    wait_for_problem(&agent, FailureReason::ClusterUnavailable, killed, 0).await;
    agent
        .wait_for(|status: &AgentStatus| status.slowest_tenant.as_deref() == Some("down"))
        .await;

    drop(agent);
    let agent = start(&cluster);
    let status = agent
        .wait_for(|status: &AgentStatus| status.problem.is_some() && status.tenants == 1)
        .await;
    assert_eq!(status.lag_ms, None);
    cluster.start_member(1).unwrap();
    assert_eq!(wait_until_current(&agent, 2).await.restarts, []);
}

#[tokio::test]
async fn lag_after_a_restart_counts_from_the_last_point_in_the_repository() {
    let mut cluster = Cluster::start_with(1, 1, &["--history-bytes=0"]).await;
    let acme = cluster.create_tenant(0, "acme").await;
    run_once(&cluster).await;
    let stored = Instant::now();
    // The member loses its history, and the new full copy takes minutes at the lowest rate.
    put(&acme, "a", &"x".repeat(500_000)).await;
    cluster.member(0).terminate().unwrap();
    cluster.start_member(0).unwrap();

    let agent = run(&cluster).args(["--interval=1s", "--bytes-per-second=1Ki"]).spawn();
    agent
        .wait_for(|status: &AgentStatus| status.bytes_written > 0 && status.lag_ms.is_some())
        .await;
    let elapsed = stored.elapsed();
    let status = agent.status::<AgentStatus>().unwrap();
    assert!(u128::from(status.lag_ms.unwrap()) >= elapsed.as_millis(), "{elapsed:?} {status:?}");
    assert_eq!((status.tenants_without_point, status.slowest_tenant.as_deref()), (0, Some("acme")));
}

#[tokio::test]
async fn idle_shard_is_confirmed_without_writing() {
    let cluster = Cluster::start(1, 1).await;
    put(&cluster.create_tenant(0, "acme").await, "a", "1").await;
    let agent = start(&cluster);
    wait_until_current(&agent, 1).await;
    crate::harness::eventually(async || {
        let before = wait_for_confirmation(&agent).await.bytes_written;
        wait_for_confirmation(&agent).await;
        anyhow::ensure!(wait_for_confirmation(&agent).await.bytes_written == before, "it keeps writing");
        Ok(())
    })
    .await;
}
