//! Agents that start, stop and overlap.

use kvfleet_backup::repository::names::Ending;

use super::*;

#[tokio::test]
async fn single_run_gives_every_tenant_of_every_shard_a_fingerprinted_point() {
    let cluster = Cluster::start(3, 1).await;
    let acme = cluster.create_tenant(0, "acme").await;
    let _empty = cluster.create_tenant(0, "empty").await;
    put(&acme, "a", "1").await;
    put(&cluster.create_tenant(1, "other").await, "a", "2").await;
    assert!(run(&cluster).arg("--once").succeed().await.contains("Tenants: 3."));
    put(&acme, "b", "3").await;
    let backup = run_once(&cluster).await;

    assert_eq!(backup.catalog.timelines.len(), 3);
    for (tenant, expected) in [("acme", &[("a", "1"), ("b", "3")][..]), ("empty", &[]), ("other", &[("a", "2")])] {
        let history = backup.catalog.histories(tenant).next().unwrap();
        let checked = history.newest_chain(|point| point.ending == Ending::Checked).unwrap().unwrap();
        let records = backup.records(tenant, Some(checked.point_ms())).await.unwrap();
        assert!(records.iter().map(|(key, value)| (&**key, &**value)).eq(expected.iter().copied()));
        assert_eq!(backup.count_fulls(tenant), 1);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn more_shards_than_slots_catch_up_with_large_increments() {
    let cluster = Cluster::start(4, 1).await;
    let value = "x".repeat(1_000_000);
    let mut clients = Vec::new();
    for shard in 0..4 {
        clients.push(cluster.create_tenant(shard, &format!("t{shard}")).await);
    }
    run_once(&cluster).await;
    for client in &clients {
        for key in ["a", "b", "c"] {
            put(client, key, &value).await;
        }
    }
    let backup = run_once(&cluster).await;
    for tenant in ["t0", "t1", "t2", "t3"] {
        assert!(backup.records(tenant, None).await.unwrap().values().eq([&value; 3]));
        assert_eq!(backup.count_fulls(tenant), 1);
    }
}

#[tokio::test]
async fn killed_agent_resumes_its_chain_and_a_terminated_one_stores_the_last_changes() {
    let cluster = Cluster::start(1, 1).await;
    let acme = cluster.create_tenant(0, "acme").await;
    put(&acme, "a", "1").await;
    let agent = start(&cluster);
    wait_until_current(&agent, 1).await;
    drop(agent);
    put(&acme, "b", "2").await;
    acme.delete("a").await.unwrap();

    let mut agent = run(&cluster).arg("--interval=1m").spawn();
    wait_for_records(&cluster, "acme", &[("b", "2")]).await;
    let status = wait_until_current(&agent, 1).await;
    assert!(status.restarts.is_empty() && status.last_full_ms.is_some() && status.last_full_ms <= status.earliest_point_ms);
    put(&acme, "c", "3").await;
    assert_eq!(agent.terminate(), Some(0));
    let backup = wait_for_records(&cluster, "acme", &[("b", "2"), ("c", "3")]).await;
    assert_eq!((backup.catalog.timelines.len(), backup.count_fulls("acme")), (1, 1));
}

#[tokio::test]
async fn two_agents_share_a_timeline_in_which_every_point_is_a_state_of_the_tenant() {
    let cluster = Cluster::start(1, 1).await;
    let acme = cluster.create_tenant(0, "acme").await;
    run_once(&cluster).await;
    let agents = [(); 2].map(|()| run(&cluster).args(["--interval=1s", "--full-every=2s"]).spawn());
    let mut written = 0;
    crate::harness::eventually(async || {
        put(&acme, &format!("{written:06}"), "x").await;
        written += 1;
        anyhow::ensure!(agents.iter().all(|agent| agent.log().matches("stored a full copy").count() >= 2));
        Ok(())
    })
    .await;
    for mut agent in agents {
        assert_eq!(agent.status::<AgentStatus>().unwrap().restarts, []);
        assert_eq!(agent.terminate(), Some(0));
    }

    let backup = Backup::load(&repository(&cluster)).await.unwrap();
    assert_eq!(backup.catalog.timelines.len(), 1);
    let last = backup.catalog.select("acme", None).unwrap().point.id.to.revision;
    assert_eq!(backup.records("acme", None).await.unwrap().len() as u64, written);
    for point in backup.catalog.histories("acme").next().unwrap().points() {
        let records = backup.records("acme", Some(point.id.read_at_ms)).await.unwrap();
        let revision = backup
            .catalog
            .select("acme", Some(point.id.read_at_ms))
            .unwrap()
            .point
            .id
            .to
            .revision;
        assert!(
            records
                .into_keys()
                .eq((0..written - (last - revision)).map(|number| format!("{number:06}")))
        );
    }
}

#[tokio::test]
async fn gap_in_the_repository_leads_to_a_new_full_copy() {
    let cluster = Cluster::start(1, 1).await;
    let acme = cluster.create_tenant(0, "acme").await;
    run_once(&cluster).await;
    put(&acme, "a", "1").await;
    let backup = run_once(&cluster).await;
    let index = &backup.catalog.timelines[0];
    let key = index.tenants.keys().next().unwrap();
    for increment in index.increments.iter().filter(|increment| increment.id.from < increment.id.to) {
        std::fs::remove_file(repository(&cluster).join(&increment.parts(&index.timeline, key)[0].name)).unwrap();
    }

    let agent = start(&cluster);
    assert_eq!(wait_for_records(&cluster, "acme", &[("a", "1")]).await.count_fulls("acme"), 2);
    assert!(wait_until_current(&agent, 1).await.restarts[0].message.contains("have a gap"));
}

#[tokio::test]
async fn running_agent_notices_that_its_objects_were_deleted() {
    let cluster = Cluster::start(1, 1).await;
    put(&cluster.create_tenant(0, "acme").await, "a", "1").await;
    let tenants = repository(&cluster).join(format!("{}/tenants", run_once(&cluster).await.catalog.timelines[0].timeline));
    let agent = run(&cluster).args(["--interval=1s", "--full-every=6s"]).spawn();
    wait_until_current(&agent, 1).await;
    // A periodic copy may be stored before the audit, so the deletion is repeated.
    crate::harness::eventually(async || {
        let status: AgentStatus = agent.status()?;
        if status.restarts.iter().any(|restart| restart.message.contains("disappeared")) {
            return Ok(());
        }
        std::fs::remove_dir_all(&tenants)?;
        anyhow::bail!("the status is {status:?}")
    })
    .await;
    wait_for_records(&cluster, "acme", &[("a", "1")]).await;
}
